import { z } from "zod";
import { equalBytes, Reader, utf8, Writer } from "../../core/kernel/bytes.ts";
import { fnv1a, type Sha256 } from "../../core/kernel/hashing.ts";
import { dotsIn, type PartitionSeen } from "../../replica/api.ts";
import { bytes, count } from "../../runtime/transport/frames.ts";
import type { FeedCheckpoint } from "./feed-token.ts";
import { readSeen, writeSeen } from "./vector-codec.ts";

// Pure: where a reader of changes is in each shard, and how one token holds all these places.
//
// A *full* place has the shard's vectors, so any holder can go on from it. A *short* place has only how many dots the vectors cover, and
// their hash. A holder finds the vectors again in its log, and the hash proves that they are the same. The holder that told the reader
// finds them unless its log was cut, emptied or put back. Another holder finds them if its log has passed through the same vectors.

const HASH_BYTES = 8;

const facts = { endsMs: count, latestMs: count, policies: count.nullable() };
export const fullSchema = z.object({ ...facts, vectors: bytes });
/** `shown`: vectors that cover the values which a device has (shard-feeds.ts). */
const shortSchema = z.object({ ...facts, dots: count, hash: bytes, shown: bytes.optional() });
/** `isAhead`: the reader knows writes that the holder lacks. The short form doesn't name those. */
export const placeSchema = fullSchema.extend({ ...shortSchema.shape, isAhead: z.boolean() });
export const startSchema = z.union([z.enum(["snapshot", "now"]), fullSchema, shortSchema]);

export type FullPlace = z.infer<typeof fullSchema>;
export type ShortPosition = z.infer<typeof shortSchema>;
/** A place in both forms, as a holder tells it. */
export type ShardPosition = z.infer<typeof placeSchema>;
export type Start = z.infer<typeof startSchema>;

export function shardPositionOf(sha256: Sha256, { reached, policies }: FeedCheckpoint): ShardPosition {
  const seen = seenBytes(reached.seen);
  const vectors = new Writer().raw(seen).raw(seenBytes(reached.ahead)).finish();
  const times = { endsMs: Math.floor(reached.endsMs), latestMs: Math.ceil(reached.latestMs) };
  const short = { dots: dotsIn(reached.seen), hash: sha256(seen).slice(0, HASH_BYTES) };
  return { ...times, policies, vectors, ...short, isAhead: reached.ahead.length > 0 };
}

export function fromFull({ vectors, endsMs, latestMs, policies }: FullPlace): FeedCheckpoint {
  const input = new Reader(vectors);
  return { reached: { seen: readSeen(input), ahead: readSeen(input), endsMs, latestMs }, policies };
}

/** Null unless these are the vectors for which the place stands. */
export function fromShort(sha256: Sha256, place: ShortPosition, seen: readonly PartitionSeen[]): FeedCheckpoint | null {
  const { hash, endsMs, latestMs, policies } = place;
  if (!equalBytes(sha256(seenBytes(seen)).subarray(0, HASH_BYTES), hash)) return null;
  return { reached: { seen, ahead: [], endsMs, latestMs }, policies };
}

export function seenBytes(seen: readonly PartitionSeen[]): Uint8Array {
  const out = new Writer();
  const some = seen.filter(({ vector }) => vector.size > 0);
  writeSeen(out, some);
  return out.finish();
}

// ---- in a token

/** Two bytes for a node's name. If two holders have the same mark, the wrong one may be asked: the reader then gets a snapshot. */
export function tellerMark(node: string): number {
  return fnv1a(utf8(node)) & 0xffff;
}

/** A place, and the mark of the holder that told it. */
export interface ReportedPosition {
  readonly place: ShardPosition;
  readonly teller: number;
}

/** Where a stream goes on in one shard. `teller` is the mark of the holder to ask first. */
export interface ResumePoint {
  readonly start: Start;
  readonly teller?: number;
  /** If the start is a snapshot: where a device was before it. */
  readonly beforeSnapshot?: FullPlace | undefined;
}

const KIND = { full: 0, short: 1, none: 2, shown: 3 } as const;
/** More than a token can hold. Longer forms are not even written. */
const TOKEN_BYTES = 6_000;

/** True if a token has no room for such a full place in each shard. */
export function isTooLong({ vectors }: ShardPosition, shards: number): boolean {
  // Times and other facts take the rest.
  return (vectors.length + 32) * shards >= TOKEN_BYTES - 100;
}

/** The forms in which a token can hold these places, the most useful first. The last form fits into a token for each home.
 *  @param first the number of the home's first shard */
export function* formsOf(first: number, all: readonly ReportedPosition[]): Generator<Uint8Array, void> {
  const fullBytes = (isFull: (place: ShardPosition) => boolean): number =>
    all.reduce((sum, { place }) => sum + (isFull(place) ? place.vectors.length : 0), 0);
  if (fullBytes(() => true) < TOKEN_BYTES) yield written(first, all, () => true);
  if (all.some(({ place }) => place.shown)) yield written(first, all, ({ shown, isAhead }) => !shown || isAhead);
  const bare = all.map(({ place: { shown: _, ...place }, teller }) => ({ place, teller }));
  for (const isFull of [({ isAhead }: ShardPosition) => isAhead, () => false])
    if (fullBytes(isFull) < TOKEN_BYTES) yield written(first, bare, isFull);
}

function written(
  first: number,
  all: readonly ReportedPosition[],
  isFull: (place: ShardPosition) => boolean,
): Uint8Array {
  const out = new Writer().uint(first).uint(all.length);
  writeFacts(out, commonFacts(all.map(({ place }) => place)));
  for (const { place, teller } of all)
    if (isFull(place)) writeFacts(out.u8(KIND.full).bytes(place.vectors), place);
    else if (place.isAhead) out.u8(KIND.none);
    else {
      out.u8(place.shown ? KIND.shown : KIND.short);
      if (place.shown) out.bytes(place.shown);
      out.uint(place.dots).raw(place.hash);
      out.u8(teller >> 8).u8(teller & 0xff);
    }
  return out.finish();
}

/** Returns the place in each shard. Null if the token is of another home, or has no place for some shard. */
export function readPlaces(input: Reader, first: number): ResumePoint[] | null {
  if (input.uint() !== first) return null;
  const shards = input.count(1);
  const common = readFacts(input);
  const all: ResumePoint[] = [];
  while (all.length < shards) {
    const kind = input.u8();
    if (kind === KIND.none) return null;
    if (kind === KIND.full) all.push({ start: { vectors: input.bytes(), ...readFacts(input) } });
    else {
      const shown = kind === KIND.shown && { shown: input.bytes() };
      const start = { ...common, ...shown, dots: input.uint(), hash: input.raw(HASH_BYTES) };
      all.push({ start, teller: (input.u8() << 8) | input.u8() });
    }
  }
  return all;
}

type Facts = Pick<ShardPosition, keyof typeof facts>;

/** Short places share their times and their policies. With a wider span of time, or unknown policies, more records are sent again. */
function commonFacts(places: readonly Facts[]): Facts {
  const policies = places[0]?.policies ?? null;
  return {
    endsMs: Math.min(...places.map(({ endsMs }) => endsMs)),
    latestMs: Math.max(...places.map(({ endsMs, latestMs }) => Math.max(endsMs, latestMs))),
    policies: places.every((place) => place.policies === policies) ? policies : null,
  };
}

function writeFacts(out: Writer, { endsMs, latestMs, policies }: Facts): void {
  out.uint(endsMs).uint(latestMs);
  out.uint(policies === null ? 0 : 1 + policies);
}

function readFacts(input: Reader): Facts {
  const [endsMs, latestMs, policies] = [input.uint(), input.uint(), input.uint()];
  return { endsMs, latestMs, policies: policies === 0 ? null : policies - 1 };
}
