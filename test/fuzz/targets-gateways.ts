import { packetBytesOf, withArmor } from "../../src/gateways/hkp/armor.ts";
import { encodeCertificate } from "../../src/gateways/hkp/certificate.ts";
import { listingOf } from "../../src/gateways/hkp/listing.ts";
import { termsOf } from "../../src/gateways/hkp/search.ts";
import { replyTo, type Zone } from "../../src/gateways/services/dns-names.ts";
import { datagramBytesOf, encodeName, encodeReply, readQuestion } from "../../src/gateways/services/dns-wire.ts";
import { type Instance, instanceIn, keyOf, opsToStore } from "../../src/gateways/services/instance.ts";
import { registrationOf } from "../../src/gateways/services/registration.ts";
import { parseToStore } from "../../src/http/call/json.ts";
import { InputError } from "../../src/kernel/assert.ts";
import { concatBytes, equalBytes, fromHex, utf8 } from "../../src/kernel/bytes.ts";
import { seededRng } from "../../src/kernel/rng.ts";
import { Owner, VERSION_6 } from "../gateways/owner.ts";
import { vetted } from "../gateways/vetted.ts";
import { cryptography } from "../sim/cryptography.ts";
import { claim, type Target, unlessRefused } from "./target.ts";

function certificates(): Uint8Array[] {
  const ann = new Owner("ann");
  const bytes = ann.certificate(ann.revocation(), ann.name("Ann <ann@example.org>"), ann.subkey(new Owner("laptop")));
  return [bytes, VERSION_6.bytes, utf8(withArmor(bytes))];
}

async function parseCertificate(input: Uint8Array): Promise<boolean> {
  const certificate = await (async () => vetted(packetBytesOf(input)))().catch((error: unknown) => {
    if (error instanceof InputError) return null;
    throw error;
  });
  if (!certificate) return false;
  const bytes = encodeCertificate(cryptography, certificate);
  claim(
    equalBytes(encodeCertificate(cryptography, await vetted(bytes, certificate)), bytes),
    "changes when it is sent again",
  );
  claim(/^[ -~\n]*$/.test(listingOf(cryptography, [certificate], 0)), "has a listing that is no ASCII");
  claim(termsOf(cryptography, certificate).length > 0, "can't be found");
  return true;
}

const REGISTRATIONS = [
  { Name: "web", ID: "web-1", Address: "10.0.0.1", Port: 80, Tags: ["a"], Meta: { v: "1" }, Check: { TTL: "10s" } },
  {
    name: "db",
    weights: { passing: 3 },
    checks: [
      { tcp: "db:5432", interval: 1e9 },
      { http: "https://[::1]/a?b", interval: "1m30s" },
    ],
  },
];

function instanceOf(json: unknown): Instance {
  return { layout: 1, node: "n", nodeAddress: "::1", datacenter: "eu", registeredMs: 1, ...registrationOf(json) };
}

function parseRegistration(input: Uint8Array): boolean {
  const instance = unlessRefused(() => instanceOf(parseToStore(input)));
  const [op] = instance ? opsToStore(instance) : [];
  if (!instance || !op || !("slot" in op) || op.slot.op !== "assign") return false;
  const cells = new Map([["dot", { path: [], content: { kind: "register", bytes: op.slot.bytes } }]]);
  claim(instanceIn(keyOf(instance), { cells } as never) !== null, "can't be read back");
  return true;
}

const ZONE: Zone = {
  datacenter: "eu",
  datacenters: ["eu"],
  instancesOf: async () =>
    REGISTRATIONS.flatMap((json) => Array(9).fill({ instance: { ...instanceOf(json), checks: [] }, standing: "up" })),
  addressOfNode: () => "10.0.0.2",
  rng: seededRng(1),
};

const QUESTIONS = ["_web._tcp.service.consul", "a.web.service.eu.consul", "n.node.consul", "0a000001.addr.consul"].map(
  (name) =>
    concatBytes([
      fromHex("123401000001000000000001"),
      encodeName(name) as Uint8Array,
      fromHex("002100010000290200000000000000"),
    ]),
);

async function parseQuestion(input: Uint8Array): Promise<boolean> {
  const question = readQuestion(input);
  if (!question) return false;
  const reply = question.fault === null ? await replyTo(question, ZONE) : { code: question.fault };
  const bytes = encodeReply(question, reply, datagramBytesOf(question));
  claim(bytes.length <= datagramBytesOf(question), "gets more than its client takes");
  claim(readQuestion(bytes) === null, "gets an answer that would be answered");
  return question.fault === null;
}

export const GATEWAY_TARGETS: readonly Target[] = [
  { name: "openpgp-certificate", seeds: certificates, parse: parseCertificate, isAsync: true, inputsInTest: 1_000 },
  {
    name: "consul-registration",
    seeds: () => REGISTRATIONS.map((json) => utf8(JSON.stringify(json))),
    parse: parseRegistration,
  },
  { name: "dns-question", seeds: () => QUESTIONS, parse: parseQuestion, isAsync: true },
];
