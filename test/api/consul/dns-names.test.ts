import { expect, it } from "vitest";
import type { Listed } from "../../../src/api/consul/catalog.ts";
import { fitsDns, replyTo, type Zone } from "../../../src/api/consul/dns-names.ts";
import { CODE, type DnsQuestion, encodeReply, TYPE } from "../../../src/api/consul/dns-wire.ts";
import { registrationOf } from "../../../src/api/consul/registration.ts";
import { seededRng } from "../../../src/kernel/rng.ts";

const LONGEST = Array(15).fill("a").join(".");
const SERVICES = [["shop", "v1.2"], ["com.acme.shop", "blue"], ["_own"], ["web", "main"], ["main.web"], [LONGEST]];

/** The port of an instance is its place in the list, from 1. */
const LISTED = SERVICES.map(([Name, ...Tags], i): Listed => {
  const registration = registrationOf({ Name, Tags, Port: i + 1 });
  const owner = { node: "n1", nodeAddress: "10.0.0.1", datacenter: "eu" };
  return { instance: { ...registration, ...owner, layout: 1, registeredMs: 0 }, standing: "up" };
});

const ZONE: Zone = {
  datacenter: "eu",
  datacenters: ["eu"],
  instancesOf: async (_, name) => LISTED.filter(({ instance }) => instance.name === name),
  addressOfNode: () => null,
  rng: seededRng(1),
};

it.each([
  ["shop", [1]],
  ["v1.2.shop", [1]],
  ["com.acme.shop", [2]],
  ["blue.com.acme.shop", [2]],
  ["_com.acme.shop._tcp", [2]],
  ["_com.acme.shop._blue", [2]],
  ["red.com.acme.shop", []],
  ["_own", [3]],
  ["main.web", [4]],
  ["_main.web._tcp", [5]],
  [LONGEST, [6]],
  ["_tcp", []],
  ["org.acme.till", null],
])("%s.service.consul finds the instances %j", async (name, ports) => {
  const question = { labels: `${name}.service.consul`.split("."), type: TYPE.srv } as unknown as DnsQuestion;
  const reply = await replyTo(question, ZONE);
  if (ports === null) expect(reply.code).toBe(CODE.noSuchName);
  else expect([reply.code, [...(reply.answers ?? [])]]).toMatchObject([CODE.ok, ports.map((port) => ({ port }))]);
});

it("a question costs what fits into its answer, and all instances get their turn", async () => {
  let looks = 0;
  const listed = Array.from({ length: 2_000 }, (_, port): Listed => {
    const instance = { ...(LISTED[0] as Listed).instance, id: `shop-${port}`, port };
    return { instance: new Proxy(instance, { get: (...of) => ++looks && Reflect.get(...of) }), standing: "up" };
  });
  const zone = { ...ZONE, instancesOf: async () => listed };
  const labels = ["shop", "service", "consul"];
  const question = {
    id: 1,
    flags: 0,
    labels,
    type: TYPE.srv,
    bytes: new Uint8Array(25),
    datagramBytes: null,
    fault: null,
  };
  const { answers = [] } = await replyTo(question, zone);
  expect(new Set([...answers].map((one) => "port" in one && one.port)).size).toBe(2_000);
  looks = 0;
  expect(encodeReply(question, await replyTo(question, zone), 512).length).toBeGreaterThan(450);
  expect(looks).toBeLessThan(200);
});

it("a name doesn't fit DNS if a label is empty or too long, or if it has too many", () => {
  expect([LONGEST, "a".repeat(63)].map(fitsDns)).toEqual([true, true]);
  expect([`a.${LONGEST}`, "a".repeat(64), "a..b", "a."].filter(fitsDns)).toEqual([]);
});
