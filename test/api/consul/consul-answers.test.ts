import { readFileSync } from "node:fs";
import { expect, it } from "vitest";
import { compareText } from "../../../src/kernel/bytes.ts";
import { withPorts } from "../gateway/ports.ts";
import { RECORDING, type Recording, STEPS } from "./consul-steps.ts";
import { ask, CONSUL, ONE, register, THREE, withTtl } from "./services-kit.ts";

const recording = JSON.parse(readFileSync(RECORDING, "utf8")) as Recording;

const UUID = /^[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}$/;
/** Of these fields only the type is compared. */
const OWN_VALUES = /^(?:CreateIndex|ModifyIndex|ContentHash|Version|Stats)$/;
/** What docs/protocols/services.md lists as absent: Consul as a service of its own, and the insides of its agent and of its gossip. */
const ABSENT = /^(?:consul|consul-network-segment|DebugConfig|Coord|(?:Protocol|Delegate)(?:Min|Max|Cur))$/;

type Json = Record<string, unknown>;

/** Takes out of an answer what must differ between two servers, and the differences that the manual lists. */
function comparable(value: unknown, host: string): unknown {
  if (typeof value === "string") return value === host ? "the node's address" : UUID.test(value) ? "a UUID" : value;
  if (typeof value !== "object" || value === null) return value;
  if (Array.isArray(value)) {
    const items = value.filter((one) => one?.Service !== "consul");
    return items
      .toSorted((a, b) => compareText(a?.CheckID ?? "", b?.CheckID ?? ""))
      .map((one) => comparable(one, host));
  }
  const fields = { ...value } as Json;
  // Later releases of Consul have a service's datacenter, too, and its `Meta` as an object.
  if (typeof fields.Service === "string") Object.assign(fields, { Datacenter: "eu", Meta: fields.Meta ?? {} });
  if ("Addr" in fields) {
    const { dc, id, role } = fields.Tags as Json;
    Object.assign(fields, { Port: typeof fields.Port, Tags: { dc, id, role } });
  }
  const kept = Object.entries(fields).filter(([name]) => !ABSENT.test(name));
  return Object.fromEntries(
    kept.map(([name, one]) => [name, OWN_VALUES.test(name) ? typeof one : comparable(one, host)]),
  );
}

it(`each answer has the status and the fields of Consul ${recording.version}`, () =>
  withPorts(
    1,
    CONSUL,
    async (c) => {
      expect(recording.answers.map(({ request }) => request)).toEqual(STEPS.map(([request]) => request));
      for (const [i, [request, sent]] of STEPS.entries()) {
        const { status, text } = await ask(c, "eu", request, sent && { body: JSON.stringify(sent) });
        const theirs = recording.answers[i];
        const body: unknown = request.startsWith("GET") && status === 200 ? JSON.parse(text) : undefined;
        expect([status, comparable(body, c.member("eu").host)], `${i}: ${request}`).toEqual([
          theirs?.status,
          comparable(theirs?.body, "127.0.0.1"),
        ]);
      }
    },
    ONE,
  ));

it("each node has a UUID of its own, which is the same at all nodes and after a restart", () =>
  withPorts(
    2,
    CONSUL,
    async (c) => {
      const idsAt = async (node: string): Promise<string[]> =>
        JSON.parse((await ask(c, node, "GET /v1/catalog/nodes")).text).map(({ ID }: Json) => ID);
      const ids = await idsAt("eu1");
      expect(new Set(ids.filter((id) => UUID.test(id))).size).toBe(3);
      await c.stop("eu2");
      await c.startAll();
      expect(await idsAt("eu2")).toEqual(ids);
    },
    THREE,
  ));

it("ModifyIndex grows with each change of a service or a check, and CreateIndex stays", () =>
  withPorts(
    3,
    CONSUL,
    async (c) => {
      const indexes = async (): Promise<number[]> => {
        const [{ Service, Checks }] = JSON.parse((await ask(c, "eu", "GET /v1/health/service/web")).text);
        return [Service.CreateIndex, Service.ModifyIndex, Checks[1].ModifyIndex];
      };
      await register(c, "eu", "web-1", withTtl("1h"));
      let before = await indexes();
      const growth = async (): Promise<number[]> => {
        const [old, now] = [before, await indexes()];
        before = now;
        return now.map((index, i) => Math.sign(index - (old[i] ?? 0)));
      };
      await ask(c, "eu", "PUT /v1/agent/check/fail/service:web-1");
      expect(await growth()).toEqual([0, 0, 1]);
      await register(c, "eu", "web-1", { Port: 81, ...withTtl("1h") });
      expect(await growth()).toEqual([0, 1, 1]);
      await register(c, "eu", "web-1", { Port: 81, ...withTtl("1h") });
      expect(await growth()).toEqual([0, 0, 0]);
    },
    ONE,
  ));

it("a watch of all checks gets another answer when an instance without checks comes, and when a node dies", () =>
  withPorts(
    4,
    CONSUL,
    async (c) => {
      const watchWhile = async (change: () => unknown): Promise<string[]> => {
        const before = await ask(c, "eu1", "GET /v1/health/state/any");
        const watch = ask(c, "eu1", `GET /v1/health/state/any?index=${before.headers.get("x-consul-index")}`);
        await change();
        const { text } = await watch;
        expect(text).not.toBe(before.text);
        return JSON.parse(text).map(({ Status }: Json) => Status);
      };
      await c.kernel.sleep(20_000);
      expect(await watchWhile(() => register(c, "eu2", "web-1"))).toEqual(["passing", "passing", "passing"]);
      await watchWhile(() => c.crash("eu2"));
      await c.kernel.sleep(5_000);
      expect(JSON.parse((await ask(c, "eu1", "GET /v1/health/state/critical")).text)).toMatchObject([{ Node: "eu2" }]);
    },
    THREE,
  ));
