import { createHash } from "node:crypto";
import { type Figure, latencyFigures, machineLine, type Report, rounded } from "./machine.ts";
import { somePort } from "./member.ts";
import { type BenchNode, importAll, withNodes } from "./nodes.ts";
import { planOf, progress } from "./plan.ts";

// Question: how long does the key server take to find one certificate among many?
// Peer: none. hockeypuck doesn't come as a package.
// Run: npm run -s bench -- key-server [--certificates 500000]

const SIZE = planOf("key-server").sizes;
const BIND = `127.0.0.1:${somePort(24_000)}`;
const IMPORT_CERTIFICATES = 10_000;

export async function run(): Promise<Report> {
  return {
    bench: "key-server",
    question: "how long does the key server take to find a certificate?",
    machine: machineLine(),
    peers: [],
    setup:
      `The node had ${rounded(SIZE.certificates)} certificates. ` +
      `The client made ${rounded(SIZE.lookups)} lookups of each kind, after as many for the warm-up.`,
    figures: await withNodes(["a"], measure, { settings: () => ["--hkp.bind", BIND] }),
  };
}

async function measure([node]: readonly BenchNode[]): Promise<Figure[]> {
  for (let from = 0; from < SIZE.certificates; from += IMPORT_CERTIFICATES) {
    progress(`importing ${SIZE.certificates} certificates: ${from} are stored`);
    const length = Math.min(IMPORT_CERTIFICATES, SIZE.certificates - from);
    await importAll(node as BenchNode, Array.from({ length }, (_, i) => certificateOf(from + i).lines).flat());
  }
  progress("lookups");
  await lookUp(0);
  return lookUp(SIZE.lookups);
}

/** @param from another value asks for other certificates */
async function lookUp(from: number): Promise<Figure[]> {
  const [byFingerprint, byAddress]: [number[], number[]] = [[], []];
  for (let i = from; i < from + SIZE.lookups; i++) {
    byFingerprint.push(await timeOf(`0x${certificateOf((i * 7_919) % SIZE.certificates).fingerprint}`));
    byAddress.push(await timeOf(`p${(i * 6_007) % SIZE.certificates}@example.org`));
  }
  return [
    ...latencyFigures("a lookup by fingerprint", byFingerprint, 10),
    ...latencyFigures("a lookup by address", byAddress, 10),
  ];
}

async function timeOf(search: string): Promise<number> {
  const startedMs = performance.now();
  const response = await fetch(`http://${BIND}/pks/lookup?op=get&search=${search}`);
  if (!(await response.text()).startsWith("-----BEGIN")) throw new Error(`${search}: ${response.status}`);
  return performance.now() - startedMs;
}

/** A certificate with one name. Its signature doesn't hold, which no lookup checks. */
function certificateOf(n: number): { readonly fingerprint: string; readonly lines: string[] } {
  const key = Buffer.concat([Buffer.from("045f5e10001b", "hex"), createHash("sha256").update(String(n)).digest()]);
  const fingerprint = createHash("sha1")
    .update(Buffer.of(0x99, 0, key.length))
    .update(key)
    .digest("hex");
  const packet = (tag: number, body: Buffer): object => {
    const value = { $b64: Buffer.concat([Buffer.of(0xc0 | tag, body.length), body]).toString("base64") };
    return { type: "register", contentType: "application/pgp-keys", value };
  };
  const signature = packet(2, Buffer.concat([Buffer.from("04131b08000000000000", "hex"), Buffer.alloc(140, n)]));
  const name = { packet: packet(13, Buffer.from(`<p${n}@example.org>`)), "own-0": signature };
  const value = { key: { type: "map", value: { packet: packet(6, key) } }, name: { type: "map", value: name } };
  const records = [
    { bucket: "pgp", key: fingerprint, type: "map", value },
    { bucket: "pgp-index", key: `mail/p${n}@example.org/${fingerprint}`, type: "flag", value: true },
  ];
  return { fingerprint, lines: records.map((record) => JSON.stringify(record)) };
}
