import { VersionVector } from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";
import { type Reader, utf8, Writer } from "../../kernel/bytes.ts";
import { fnv1a } from "../../kernel/hashing.ts";
import { parseActorId } from "../../kernel/ids.ts";
import type { FeedPosition, PartitionSeen, WriterSums } from "../../replica/api.ts";
import { type RuleRange, rangesFingerprint, under } from "../../security/auth/covered-keys.ts";
import type { Principal } from "../../security/auth/principal.ts";
import type { RowKey } from "../../storage/store.ts";
import type { Tokens } from "./tokens.ts";

// A token of `/v1/changes` records for each partition up to where its changes were sent. To resume, a stream needs a few more numbers,
// called facts here. The token stores them as if they belonged to partitions with numbers that no cluster has.
//
// A vector summary stands for the earlier runs (replica/types/vector-summary.ts). Clients may still have two forms that
// levels below 5 issued. One omits ended runs. The other is *short*: it has one sum for each writer, stored as further
// facts (replica/read/writer-sums.ts).

/** More partitions than a cluster can have. */
const AHEAD = 2 ** 15;
const FACTS = 2 ** 16;
/** The two words of a short token's hash. */
const HASH = FACTS + 6;
/** A writer's sum is stored at this partition number plus the writer's number. */
const SUMS = 2 ** 17;
/** The actor under which the facts are stored. It is never retired, because its start time is thousands of years in the future. */
const FACT_ACTOR = parseActorId("0@zzzzzzzzz.00000000");

export interface Scope {
  readonly bucket: string;
  readonly prefix: string;
  /** The keys under the prefix that the reader's rules cover. Absent: all of them. */
  readonly ranges?: readonly RuleRange[] | undefined;
  /** Set if the reader is a device, which also receives its marks: the prefix of their keys. */
  readonly marks?: string | undefined;
  /** The reader began with `since=now`, so it never received the records that haven't changed since. */
  readonly isPartial?: boolean | undefined;
}

/** The keys under a prefix that a caller may read. */
export function scopeFor(caller: Principal, bucket: string, prefix: string): Scope {
  const ranges = under(caller.keyRanges("read", bucket), prefix);
  return ranges ? { bucket, prefix, ranges } : { bucket, prefix };
}

/** The position from which a stream of changes can resume. */
export interface FeedCheckpoint {
  readonly reached: FeedPosition;
  /** A hash of the policies under which all records were sent; null if unknown. */
  readonly policies: number | null;
}

/** A hash of a bucket's policies. Different policies very likely have a different hash. */
export function policyHash(policyTag: string): number {
  return fnv1a(utf8(policyTag));
}

/** The token of a position whose vectors `VectorSummaries.shorten` has made. Returns null if it would be too long. */
export function feedToken(
  tokens: Pick<Tokens, "feeds">,
  scope: Scope,
  checkpoint: FeedCheckpoint,
  short: readonly PartitionSeen[],
): string | null {
  return tokens.feeds.issue([...short.filter(({ vector }) => vector.size > 0), ...besidesSeen(scope, checkpoint)]);
}

function besidesSeen(scope: Scope, { reached, policies }: FeedCheckpoint): PartitionSeen[] {
  const facts = [
    scopeHash(scope),
    reached.endsMs,
    policies === null ? 0 : 1 + policies,
    reached.latestMs,
    rangesFingerprint(scope.ranges),
    coverageCode(scope),
  ];
  return [
    ...reached.ahead.map(({ partition, vector }) => ({ partition: AHEAD + partition, vector })),
    ...facts.flatMap((fact, i) => factAt(FACTS + i, fact)),
  ];
}

function factAt(partition: number, fact: number): PartitionSeen[] {
  return fact > 0 ? [{ partition, vector: new VersionVector([[FACT_ACTOR, fact]]) }] : [];
}

function factIn(all: readonly PartitionSeen[], at: number): number {
  return all.find(({ partition }) => partition === at)?.vector.seq(FACT_ACTOR) ?? 0;
}

/** Undefined unless the token is short. */
function sumsIn(all: readonly PartitionSeen[]): WriterSums | undefined {
  if (factIn(all, HASH) === 0) return undefined;
  const sums = between(all, SUMS, Number.POSITIVE_INFINITY);
  const dots = new Map(sums.map(({ partition, vector }) => [partition, vector.seq(FACT_ACTOR)]));
  return { dots, hash: [factIn(all, HASH) - 1, factIn(all, HASH + 1) - 1] };
}

/** A short token has `sums`, from which a replica must reconstruct `seen`. */
interface MayBeShort {
  readonly sums?: WriterSums | undefined;
}

/** Throws InputError `bad-feed` if the text is not a token of this stream. */
export function openFeedToken(tokens: Pick<Tokens, "feeds">, scope: Scope, text: string): FeedCheckpoint & MayBeShort {
  const all = tokens.feeds.open(text);
  const [hash = 0, endsMs = 0, policies = 0, latestMs = 0] = [0, 1, 2, 3].map((i) => factIn(all, FACTS + i));
  // Tokens of earlier versions have no hash of their scope.
  if (hash > 0) checkScope(scope, hash);
  const times = { endsMs: Math.floor(endsMs), latestMs: Math.floor(latestMs) };
  const reached = { seen: between(all, 0, AHEAD), ahead: between(all, AHEAD, FACTS), ...times };
  return { reached, policies: policies > 0 ? policies - 1 : null, sums: sumsIn(all) };
}

function between(all: readonly PartitionSeen[], from: number, to: number): PartitionSeen[] {
  return all.flatMap(({ partition, vector }) =>
    partition >= from && partition < to ? [{ partition: partition - from, vector }] : [],
  );
}

/** True if the token was made under rules for the same keys as the scope. If not, the reader has records that it must drop, or is
 *  missing some. Throws InputError `bad-feed` if the text is not a token. */
export function hasSameRanges(tokens: Pick<Tokens, "feeds">, scope: Scope, text: string): boolean {
  const hash = isHomeToken(text)
    ? readHead(tokens.feeds.openForHome(text.slice(HOME_PREFIX.length))).ranges
    : factIn(tokens.feeds.open(text), FACTS + 4);
  return hash === rangesFingerprint(scope.ranges);
}

/** 0 for a reader that has not received all records. Otherwise it encodes the prefix's length, so that a writer can omit the prefix. */
function coverageCode({ prefix, isPartial }: Scope): number {
  return isPartial ? 0 : 1 + prefix.length;
}

/** What a token says about the records that its reader has received. */
export interface TokenCoverage {
  readonly scope: number;
  readonly ranges: number;
  /** The length of the prefix. -1 if the reader has not received all records, or if an earlier version made the token. */
  readonly prefixChars: number;
  readonly place:
    | (Pick<FeedPosition, "seen" | "ahead" | "endsMs"> & MayBeShort & { readonly isSure: boolean })
    | { readonly inShards: Reader };
}

/** Throws InputError `bad-feed` if the text is not a token. */
export function openCoverage(tokens: Pick<Tokens, "feeds">, text: string): TokenCoverage {
  if (isHomeToken(text)) {
    const inShards = tokens.feeds.openForHome(text.slice(HOME_PREFIX.length));
    const { told, ...hashes } = readHead(inShards);
    return { ...hashes, prefixChars: told - 1, place: { inShards } };
  }
  const { seen: all, isSure } = tokens.feeds.read(text);
  const fact = (i: number): number => factIn(all, FACTS + i);
  const vectors = { seen: between(all, 0, AHEAD), ahead: between(all, AHEAD, FACTS) };
  const place = { ...vectors, endsMs: fact(1), isSure, sums: sumsIn(all) };
  return { scope: fact(0), ranges: fact(4), prefixChars: fact(5) - 1, place };
}

/** True if the token's reader has received all records of a prefix that includes this key. */
export function isUnder({ scope, prefixChars }: TokenCoverage, { bucket, key }: RowKey): boolean {
  return prefixChars >= 0 && scope === scopeHash({ bucket, prefix: key.slice(0, prefixChars) });
}

// A token of a bucket in a home says where the reader is in each shard (shard-positions.ts).

/** Base64url doesn't use this character. */
const HOME_PREFIX = "~";
/** Added to the hash of the scope if a hash of ranges follows. */
const HAS_RANGES = 2 ** 33;

export function isHomeToken(text: string): boolean {
  return text.startsWith(HOME_PREFIX);
}

/** Returns null if the token would be too long. */
export function homeToken(tokens: Pick<Tokens, "feeds">, scope: Scope, places: Uint8Array): string | null {
  const head = new Writer().uint(scopeHash(scope) + (scope.ranges ? HAS_RANGES : 0));
  if (scope.ranges) head.uint(rangesFingerprint(scope.ranges));
  const token = tokens.feeds.issueForHome(head.uint(coverageCode(scope)).raw(places).finish(), HOME_PREFIX.length);
  return token === null ? null : HOME_PREFIX + token;
}

/** Returns a reader of the token's shard positions. Throws InputError `bad-feed` if the text is not a token of this stream. */
export function openHomeToken(tokens: Pick<Tokens, "feeds">, scope: Scope, text: string): Reader {
  const input = tokens.feeds.openForHome(text.slice(HOME_PREFIX.length));
  checkScope(scope, readHead(input).scope);
  return input;
}

function readHead(input: Reader): { readonly scope: number; readonly ranges: number; readonly told: number } {
  const first = input.uint();
  const ranges = first < HAS_RANGES ? 0 : input.uint();
  return { scope: first % HAS_RANGES, ranges, told: input.uint() };
}

function checkScope(scope: Scope, hash: number): void {
  if (hash !== scopeHash(scope))
    throw new InputError(
      "bad-feed",
      "since is the token of a stream with another bucket or prefix: request that stream, or leave out since to start over",
    );
}

function scopeHash({ bucket, prefix }: Scope): number {
  return 1 + fnv1a(utf8(`${bucket}\0${prefix}`));
}
