import { z } from "zod";
import { equalBytes, Reader, utf8, Writer } from "../../kernel/bytes.ts";
import { fnv1a, type Sha256 } from "../../kernel/hashing.ts";
import { dotsIn, type PartitionSeen, type VectorSummaries } from "../../replica/api.ts";
import { bytes, count } from "../../runtime/transport/frames.ts";
import type { FeedCheckpoint } from "./feed-token.ts";
import { readSeen, writeSeen } from "./vector-codec.ts";

// Pure: the position of a change feed's reader in each shard, and how one token encodes all these positions.
//
// A *full* position has the shard's vectors, so any holder can resume from it. A *short* position has only the number of dots that the
// vectors cover, and their hash. A holder recovers the vectors from its log, and verifies them by the hash. The holder that issued the
// position can do so unless its log was truncated, emptied or rolled back. Another holder can if its log passed through the same vectors.

const HASH_BYTES = 8;
/** The hash is the vectors' digest, which doesn't visit each run. One more byte tells it from the hash of their bytes, which
 *  the tokens of levels below 5 have. */
const DIGEST_BYTES = HASH_BYTES + 1;

type PositionSummaries = Pick<VectorSummaries, "shorten" | "digestOf">;

function hashOf(sha256: Sha256, seen: readonly PartitionSeen[], summaries?: PositionSummaries | false): Uint8Array {
  return summaries
    ? new Writer().raw(summaries.digestOf(seen)).u8(0).finish()
    : sha256(seenBytes(seen)).slice(0, HASH_BYTES);
}

const commonShape = { endsMs: count, latestMs: count, policies: count.nullable() };
export const fullSchema = z.object({ ...commonShape, vectors: bytes });
/** `shown`: vectors that cover the values which a device has (shard-feeds.ts). */
const shortSchema = z.object({ ...commonShape, dots: count, hash: bytes, shown: bytes.optional() });
/** `isAhead`: the reader has seen writes that the holder is missing. The short form doesn't include those. */
export const placeSchema = fullSchema.extend({ ...shortSchema.shape, isAhead: z.boolean() });
export const startSchema = z.union([z.enum(["snapshot", "now"]), fullSchema, shortSchema]);

export type FullPlace = z.infer<typeof fullSchema>;
export type ShortPosition = z.infer<typeof shortSchema>;
/** A position in both forms, as a holder reports it. */
export type ShardPosition = z.infer<typeof placeSchema>;
export type Start = z.infer<typeof startSchema>;

export function shardPositionOf(
  sha256: Sha256,
  { reached, policies }: FeedCheckpoint,
  summaries?: PositionSummaries,
): ShardPosition {
  const seen = seenBytes(summaries?.shorten(reached.seen) ?? reached.seen);
  const vectors = new Writer().raw(seen).raw(seenBytes(reached.ahead)).finish();
  const times = { endsMs: Math.floor(reached.endsMs), latestMs: Math.ceil(reached.latestMs) };
  const short = { dots: dotsIn(reached.seen), hash: hashOf(sha256, reached.seen, summaries) };
  return { ...times, policies, vectors, ...short, isAhead: reached.ahead.length > 0 };
}

export function fromFull({ vectors, endsMs, latestMs, policies }: FullPlace): FeedCheckpoint {
  const input = new Reader(vectors);
  return { reached: { seen: readSeen(input), ahead: readSeen(input), endsMs, latestMs }, policies };
}

/** Null unless these vectors match the position's hash. */
export function fromShort(
  sha256: Sha256,
  place: ShortPosition,
  seen: readonly PartitionSeen[],
  summaries?: PositionSummaries,
): FeedCheckpoint | null {
  const { hash, endsMs, latestMs, policies } = place;
  if (!equalBytes(hashOf(sha256, seen, hash.length === DIGEST_BYTES && summaries), hash)) return null;
  return { reached: { seen, ahead: [], endsMs, latestMs }, policies };
}

export function seenBytes(seen: readonly PartitionSeen[]): Uint8Array {
  const out = new Writer();
  const nonEmpty = seen.filter(({ vector }) => vector.size > 0);
  writeSeen(out, nonEmpty);
  return out.finish();
}

// ---- in a token

/** A two-byte hash of a node's name. If two holders have the same hash, the wrong one may be called, and the reader gets a snapshot. */
export function holderHash(node: string): number {
  return fnv1a(utf8(node)) & 0xffff;
}

/** A position, and the `holderHash` of the holder that reported it. */
export interface ReportedPosition {
  readonly place: ShardPosition;
  readonly teller: number;
}

/** Where a stream resumes in one shard. `teller` is the `holderHash` of the holder to try first. */
export interface ResumePoint {
  readonly start: Start;
  readonly teller?: number;
  /** If the start is a snapshot: the device's position before the snapshot. */
  readonly beforeSnapshot?: FullPlace | undefined;
}

const KIND = { full: 0, short: 1, none: 2, shown: 3 } as const;
/** Added to the kind of a position whose hash has DIGEST_BYTES. */
const WITH_DIGEST = 4;
/** More than a token can hold. Longer forms are not even written. */
const TOKEN_BYTES = 6_000;

/** True if a token is too small for a full position of this size in each shard. */
export function isTooLong({ vectors }: ShardPosition, shards: number): boolean {
  // Times and other fields take the rest.
  return (vectors.length + 32) * shards >= TOKEN_BYTES - 100;
}

/** The encodings of these positions for a token, the most useful first. The last encoding fits into a token for any home.
 *  @param first the number of the home's first shard */
export function* formsOf(first: number, all: readonly ReportedPosition[]): Generator<Uint8Array, void> {
  const fullBytes = (isFull: (place: ShardPosition) => boolean): number =>
    all.reduce((sum, { place }) => sum + (isFull(place) ? place.vectors.length : 0), 0);
  if (fullBytes(() => true) < TOKEN_BYTES) yield encodePositions(first, all, () => true);
  if (all.some(({ place }) => place.shown))
    yield encodePositions(first, all, ({ shown, isAhead }) => !shown || isAhead);
  const bare = all.map(({ place: { shown: _, ...place }, teller }) => ({ place, teller }));
  for (const isFull of [({ isAhead }: ShardPosition) => isAhead, () => false])
    if (fullBytes(isFull) < TOKEN_BYTES) yield encodePositions(first, bare, isFull);
}

function encodePositions(
  first: number,
  all: readonly ReportedPosition[],
  isFull: (place: ShardPosition) => boolean,
): Uint8Array {
  const out = new Writer().uint(first).uint(all.length);
  writeCommonFields(out, mergeCommonFields(all.map(({ place }) => place)));
  for (const { place, teller } of all)
    if (isFull(place)) writeCommonFields(out.u8(KIND.full).bytes(place.vectors), place);
    else if (place.isAhead) out.u8(KIND.none);
    else {
      out.u8((place.shown ? KIND.shown : KIND.short) + (place.hash.length === DIGEST_BYTES ? WITH_DIGEST : 0));
      if (place.shown) out.bytes(place.shown);
      out.uint(place.dots).raw(place.hash);
      out.u8(teller >> 8).u8(teller & 0xff);
    }
  return out.finish();
}

/** Returns the position in each shard. Null if the token belongs to another home, or has no position for some shard. */
export function readPlaces(input: Reader, first: number): ResumePoint[] | null {
  if (input.uint() !== first) return null;
  const shards = input.count(1);
  const common = readCommonFields(input);
  const all: ResumePoint[] = [];
  while (all.length < shards) {
    const kind = input.u8();
    if (kind === KIND.none) return null;
    if (kind === KIND.full) all.push({ start: { vectors: input.bytes(), ...readCommonFields(input) } });
    else {
      const shown = kind % WITH_DIGEST === KIND.shown && { shown: input.bytes() };
      const start = {
        ...common,
        ...shown,
        dots: input.uint(),
        hash: input.raw(kind < WITH_DIGEST ? HASH_BYTES : DIGEST_BYTES),
      };
      all.push({ start, teller: (input.u8() << 8) | input.u8() });
    }
  }
  return all;
}

type CommonFields = Pick<ShardPosition, keyof typeof commonShape>;

/** Short positions share their times and policies. With a wider time span, or unknown policies, more records are sent again. */
function mergeCommonFields(places: readonly CommonFields[]): CommonFields {
  const policies = places[0]?.policies ?? null;
  return {
    endsMs: Math.min(...places.map(({ endsMs }) => endsMs)),
    latestMs: Math.max(...places.map(({ endsMs, latestMs }) => Math.max(endsMs, latestMs))),
    policies: places.every((place) => place.policies === policies) ? policies : null,
  };
}

function writeCommonFields(out: Writer, { endsMs, latestMs, policies }: CommonFields): void {
  out.uint(endsMs).uint(latestMs);
  out.uint(policies === null ? 0 : 1 + policies);
}

function readCommonFields(input: Reader): CommonFields {
  const [endsMs, latestMs, policies] = [input.uint(), input.uint(), input.uint()];
  return { endsMs, latestMs, policies: policies === 0 ? null : policies - 1 };
}
