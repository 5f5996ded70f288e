import { replyTo, type Zone } from "../../src/api/consul/dns-names.ts";
import { datagramBytesOf, encodeName, encodeReply, readQuestion } from "../../src/api/consul/dns-wire.ts";
import { type Instance, instanceIn, keyOf, opsToStore } from "../../src/api/consul/instance.ts";
import { registrationOf } from "../../src/api/consul/registration.ts";
import { packetBytesOf, withArmor } from "../../src/api/hkp/armor.ts";
import { encodeCertificate } from "../../src/api/hkp/certificate.ts";
import { listingOf } from "../../src/api/hkp/lookups.ts";
import { termsOf } from "../../src/api/hkp/search.ts";
import { atOnce } from "../../src/api/hkp/throttle.ts";
import { cutTarget } from "../../src/api/listener/request.ts";
import { MERGES } from "../../src/api/s3/settings/bucket-settings.ts";
import { corsRulesIn } from "../../src/api/s3/settings/cors.ts";
import { lifecycleRulesIn } from "../../src/api/s3/settings/lifecycle-rules.ts";
import { grantsIn } from "../../src/api/s3/settings/policy.ts";
import { unframed } from "../../src/api/s3/wire/aws-chunked.ts";
import { readForm } from "../../src/api/s3/wire/form-data.ts";
import { requestOf } from "../../src/api/s3/wire/request.ts";
import { claimOf } from "../../src/api/s3/wire/sigv4.ts";
import { parseXml, xmlOf } from "../../src/api/s3/wire/xml.ts";
import { problemOf } from "../../src/db/problems.ts";
import { parseToStore } from "../../src/db/values/json.ts";
import { InputError } from "../../src/kernel/assert.ts";
import { concatBytes, equalBytes, fromHex, fromUtf8, toHex, utf8 } from "../../src/kernel/bytes.ts";
import { ProblemError } from "../../src/kernel/problem-error.ts";
import { seededRng } from "../../src/kernel/rng.ts";
import { finishInTurns } from "../../src/storage/mutex.ts";
import { Owner, VERSION_6 } from "../api/hkp/owner.ts";
import { vetted } from "../api/hkp/vetted.ts";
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
  const bytes = atOnce(encodeCertificate(cryptography, certificate));
  claim(
    equalBytes(atOnce(encodeCertificate(cryptography, await vetted(bytes, certificate))), bytes),
    "changes when it is sent again",
  );
  claim(/^[ -~\n]*$/.test(atOnce(listingOf(cryptography, [certificate], 0))), "has a listing that is no ASCII");
  claim(atOnce(termsOf(cryptography, certificate)).size > 0, "can't be found");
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

function refused(error: unknown): null {
  if (error instanceof InputError || error instanceof ProblemError) return null;
  throw error;
}

const DOCUMENTS = [
  '<?xml version="1.0"?><Delete xmlns="x"><Object><Key>a&amp;&#xD7FF;&#252;</Key></Object><Quiet/></Delete>',
  "<s3:Delete><!-- a --><Object><Key><![CDATA[<&>]]></Key></Object></s3:Delete>",
];

function parseDocument(input: Uint8Array): boolean {
  const keysIn = (text: string): string[] => {
    const steps = parseXml(text, "Delete");
    let step = steps.next();
    while (!step.done) step = steps.next();
    return step.value.all("Object").map((one) => one.textOf("Key") ?? "");
  };
  const keys = unlessRefused(() => keysIn(fromUtf8(input)));
  if (!keys) return false;
  const again = keysIn(fromUtf8(utf8(xmlOf("Delete", { Object: keys.map((Key) => ({ Key })) }))));
  claim(JSON.stringify(again) === JSON.stringify(keys), "has keys that change in an answer");
  return true;
}

const SETTINGS = [
  "<S><Rule><ID>a</ID><Status>Enabled</Status><Filter><Prefix>logs/</Prefix></Filter><Expiration><Days>30</Days></Expiration></Rule></S>",
  "<S><CORSRule><AllowedOrigin>https://*.example.com</AllowedOrigin><AllowedMethod>GET</AllowedMethod></CORSRule></S>",
  '{"Statement":[{"Sid":"open","Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::box/open/*"}]}',
];

async function parseSetting(input: Uint8Array): Promise<boolean> {
  try {
    const text = fromUtf8(input);
    if (text.startsWith("{")) return grantsIn(text, "box").length > 0;
    const [read, merge] = text.includes("CORS") ? [corsRulesIn, MERGES.cors] : [lifecycleRulesIn, MERGES.lifecycle];
    const stored = JSON.stringify(read(await finishInTurns(parseXml(text, "S"), async () => {})));
    claim(JSON.stringify(merge([JSON.parse(stored)])) === stored, "has rules that change when they are stored");
    return true;
  } catch (error) {
    return refused(error) ?? false;
  }
}

async function* inSteps(input: Uint8Array, stepBytes: number): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < input.length; at += stepBytes) yield input.subarray(at, at + stepBytes);
}

/** A stream must give the same, wherever the network cuts it. */
async function readsAlike(
  input: Uint8Array,
  read: (source: AsyncGenerator<Uint8Array>) => Promise<string>,
): Promise<boolean> {
  const whole = await read(inSteps(input, input.length)).catch(refused);
  const cut = await read(inSteps(input, 7 + (input.length >> 6))).catch(refused);
  claim(whole === cut, "depends on how it arrives");
  return whole !== null;
}

async function hexOf(source: AsyncIterable<Uint8Array>): Promise<string> {
  let hex = "";
  for await (const bytes of source) hex += toHex(bytes);
  return hex;
}

const FRAMED = [
  "5\r\nhello\r\n0\r\nx-amz-checksum-crc32:NhCmhg==\r\n\r\n",
  "2;chunk-signature=ab\r\n\r\n\r\na;chunk-signature=cd\r\n0123456789\r\n0;chunk-signature=ef\r\n\r\n",
];

function parseFramed(input: Uint8Array): Promise<boolean> {
  return readsAlike(input, async (source) => {
    const trailers = new Map<string, string>();
    return (
      (await hexOf(unframed(cryptography, source, input.length % 2 === 0 ? null : () => {}, trailers))) +
      [...trailers].join()
    );
  });
}

const FORM = ['name="key"\r\n\r\nk', 'name="file"; filename="f"\r\n\r\n\r\n--a']
  .map((part) => `--b\r\nContent-Disposition: form-data; ${part}\r\n`)
  .join("")
  .concat("--b--\r\n");

function parseForm(input: Uint8Array): Promise<boolean> {
  return readsAlike(input, async (source) => {
    const { fields, fileName, file } = await readForm(source, "multipart/form-data; boundary=b");
    return [...fields, fileName, await hexOf(file)].join();
  });
}

/** A target, a date and an authorization, each in a line. */
const CREDENTIAL = "Credential=id/20300101/eu/s3/aws4_request";
const SIGNED = [
  `/box/a%20b?uploads\n20300101T000000Z\nAWS4-HMAC-SHA256 ${CREDENTIAL}, SignedHeaders=host;x-amz-date, Signature=00`,
  `/box/k?X-Amz-${CREDENTIAL}&X-Amz-Date=20300101T000000Z&X-Amz-Expires=60&X-Amz-SignedHeaders=host&X-Amz-Signature=00`,
  "/box?acl\nTue, 01 Jan 2030 00:00:00 GMT\nAWS id:AAAA",
  "/box/k?AWSAccessKeyId=id&Expires=1900000000&Signature=AAAA&x-amz-meta-a=%C3%BC",
];

/** No input has the secret, so the best that one can reach is a wrong signature. */
function parseSigned(input: Uint8Array): boolean {
  const [target = "", date, authorization] = Buffer.from(input).toString("latin1").split("\n");
  const headers = new Map(
    Object.entries({ "x-amz-date": date, authorization }).filter(([, value]) => value !== undefined),
  );
  const call = { method: "GET", authority: "host", source: { headers }, ...cutTarget(target, 0, target.length) };
  try {
    const claimed = claimOf(cryptography, requestOf(call as never));
    claimed?.checkTime(Date.UTC(2030, 0));
    claimed?.verify("secret");
    claim(claimed === null, "passes for signed");
    return false;
  } catch (error) {
    refused(error);
    return problemOf(error)?.problem.type === "SignatureDoesNotMatch";
  }
}

export const GATEWAY_TARGETS: readonly Target[] = [
  { name: "openpgp-certificate", seeds: certificates, parse: parseCertificate, isAsync: true, inputsInTest: 1_000 },
  {
    name: "consul-registration",
    seeds: () => REGISTRATIONS.map((json) => utf8(JSON.stringify(json))),
    parse: parseRegistration,
  },
  { name: "dns-question", seeds: () => QUESTIONS, parse: parseQuestion, isAsync: true },
  { name: "s3-xml", seeds: () => DOCUMENTS.map(utf8), parse: parseDocument, inputsInTest: 1_000 },
  { name: "s3-setting", seeds: () => SETTINGS.map(utf8), parse: parseSetting, isAsync: true, inputsInTest: 1_000 },
  { name: "s3-framing", seeds: () => FRAMED.map(utf8), parse: parseFramed, isAsync: true, inputsInTest: 500 },
  { name: "s3-form", seeds: () => [utf8(FORM)], parse: parseForm, isAsync: true, inputsInTest: 500 },
  { name: "s3-signature", seeds: () => SIGNED.map(utf8), parse: parseSigned, inputsInTest: 500 },
];
