import { assert, InputError } from "../src/kernel/assert.ts";
import { Reader, Writer } from "../src/kernel/bytes.ts";
import type { ActorId } from "../src/kernel/ids.ts";
import { parseActorId } from "../src/kernel/ids.ts";
import type { Group } from "./atomic-group.ts";
import { readGroup, writeGroup } from "./atomic-group.ts";
import type { Content } from "./content.ts";
import { keptInRow, readContent, writeContent } from "./content.ts";
import type { Sums } from "./count-ranges.ts";
import type { Dot } from "./dot.ts";
import { readDots, writeDots } from "./dot.ts";
import { type Amounts, readAmounts, writeAmounts } from "./escrow/escrow-share.ts";
import type { Stamp } from "./hlc.ts";
import { readStamp, writeStamp } from "./hlc.ts";
import { readPath, writePath } from "./path.ts";
import type { Cell } from "./row.ts";
import { SEQ_LIMIT } from "./vectors/version-vector.ts";

// The log entry, which is the delta that replicas exchange, and its binary encoding.

/** One write in a partition's log: exactly the dots it adds and the dots it removes (docs/internals/data.md, Log
 *  entries). Its n adds have the dots first to first+n-1. An entry that only removes takes the number `first`, so it
 *  has an author, a time and a place in the log. */
export interface Entry {
  readonly actor: ActorId;
  readonly first: number;
  readonly bucket: string;
  readonly key: string;
  readonly adds: readonly Add[];
  readonly removes: readonly Dot[];
  readonly stamp: Stamp;
  /** Identifies a request that its client may retry and that must be applied once. */
  readonly request?: IdempotencyKey;
  /** What this entry has in common with the entries that other nodes wrote for the same request. Absent in entries
   *  that were written below feature level 3. */
  readonly alike?: Alike;
  /** The group of this entry: all its members are applied together. */
  readonly group?: Group;
  /** Set if this entry reverts a duplicate of a request: a dot of the duplicate that is kept. The entry waits for that
   *  dot, so no replica is missing both. */
  readonly after?: Dot;
  /** The id of the client's request, as it appears in the response and in the node's logs. */
  readonly requestId?: string;
}

/** A request's idempotency key: hashes of the request's name and of its content. */
export interface IdempotencyKey {
  readonly id: Uint8Array;
  readonly body: Uint8Array;
}

export interface Alike {
  /** True if every node writes the same values for the request. A merge patch can write other values, because they
   *  depend on what its node has. */
  readonly hasSameValues: boolean;
  /** Only without `hasSameValues`: a hash of the entry's values. Entries of one request with equal digests are
   *  duplicates. Absent in entries that were written below feature level 6. */
  readonly digest?: Uint8Array;
  /** What the request added to each counter among the entry's adds, in their order. */
  readonly counted: readonly Sums[];
  /** What the request added to each share of a counter with bounds. Absent if there are none. */
  readonly shared?: readonly Amounts[];
}

export const REQUEST_ID_BYTES = 16;
export const REQUEST_BODY_BYTES = 8;
export const VALUE_DIGEST_BYTES = 16;

export interface Add {
  readonly path: readonly string[];
  readonly content: Content;
}

/** The most values that one entry adds. No request may carry so many. */
export const MAX_ADDS = 65_536;
/** The most dots that one entry removes: a larger removal becomes several entries. With a higher limit, a few bytes
 *  from a peer could block the event loop for longer (65,536 dots take about 0.1 s to read and apply). */
export const MAX_REMOVES = 65_536;

export function lastSeq(entry: Entry): number {
  return entry.first + Math.max(0, entry.adds.length - 1);
}

export function addedCells(entry: Entry): Cell[] {
  return entry.adds.map(({ path, content }, i) => ({
    dot: { actor: entry.actor, seq: entry.first + i },
    path,
    content: keptInRow(content),
    stamp: entry.stamp,
  }));
}

// The version byte of an entry is 1 plus a flag for each optional field.
const VERSION = 1;
const WITH_REQUEST = 1;
const WITH_GROUP = 2;
const WITH_AFTER = 4;
const WITH_REQUEST_ID = 8;
const WITH_ALIKE = 16;
const REQUEST_ID_CHARS = 64;

export function encodeEntry(entry: Entry): Uint8Array {
  assert(entry.removes.length <= MAX_REMOVES, "a removal that is too large for one entry is written as several");
  const out = new Writer();
  const { request, alike, group, after, requestId } = entry;
  const carried =
    (request ? WITH_REQUEST : 0) + (alike ? WITH_ALIKE : 0) + (group ? WITH_GROUP : 0) + (after ? WITH_AFTER : 0);
  out.u8(VERSION + carried + (requestId ? WITH_REQUEST_ID : 0));
  if (requestId) out.text(requestId);
  if (request) out.raw(request.id).raw(request.body);
  if (alike) writeAlike(out, alike);
  if (group) writeGroup(out, group);
  if (after) out.text(after.actor).uint(after.seq);
  out.text(entry.actor).uint(entry.first).text(entry.bucket).text(entry.key);
  writeStamp(out, entry.stamp);
  out.uint(entry.adds.length);
  for (const { path, content } of entry.adds) {
    writePath(out, path);
    writeContent(out, content);
  }
  writeDots(out, entry.removes);
  return out.finish();
}

// The first byte of `Alike`.
const OWN_VALUES = 0;
const SAME_VALUES = 1;
const DIGESTED_VALUES = 2;

function writeAlike(out: Writer, { hasSameValues, digest, counted, shared = [] }: Alike): void {
  if (digest) out.u8(DIGESTED_VALUES).raw(digest);
  else out.u8(hasSameValues ? SAME_VALUES : OWN_VALUES);
  out.uint(counted.length);
  for (const { plus, minus } of counted) out.bigUint(plus).bigUint(minus);
  out.uint(shared.length);
  for (const amounts of shared) writeAmounts(out, amounts);
}

function readAlike(input: Reader): Alike {
  const flag = input.u8();
  if (flag > DIGESTED_VALUES) throw new InputError("bad-encoding", "malformed request of an entry");
  const digest = flag === DIGESTED_VALUES ? input.raw(VALUE_DIGEST_BYTES) : undefined;
  const counted = Array.from({ length: input.count(2) }, () => ({ plus: input.bigUint(), minus: input.bigUint() }));
  const shared = Array.from({ length: input.count(6) }, () => readAmounts(input));
  return {
    hasSameValues: flag === SAME_VALUES,
    ...(digest && { digest }),
    counted,
    ...(shared.length > 0 && { shared }),
  };
}

/** An entry under construction. Its fields are set one by one, because V8 makes a new hidden class for each
 *  `{ ...head, more }`, which slows down all code that handles entries. */
export type OpenEntry = { -readonly [Field in keyof Entry]: Entry[Field] };

const NONE: readonly never[] = [];

/** Reads an entry up to its stamp. The result has no adds and no removes yet. */
function readHead(input: Reader): OpenEntry {
  const carries = input.u8() - VERSION;
  if (carries < 0 || carries > WITH_REQUEST + WITH_GROUP + WITH_AFTER + WITH_REQUEST_ID + WITH_ALIKE)
    throw new InputError("bad-encoding", "unknown version of an entry");
  const requestId = carries & WITH_REQUEST_ID ? input.text() : undefined;
  if (requestId === "" || (requestId && requestId.length > REQUEST_ID_CHARS))
    throw new InputError("bad-encoding", `a request's id has 1 to ${REQUEST_ID_CHARS} characters`);
  const request =
    carries & WITH_REQUEST ? { id: input.raw(REQUEST_ID_BYTES), body: input.raw(REQUEST_BODY_BYTES) } : undefined;
  const alike = carries & WITH_ALIKE ? readAlike(input) : undefined;
  const group = carries & WITH_GROUP ? readGroup(input) : undefined;
  const after = carries & WITH_AFTER ? { actor: parseActorId(input.text()), seq: input.uint() } : undefined;
  const actor = parseActorId(input.text());
  const first = input.uint();
  const bucket = input.text();
  const key = input.text();
  const entry: OpenEntry = { actor, first, bucket, key, adds: NONE, removes: NONE, stamp: readStamp(input) };
  if (request) entry.request = request;
  if (alike) entry.alike = alike;
  if (requestId) entry.requestId = requestId;
  if (group) entry.group = group;
  if (after) entry.after = after;
  return entry;
}

/** The bucket of an encoded entry. Reads nothing after the entry's stamp. */
export function bucketOfEntry(bytes: Uint8Array): string {
  return readHead(new Reader(bytes)).bucket;
}

/** When an encoded entry was written, and by whom. Reads nothing after that. */
export function stampOfEntry(bytes: Uint8Array): Stamp {
  return readHead(new Reader(bytes)).stamp;
}

/** Throws InputError on anything but what `encodeEntry` makes. */
export function decodeEntry(bytes: Uint8Array): Entry {
  const input = new Reader(bytes);
  const entry = readHead(input);
  const { actor, first, group } = entry;
  const adds: Add[] = [];
  const count = input.count(2);
  if (first < 1 || count > MAX_ADDS || first + Math.max(1, count) > SEQ_LIMIT)
    throw new InputError("bad-encoding", "an entry starts at 1 and adds at most 65,536 dots");
  for (let i = 0; i < count; i++) adds.push({ path: readPath(input), content: readContent(input) });
  const removes = readDots(input, MAX_REMOVES);
  input.end();
  if (removes.some((dot) => dot.actor === actor && dot.seq >= first))
    throw new InputError("bad-encoding", "an entry removes only dots of earlier entries");
  if (group && (first < group.first || first + Math.max(1, count) - 1 > group.last))
    throw new InputError("bad-encoding", "an entry's seqs are outside the range of its group");
  entry.adds = adds;
  entry.removes = removes;
  return entry;
}
