import type { Dot, Row } from "../../../crdt/index.ts";
import {
  digestOfDots,
  hashKey,
  idOfDot,
  lastDots,
  type Names,
  NO_NAMES,
  readDots,
  VersionVector,
  writeDots,
  writeLiveDots,
} from "../../../crdt/index.ts";
import { InputError, present } from "../../kernel/assert.ts";
import { EMPTY_BYTES, fromBase64Url, Reader, utf8, Writer } from "../../kernel/bytes.ts";
import type { Sha256 } from "../../kernel/hashing.ts";
import { equalMacs, MAC_BYTES, Mac } from "../../kernel/mac.ts";
import { type Abridged, type PartitionSeen, RetiredActors, type RunsBefore, type Unnamed } from "../../replica/api.ts";
import type { RowKey } from "../../storage/store.ts";
import { needsNames, readNames, writeCompactNames, writeNames } from "./context-names.ts";
import { type ContextSummaries, readContextSummary, writeContextSummary } from "./context-summary.ts";
import { rowFingerprint } from "./etag.ts";
import { withoutStamp } from "./follower-sessions.ts";
import {
  BAD_SESSION,
  canAbbreviate,
  type Entries,
  isSummaryOfAnyShard,
  readAbbreviated,
  readSeen,
  renumber,
  renumbered,
  SHARD_PARTITIONS,
  writeAbbreviated,
  writeOneSeen,
  writeSeen,
} from "./vector-codec.ts";

/** The longest context or session token, in characters of base64url. A higher limit would fit more conflicts and partitions, but
 *  proxies drop requests with large headers. */
export const MAX_TOKEN_CHARS = 700;

/** The context of a row with more cells has no names. They would seldom fit, and collecting them reads every cell. */
const NAMED_CELLS_MAX = 1_024;

/** An entry of a vector takes at least two bytes. */
export const MAX_TOKEN_ENTRIES: number = (MAX_TOKEN_CHARS * 3) / 8;

/** The longest feed token. It covers all partitions and has a header of its own. Many proxies reject longer headers. */
export const MAX_FEED_CHARS = 8_000;

/** The longest receipt, which is part of a URL's path. A batch that writes to all partitions takes a third of this. */
const MAX_RECEIPT_CHARS = 2_048;

/** Session tokens that one request may send: a client that sent this many requests in parallel can build on all of their responses.
 *  All of them fit `limits.header_bytes`. */
export const MAX_SESSIONS = 16;

const VERSION = 1;
/** The version of a feed token that covers ended runs: it begins with the point up to which the reader has seen all their writes.
 *  Only levels 3 and 4 have issued it. */
const VERSION_ENDED = 2;
/** The version of a session token that names runs by their random bytes. */
const VERSION_ABBREVIATED = 3;

/** What the writer had seen when it wrote with `Starling-Context` (ClientWrite.seen). */
export type CausalContext =
  | {
      readonly dots: readonly Dot[];
      readonly names?: Names;
      readonly ids?: readonly number[];
      readonly abridged?: Abridged;
      readonly unnamed?: Unnamed;
    }
  | { readonly vector: VersionVector; readonly abridged?: Abridged };

export interface TokensParts {
  readonly sha256: Sha256;
  readonly salt: Uint8Array;
  readonly clusterId: string;
  /** Runs that have ended. If absent, tokens name all runs. */
  readonly endedRuns?: RetiredActors;
  /** If absent, a record with values of many runs has no context. */
  readonly summaries?: ContextSummaries;
  /** The shard that creates and reads the tokens. If absent, the tokens are for the data that every node holds. */
  readonly shard?: { readonly number: number; readonly index: number };
}

/** Creates and parses the opaque tokens that clients send back: contexts, sessions, cursors, feed tokens and receipts. Each has a version,
 *  a body and a MAC. The MAC is needed because a forged context could suppress a future write. Every node can read the tokens of the
 *  others, as the MAC's key comes from the cluster's salt. */
export class Tokens {
  readonly #sha256: Sha256;
  readonly #salt: Uint8Array;
  readonly #mac: Mac;
  /** The prefixes of the messages from which MACs are computed, by purpose. */
  readonly #macPrefixes: Readonly<Record<Purpose, Uint8Array>>;
  readonly #endedRuns: RetiredActors;
  readonly #summaries: ContextSummaries | undefined;
  /** The number of this replica's first partition in sessions and receipts. */
  readonly #base: number;
  /** The prefix of each context of a home, because a context's dots mean nothing in another home. Only its ids do. */
  readonly #home: string;

  constructor(parts: TokensParts) {
    const { number = 0, index = 0 } = parts.shard ?? {};
    this.#base = number * SHARD_PARTITIONS;
    this.#home = number === 0 ? "" : `${number - index}${HOME_SEPARATOR}`;
    this.#endedRuns = parts.endedRuns ?? new RetiredActors();
    this.#summaries = parts.summaries;
    this.#sha256 = parts.sha256;
    this.#salt = parts.salt;
    this.#mac = new Mac(parts.sha256, parts.sha256(new Writer().raw(parts.salt).raw(utf8("tokens")).finish()));
    const macPrefix = (purpose: Purpose): Uint8Array => this.#mac.begin().text(purpose).text(parts.clusterId).finish();
    this.#macPrefixes = {
      context: macPrefix("context"),
      session: macPrefix("session"),
      cursor: macPrefix("cursor"),
      feed: macPrefix("feed"),
      receipt: macPrefix("receipt"),
    };
  }

  /** A token for what a reader of this row has seen: the row's dots. If there are too many, it holds the greatest
   *  sequence number of each actor instead: entries of one actor arrive in order, so a lower dot that isn't live was
   *  removed before the row was read. If there are too many actors, a vector summary stands for the earlier ones. Null
   *  if even that is too long. A write with a shortened context is exact or refused (replica/write/abridged-context.ts).
   *  @param fingerprint the row's fingerprint (etag.ts), if the row has a live value: it serves as the MAC, and the
   *  response needs it anyway
   *  @param read see `writeContextSummary` */
  context(key: RowKey, row: Row, fingerprint?: string, read?: PartitionSeen): string | null {
    return this.#withHomePrefix(this.#context(key, row, fingerprint) ?? this.#withSummary(key, row, read));
  }

  #withSummary(key: RowKey, row: Row, read: PartitionSeen | undefined): string | null {
    const summaries = this.#summaries;
    return read && summaries
      ? this.#listed(key, (out) => writeContextSummary(out, summaries, row, read), SUMMARY)
      : null;
  }

  #withHomePrefix(token: string | null): string | null {
    return token === null || this.#home === "" ? token : this.#home + token;
  }

  #context(key: RowKey, row: Row, fingerprint: string | undefined): string | null {
    const isPlain = !needsNames(row);
    const token =
      isPlain && fingerprint !== undefined ? fingerprintedToken(row, fingerprint) : this.#ofCells(key, row, isPlain);
    if (token !== null) return token;
    const vector = new VersionVector();
    for (const { actor, seq } of lastDots(row)) if (vector.seq(actor) < seq) vector.rise(actor, seq);
    const covered = this.#draft("context", contextScope(key));
    vector.write(covered.out.u8(VERSION).u8(VECTOR));
    return this.#signIfFits(covered);
  }

  #ofCells(key: RowKey, row: Row, isPlain: boolean): string | null {
    const token = isPlain || row.cells.size > NAMED_CELLS_MAX ? null : this.#named(key, row);
    return token ?? this.#listed(key, (out) => writeLiveDots(out, row), isPlain ? DOTS : DOTS_OF_HOME);
  }

  #named(key: RowKey, row: Row): string | null {
    const dots = [...row.cells.values()].map(({ dot }) => dot);
    const withNames =
      (write: typeof writeNames) =>
      (out: Writer): void => {
        writeDots(out, dots);
        write(out, row, dots);
      };
    const token = this.#listed(key, withNames(writeNames), NAMED);
    return token ?? this.#listed(key, withNames(writeCompactNames), COMPACT_NAMES);
  }

  /** A token for a client that knows only these cells of a row. Null if there are too many. */
  contextOfCells(key: RowKey, row: Row): string | null {
    return this.#withHomePrefix(this.#ofCells(key, row, !needsNames(row)));
  }

  /** A token for a client that knows only these dots of a row. Null if there are too many: a vector would cover dots that the
   *  client doesn't know. */
  contextOfDots(key: RowKey, dots: readonly Dot[]): string | null {
    return this.#withHomePrefix(this.#listed(key, (out) => writeDots(out, dots)));
  }

  #listed(key: RowKey, write: (out: Writer) => void, kind = DOTS): string | null {
    const listed = this.#draft("context", contextScope(key));
    write(listed.out.u8(VERSION).u8(kind));
    return this.#signIfFits(listed);
  }

  /** False for a context that was made while its bucket lived in another home. */
  isOfThisHome(context: string): boolean {
    return context.slice(0, context.indexOf(HOME_SEPARATOR) + 1) === this.#home;
  }

  /** Reads a context token. Throws InputError `bad-context` for anything that no node of this cluster made for this key. */
  openContext(key: RowKey, token: string): CausalContext {
    const isOfHome = this.isOfThisHome(token);
    const text = token.slice(token.indexOf(HOME_SEPARATOR) + 1);
    const fingerprintAt = text.indexOf(FINGERPRINT_SEPARATOR);
    if (fingerprintAt >= 0) {
      const dots = this.#openFingerprinted(key, text.slice(0, fingerprintAt), text.slice(fingerprintAt + 1));
      // Below feature level 5, records with counters got this form, too.
      const unnamed = { source: "context", dots } as const;
      return isOfHome ? { dots, ids: NO_IDS, unnamed } : { ...byIds(dots), unnamed };
    }
    const input = this.#open("context", contextScope(key), text, MAX_TOKEN_CHARS);
    const kind = input.u8();
    if (!isOfHome && kind !== DOTS && kind !== NAMED) throw new InputError("bad-context", OTHER_HOME);
    if (kind === VECTOR) return { vector: VersionVector.read(input), abridged: {} };
    if (kind === SUMMARY)
      return { vector: readContextSummary(input, present(this.#summaries, "a replica has summaries")), abridged: {} };
    const dots = readDots(input);
    const named = kind === NAMED || kind === COMPACT_NAMES ? readNames(input, dots) : undefined;
    const digest = kind === COMPACT_NAMES ? input.uint() : undefined;
    input.end();
    if (named && digest !== undefined)
      return { dots, ids: named.ids, abridged: { compact: { latest: named.counters, digest } } };
    if (kind === DOTS_OF_HOME) return { ...this.#byDots(dots), abridged: {} };
    return isOfHome ? this.#byDots(dots, named) : byIds(dots, named);
  }

  #byDots(dots: readonly Dot[], named?: ReturnType<typeof readNames>): CausalContext {
    if (named) return { dots, names: named.counters, ids: named.ids };
    return { dots, ids: NO_IDS };
  }

  /** The bytes are checked by their hash before they are read, because a few bytes can name a million dots. */
  #openFingerprinted({ bucket, key }: RowKey, text: string, fingerprint: string): Dot[] {
    const written = text.length > MAX_TOKEN_CHARS ? EMPTY_BYTES : tryBase64Url(text);
    const keyHash = hashKey(this.#sha256, this.#salt, bucket, key);
    const expected = rowFingerprint(digestOfDots(this.#sha256, this.#salt, keyHash, written));
    if (!equalMacs(utf8(fingerprint), utf8(expected))) throw new InputError("bad-context", BAD_TOKEN_MESSAGES.context);
    return readDots(new Reader(written));
  }

  readonly #lastSessions = new Map<number, { readonly vector: VersionVector; readonly token: string | null }>();

  /** The token of a session that begins with this read. Between two writes all readers of a partition get the same token. */
  firstSession(seen: PartitionSeen): string | null {
    const last = this.#lastSessions.get(seen.partition);
    if (last?.vector.equals(seen.vector)) return last.token;
    const token = this.session([seen]);
    this.#lastSessions.set(seen.partition, { vector: seen.vector.copy(), token });
    return token;
  }

  /** A token for what a session has seen. It leaves out ended runs, because nobody need wait for them. Null if it is too long. */
  session(seen: readonly PartitionSeen[]): string | null {
    if (this.#hasTooManyRuns(seen)) return null;
    const token = this.#draft("session", "");
    const out = token.out.u8(VERSION);
    const only = seen.length === 1 ? seen[0] : undefined;
    if (only && !isSummaryOfAnyShard(only))
      writeOneSeen(out, renumber(only.partition, this.#base), this.#unended(only));
    else
      writeSeen(
        out,
        renumbered(seen, this.#base),
        seen.map((partitionSeen) => this.#unended(partitionSeen)),
      );
    return this.#signIfFits(token, MAX_TOKEN_CHARS);
  }

  /** Like `session`, but a fifth of the size, for a session that has seen many writers. */
  abbreviatedSession(seen: readonly PartitionSeen[]): string | null {
    if (this.#hasTooManyRuns(seen)) return null;
    const vectors = seen.map((partitionSeen) => this.#unended(partitionSeen));
    if (!canAbbreviate(vectors)) return null;
    const token = this.#draft("session", "");
    writeAbbreviated(token.out.u8(VERSION_ABBREVIATED), renumbered(seen, this.#base), vectors);
    return this.#signIfFits(token, MAX_TOKEN_CHARS);
  }

  /** Spares writing a token that can't fit. */
  #hasTooManyRuns(seen: readonly PartitionSeen[]): boolean {
    let entries = 0;
    return seen.some(({ partition, vector }) => {
      entries += partition < SHARD_PARTITIONS ? this.#endedRuns.unendedAtLeast(vector) : vector.size;
      return entries > MAX_TOKEN_ENTRIES;
    });
  }

  /** A run that has ended here may still have entries in flight in another replica. */
  #unended({ partition, vector }: PartitionSeen): Entries {
    return partition < SHARD_PARTITIONS ? this.#endedRuns.unended(vector) : vector.entries();
  }

  /** A token for the changes that a reader has received. Null if it is too long. */
  feed(facts: readonly PartitionSeen[]): string | null {
    const token = this.#draft("feed", "");
    writeSeen(token.out.u8(VERSION), facts);
    return this.#signIfFits(token, MAX_FEED_CHARS);
  }

  /** Reads a feed token. Ended runs about which this node isn't sure count as unseen: the reader may get some changes twice. */
  openFeed(text: string): PartitionSeen[] {
    return this.readFeed(text).seen;
  }

  /** @returns `isSure` is false if ended runs were left out */
  readFeed(text: string): { readonly seen: PartitionSeen[]; readonly isSure: boolean } {
    const { version, input } = this.#verify("feed", "", text, MAX_FEED_CHARS);
    if (version !== VERSION && version !== VERSION_ENDED) throw new InputError("bad-feed", BAD_TOKEN_MESSAGES.feed);
    const fullySeen: RunsBefore[] = [];
    if (version === VERSION_ENDED)
      for (let left = input.count(3); left > 0; left--)
        fullySeen.push({ node: input.text(), beforeMs: input.uint(), edition: input.uint() });
    const ended = fullySeen.length === 0 ? [] : this.#endedRuns.whole(fullySeen);
    const seen = readSeen(input, ended);
    input.end();
    return { seen, isSure: ended !== null };
  }

  /** A token for a reader's positions in the shards of a home. Null if it is too long after `moreChars` characters are added. */
  homeFeed(places: Uint8Array, moreChars: number): string | null {
    const token = this.#draft("feed", "home");
    token.out.u8(VERSION).raw(places);
    return this.#signIfFits(token, MAX_FEED_CHARS - moreChars);
  }

  openHomeFeed(text: string): Reader {
    return this.#open("feed", "home", text, MAX_FEED_CHARS);
  }

  /** A token for writes made at `atMs`: it names what an owner must have. Null if it is too long. */
  receipt(wrote: readonly PartitionSeen[], atMs: number): string | null {
    if (wrote.some(({ vector }) => vector.size > MAX_RECEIPT_CHARS)) return null;
    const token = this.#draft("receipt", "");
    writeSeen(token.out.u8(VERSION), renumbered(wrote, this.#base));
    token.out.uint(Math.max(0, Math.floor(atMs)));
    return this.#signIfFits(token, MAX_RECEIPT_CHARS);
  }

  openReceipt(text: string): { readonly wrote: PartitionSeen[]; readonly atMs: number } {
    const input = this.#open("receipt", "", text, MAX_RECEIPT_CHARS);
    const wrote = renumbered(readSeen(input), this.#base);
    const atMs = input.uint();
    input.end();
    return { wrote, atMs };
  }

  /** Joins what all session tokens of a list have seen: a client that sent parallel requests has one token from each response. */
  openSessions(list: string): PartitionSeen[] {
    if (!list.includes(",")) return this.openSession(list);
    const tokens = new Set(list.split(",").map((token) => token.trim()));
    tokens.delete("");
    if (tokens.size === 0 || tokens.size > MAX_SESSIONS)
      throw new InputError(
        "bad-session",
        `Starling-Session must be a list of 1 to ${MAX_SESSIONS} tokens, not ${tokens.size}`,
      );
    return joinSeen([...tokens].flatMap((token) => this.openSession(token)));
  }

  openSession(text: string): PartitionSeen[] {
    const { version, input } = this.#verify("session", "", withoutStamp(text), MAX_TOKEN_CHARS);
    if (version !== VERSION && version !== VERSION_ABBREVIATED)
      throw new InputError("bad-session", BAD_TOKEN_MESSAGES.session);
    const seen = version === VERSION ? readSeen(input) : readAbbreviated(input);
    input.end();
    return renumbered(seen, this.#base);
  }

  /** A token for the position where a listing continues. `scope` says what is listed: the cursor of another listing is refused. */
  cursor(scope: string, after: readonly string[]): string {
    const token = this.#draft("cursor", scope);
    token.out.u8(VERSION).uint(after.length);
    for (const part of after) token.out.text(part);
    return this.#sign(token);
  }

  openCursor(scope: string, text: string): string[] {
    const input = this.#open("cursor", scope, text, MAX_CURSOR_CHARS);
    const parts = Array.from({ length: input.count(1) }, () => input.text());
    input.end();
    return parts;
  }

  /** Begins a token with the data that its MAC covers in addition; the token's own bytes follow. */
  #draft(purpose: Purpose, scope: string): Draft {
    const out = new Writer().raw(this.#macPrefixes[purpose]).text(scope);
    return { out, start: out.length };
  }

  #signIfFits(token: Draft, maxChars = MAX_TOKEN_CHARS): string | null {
    const bytes = token.out.length - token.start + MAC_BYTES;
    return Math.ceil((bytes * 4) / 3) > maxChars ? null : this.#sign(token);
  }

  #sign({ out, start }: Draft): string {
    return this.#mac.end(out).finishInto((bytes) => base64Url(bytes, start));
  }

  #open(purpose: Purpose, scope: string, text: string, maxChars: number): Reader {
    const { version, input } = this.#verify(purpose, scope, text, maxChars);
    if (version !== VERSION) throw new InputError(`bad-${purpose}`, BAD_TOKEN_MESSAGES[purpose]);
    return input;
  }

  #verify(purpose: Purpose, scope: string, text: string, maxChars: number): { version: number; input: Reader } {
    const bytes = text.length > maxChars ? new Uint8Array(0) : tryBase64Url(text);
    const signedBytes = bytes.length - MAC_BYTES;
    const isAuthentic =
      signedBytes > 0 && this.#mac.verify(this.#draft(purpose, scope).out.raw(bytes, signedBytes), bytes, signedBytes);
    if (!isAuthentic) throw new InputError(`bad-${purpose}`, BAD_TOKEN_MESSAGES[purpose]);
    const input = new Reader(bytes, signedBytes);
    return { version: input.u8(), input };
  }
}

/** Separates a context's dots (written as the row's digest covers them) from the row's fingerprint. Base64url doesn't
 *  use this character. */
const FINGERPRINT_SEPARATOR = ".";

/** Separates the number of a context's home from the rest. Base64url doesn't use this character. */
const HOME_SEPARATOR = "~";
const OTHER_HOME =
  "Starling-Context is from another home than this bucket's current one: read the record again, and send the new context";

function fingerprintedToken(row: Row, fingerprint: string): string | null {
  const out = new Writer();
  writeLiveDots(out, row);
  const token = `${out.finishInto((bytes) => base64Url(bytes, 0))}${FINGERPRINT_SEPARATOR}${fingerprint}`;
  return token.length > MAX_TOKEN_CHARS ? null : token;
}

/** A token that is being written, after the other data that its MAC covers. Both share one buffer for speed: each response to a
 *  write carries two tokens. */
interface Draft {
  readonly out: Writer;
  /** Where the token's own bytes begin. */
  readonly start: number;
}

const DOTS = 1;
const VECTOR = 2;
/** Dots, and the names that don't follow from them (context-names.ts). */
const NAMED = 3;
/** Only the dots of a row whose names don't fit. */
const DOTS_OF_HOME = 4;
/** context-summary.ts */
const SUMMARY = 5;
/** Like NAMED, with a digest in place of the sums of earlier runs. */
const COMPACT_NAMES = 6;

/** The context for the time after a move, which has given all values new dots. */
const NO_IDS: readonly number[] = [];

function byIds(dots: readonly Dot[], named?: ReturnType<typeof readNames>): CausalContext {
  const { counters = NO_NAMES, ids = [] } = named ?? {};
  const values = [...dots.map(idOfDot), ...ids].map((id) => [id, id] as const);
  return { dots: [], names: { ...counters, ids: [...counters.ids, ...values] } };
}

/** The longest cursor: it holds a bucket, and a key of up to 1,024 bytes. */
const MAX_CURSOR_CHARS = 2_048;

type Purpose = "context" | "session" | "cursor" | "feed" | "receipt";

const BAD_TOKEN_MESSAGES: Readonly<Record<Purpose, string>> = {
  context: "Starling-Context was not issued by this cluster for this key: send the context of your last read, or none",
  session: BAD_SESSION,
  feed: "since is not a change feed token of this cluster: leave it out to start over",
  receipt: "this receipt was not issued by this cluster: copy it unchanged from the response to the write",
  cursor: "this cursor does not belong to this listing: start again without one",
};

/** Joins what was seen, to one vector for each partition. */
export function joinSeen(seen: readonly PartitionSeen[]): PartitionSeen[] {
  const joined: PartitionSeen[] = [];
  for (const { partition, vector } of seen.toSorted((a, b) => a.partition - b.partition)) {
    const last = joined.at(-1);
    if (last?.partition === partition) last.vector.join(vector);
    else joined.push({ partition, vector: vector.copy() });
  }
  return joined;
}

function base64Url({ buffer, byteOffset, length }: Uint8Array, from: number): string {
  return Buffer.from(buffer, byteOffset + from, length - from).toString("base64url");
}

function contextScope({ bucket, key }: RowKey): string {
  return `${bucket}\0${key}`;
}

function tryBase64Url(text: string): Uint8Array {
  try {
    return fromBase64Url(text);
  } catch {
    return new Uint8Array(0); // refused like any other forgery
  }
}
