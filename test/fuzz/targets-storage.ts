import { addDigest, decodeEntry, encodeEntry, lastSeq } from "../../crdt/index.ts";
import { InternalError } from "../../src/kernel/assert.ts";
import { concatBytes, equalBytes, utf8 } from "../../src/kernel/bytes.ts";
import type { ActorId } from "../../src/kernel/ids.ts";
import { MerkleDigests } from "../../src/replica/rows/merkle-digests.ts";
import { CHECKSUM_BYTES, checksum, verifiedBody } from "../../src/storage/checksum.ts";
import { decodeRecords, encodeRecords } from "../../src/storage/sqlite/log-codec.ts";
import { decodeRow, rowFields } from "../../src/storage/sqlite/row-codec.ts";
import type { LogRecord } from "../../src/storage/store.ts";
import { mutateBytes } from "./mutate.ts";
import { claim, MILLION_DOTS_MS, type Target, unlessRefused } from "./target.ts";
import { ENTRIES } from "./targets-crdt.ts";

const KEY = Buffer.from("key");
const ROW = { bucket: "b", slot: 7, conflict: 0 };
const BODIES = ["", "a body", "x".repeat(200)].map(utf8);

const sealRow = (body: Uint8Array): Uint8Array => column([checksum(rowFields(ROW), KEY, body), body]);

/** As `Batch` writes it: checksums take four bytes. */
function column(parts: readonly (Uint8Array | number)[]): Uint8Array {
  return concatBytes(parts.map((part) => (typeof part === "number" ? sealBytes(part) : part)));
}

function sealBytes(crc: number): Uint8Array {
  const seal = Buffer.alloc(CHECKSUM_BYTES);
  seal.writeUInt32LE(crc);
  return seal;
}

function parseRow(input: Uint8Array): boolean {
  const { body } = decodeRow({ ...ROW, key: KEY, sealed: Buffer.from(input) });
  if (body === null) return false;
  claim(equalBytes(sealRow(body), input), "does not have the seal that its body gets");
  const moved = verifiedBody(Buffer.from(input), rowFields({ ...ROW, slot: 8 }), KEY);
  claim(moved === null, "is as good at another slot");
  return true;
}

const ACTOR = "a@1.00000000" as ActorId;
const NAMES = new Map([[1, ACTOR]]);
const NUMBERS = new Map([[ACTOR, 1]]);

function logRecord(body: Uint8Array, pos: number): LogRecord {
  return {
    pos,
    partition: 3,
    actor: ACTOR,
    first: 2 * pos,
    last: 2 * pos + 1,
    body,
    atMs: 1.7e12,
    slot: 9,
    digestDelta: new Uint8Array(16).fill(1),
    inventoryDelta: new Uint8Array(16).fill(1 + (pos % 2)),
    recordDelta: -1,
    awaits: false,
  };
}

/** Bytes whose checksum was right: noise only where a faulty program sealed it. */
function parseLog(input: Uint8Array): boolean {
  let records: LogRecord[];
  try {
    records = decodeRecords(input, NAMES);
  } catch (error) {
    if (error instanceof InternalError) return false; // the node stops (I13)
    throw error;
  }
  const again = encodeRecords(records, NUMBERS);
  claim(
    equalBytes(encodeRecords(decodeRecords(again, NAMES), NUMBERS), again),
    "is read differently once written again",
  );
  for (const { body } of records) {
    const read = unlessRefused(() => decodeEntry(body));
    if (read) claim(lastSeq(read) >= read.first, "has an entry without an end");
  }
  return true;
}

const LEAVES = 16;

function sums(records: number): Uint8Array {
  const made = new MerkleDigests(LEAVES);
  for (let i = 0; i < records; i++) made.add(i % LEAVES, new Uint8Array(16).fill(i + 1), new Uint8Array(16).fill(i), 1);
  return made.encode();
}

function parseSums(input: Uint8Array): boolean {
  let found: MerkleDigests | undefined;
  try {
    found = unlessRefused(() => MerkleDigests.decode(input, LEAVES));
  } catch (error) {
    // Behind a checksum that holds another layout is our own fault: the node stops (I13).
    if (error instanceof InternalError) return false;
    throw error;
  }
  if (!found) return false;
  claim(equalBytes(found.encode(), input), "has another encoding too");
  const total = new Uint32Array(4);
  for (let leaf = 0; leaf < LEAVES; leaf++) addDigest(total, 0, found.digestOf(leaf));
  claim(equalBytes(found.total(), new Uint8Array(total.buffer)), "has a total that is not the sum of its leaves");
  return true;
}

let entries: Uint8Array[] | undefined;
const entryBytes = (): Uint8Array[] => {
  entries ??= ENTRIES.slice(0, 20).map(encodeEntry);
  return entries;
};

const runOf = (bodies: readonly Uint8Array[]): Uint8Array =>
  encodeRecords(
    bodies.map((body, i) => logRecord(body, i + 1)),
    NUMBERS,
  );

export const STORAGE_TARGETS: readonly Target[] = [
  {
    name: "stored-row",
    seeds: () => BODIES.map(sealRow),
    structured: (rng) => sealRow(mutateBytes(rng, BODIES)),
    parse: parseRow,
  },
  {
    name: "stored-log",
    seeds: () => [runOf(entryBytes().slice(0, 1)), runOf(entryBytes())],
    // Sound around entries that aren't.
    structured: (rng) => runOf([mutateBytes(rng, entryBytes()), mutateBytes(rng, entryBytes())]),
    parse: parseLog,
    inputMs: MILLION_DOTS_MS,
  },
  { name: "stored-sums", seeds: () => [sums(0), sums(5), sums(40)], parse: parseSums },
];
