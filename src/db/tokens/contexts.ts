import type { Dot, Row } from "../../../crdt/index.ts";
import {
  digestOfDots,
  hashKey,
  idOfDot,
  incarnationsOf,
  lastDots,
  type Names,
  NO_NAMES,
  readDots,
  VersionVector,
  writeDots,
  writeLiveDots,
} from "../../../crdt/index.ts";
import { InputError, present } from "../../kernel/assert.ts";
import { EMPTY_BYTES, Reader, utf8, Writer } from "../../kernel/bytes.ts";
import type { Sha256 } from "../../kernel/hashing.ts";
import { equalMacs } from "../../kernel/mac.ts";
import type { Abridged, PartitionSeen, Unnamed } from "../../replica/api.ts";
import type { RowKey } from "../../storage/store.ts";
import { needsNames, readNames, writeCompactNames, writeNames } from "./context-names.ts";
import { type ContextSummaries, readContextSummary, writeContextSummary } from "./context-summary.ts";
import { rowFingerprint } from "./etag.ts";
import { base64Url, MAX_TOKEN_CHARS, Signer, type SigningKey, tryBase64Url, VERSION } from "./signer.ts";

// Causal contexts (`Starling-Context`): the values of one record that a client has seen.

/** The context of a row with more cells has no names. They would seldom fit, and collecting them reads every cell. */
const NAMED_CELLS_MAX = 1_024;

const BAD_CONTEXT =
  "Starling-Context was not issued by this cluster for this key: send the context of your last read, or none";

/** Separates a context's dots (written as the row's digest covers them) from the row's fingerprint. Base64url doesn't
 *  use this character. */
const FINGERPRINT_SEPARATOR = ".";

/** Separates the number of a context's home from the rest. Base64url doesn't use this character. */
const HOME_SEPARATOR = "~";
const OTHER_HOME =
  "Starling-Context is from another home than this bucket's current one: read the record again, and send the new context";

/** Precedes the incarnation at the end of a unique key's context. It needs no MAC: a writer could also send no context. */
const INCARNATION_SEPARATOR = "!";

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
/** Like DOTS, for a reader that found no record. 0.2.0 reads it as DOTS. */
const NO_RECORD = 7;

const NO_IDS: readonly number[] = [];

/** What the writer had seen when it wrote with `Starling-Context` (ClientWrite.seen). */
export type CausalContext = { readonly incarnation?: number } & (
  | {
      readonly dots: readonly Dot[];
      readonly names?: Names;
      readonly ids?: readonly number[];
      readonly abridged?: Abridged;
      readonly unnamed?: Unnamed;
      readonly sawNoRecord?: true;
    }
  | { readonly vector: VersionVector; readonly abridged?: Abridged }
);

type ListedContext = Extract<CausalContext, { readonly dots: unknown }>;

export interface ContextParts {
  readonly sha256: Sha256;
  readonly salt: Uint8Array;
  /** If absent, a record with values of many runs has no context. */
  readonly summaries?: ContextSummaries;
  /** The shard that creates and reads the tokens. If absent, the tokens are for the data that every node holds. */
  readonly shard?: { readonly number: number; readonly index: number };
  readonly isUnique?: (key: RowKey) => boolean;
}

export class ContextTokens {
  readonly #signer: Signer;
  readonly #sha256: Sha256;
  readonly #salt: Uint8Array;
  readonly #summaries: ContextSummaries | undefined;
  /** The prefix of each context of a home, because a context's dots mean nothing in another home. Only its ids do. */
  readonly #home: string;
  readonly #isUnique: ContextParts["isUnique"];

  constructor(key: SigningKey, parts: ContextParts) {
    const { number = 0, index = 0 } = parts.shard ?? {};
    this.#signer = new Signer(key, "context", BAD_CONTEXT);
    this.#sha256 = parts.sha256;
    this.#salt = parts.salt;
    this.#summaries = parts.summaries;
    this.#isUnique = parts.isUnique;
    this.#home = number === 0 ? "" : `${number - index}${HOME_SEPARATOR}`;
  }

  /** A token for what a reader of this row has seen: the row's dots. If there are too many, it holds the greatest
   *  sequence number of each actor instead: entries of one actor arrive in order, so a lower dot that isn't live was
   *  removed before the row was read. If there are too many actors, a vector summary stands for the earlier ones. Null
   *  if even that is too long. A write with a shortened context is exact or refused (replica/write/abridged-context.ts).
   *  @param fingerprint the row's fingerprint (etag.ts), if the row has a live value: it serves as the MAC, and the
   *  response needs it anyway
   *  @param read see `writeContextSummary` */
  ofRow(key: RowKey, row: Row, fingerprint?: string, read?: PartitionSeen): string | null {
    const token = this.#withoutSummary(key, row, fingerprint) ?? this.#withSummary(key, row, read);
    return this.#withIncarnation(this.#withHomePrefix(token), key, row);
  }

  /** Later updates replace the dots, so only the incarnation tells this record from one that is created after its delete. */
  #withIncarnation(token: string | null, key: RowKey, row: Row): string | null {
    const incarnation = this.#isUnique?.(key) ? incarnationsOf(row)[0] : undefined;
    return token === null || incarnation === undefined
      ? token
      : token + INCARNATION_SEPARATOR + incarnation.toString(36);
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

  #withoutSummary(key: RowKey, row: Row, fingerprint: string | undefined): string | null {
    const isPlain = !needsNames(row);
    const token =
      isPlain && fingerprint !== undefined ? fingerprintedToken(row, fingerprint) : this.#listCells(key, row, isPlain);
    if (token !== null) return token;
    const vector = new VersionVector();
    for (const { actor, seq } of lastDots(row)) if (vector.seq(actor) < seq) vector.rise(actor, seq);
    const covered = this.#signer.draft(contextScope(key));
    vector.write(covered.out.u8(VERSION).u8(VECTOR));
    return this.#signer.signIfFits(covered);
  }

  #listCells(key: RowKey, row: Row, isPlain: boolean): string | null {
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
  ofCells(key: RowKey, row: Row): string | null {
    return this.#withIncarnation(this.#withHomePrefix(this.#listCells(key, row, !needsNames(row))), key, row);
  }

  /** A token for a client that knows only these dots of a row. Null if there are too many: a vector would cover dots that the
   *  client doesn't know. */
  ofDots(key: RowKey, dots: readonly Dot[]): string | null {
    return this.#withHomePrefix(this.#listed(key, (out) => writeDots(out, dots)));
  }

  /** A token for a client that found no record. `dots` are those of the write that removed it, if that is known. */
  ofAbsence(key: RowKey, dots: readonly Dot[]): string | null {
    return this.#withHomePrefix(this.#listed(key, (out) => writeDots(out, dots), NO_RECORD));
  }

  #listed(key: RowKey, write: (out: Writer) => void, kind = DOTS): string | null {
    const listed = this.#signer.draft(contextScope(key));
    write(listed.out.u8(VERSION).u8(kind));
    return this.#signer.signIfFits(listed);
  }

  /** False for a context that was made while its bucket lived in another home. */
  isOfThisHome(context: string): boolean {
    return context.slice(0, context.indexOf(HOME_SEPARATOR) + 1) === this.#home;
  }

  /** Reads a context token. Throws InputError `bad-context` for anything that no node of this cluster made for this key. */
  open(key: RowKey, token: string): CausalContext {
    const at = token.indexOf(INCARNATION_SEPARATOR);
    if (at < 0) return this.#open(key, token);
    const incarnation = token.slice(at + 1);
    if (!/^[0-9a-z]{1,11}$/.test(incarnation)) throw this.#signer.refusal();
    return { ...this.#open(key, token.slice(0, at)), incarnation: Number.parseInt(incarnation, 36) };
  }

  #open(key: RowKey, token: string): CausalContext {
    const isOfHome = this.isOfThisHome(token);
    const text = token.slice(token.indexOf(HOME_SEPARATOR) + 1);
    const fingerprintAt = text.indexOf(FINGERPRINT_SEPARATOR);
    if (fingerprintAt >= 0) {
      const dots = this.#openFingerprinted(key, text.slice(0, fingerprintAt), text.slice(fingerprintAt + 1));
      // Below feature level 5, records with counters got this form, too.
      const unnamed = { source: "context", dots } as const;
      return isOfHome ? { dots, ids: NO_IDS, unnamed } : { ...byIds(dots), unnamed };
    }
    const input = this.#signer.open(contextScope(key), text, MAX_TOKEN_CHARS);
    const kind = input.u8();
    if (!isOfHome && kind !== DOTS && kind !== NAMED && kind !== NO_RECORD)
      throw new InputError("bad-context", OTHER_HOME);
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
    const context = isOfHome ? this.#byDots(dots, named) : byIds(dots, named);
    return kind === NO_RECORD ? { ...context, sawNoRecord: true } : context;
  }

  #byDots(dots: readonly Dot[], named?: ReturnType<typeof readNames>): ListedContext {
    if (named) return { dots, names: named.counters, ids: named.ids };
    return { dots, ids: NO_IDS };
  }

  /** The bytes are checked by their hash before they are read, because a few bytes can name a million dots. */
  #openFingerprinted({ bucket, key }: RowKey, text: string, fingerprint: string): Dot[] {
    const written = text.length > MAX_TOKEN_CHARS ? EMPTY_BYTES : tryBase64Url(text);
    const keyHash = hashKey(this.#sha256, this.#salt, bucket, key);
    const expected = rowFingerprint(digestOfDots(this.#sha256, this.#salt, keyHash, written));
    if (!equalMacs(utf8(fingerprint), utf8(expected))) throw this.#signer.refusal();
    return readDots(new Reader(written));
  }
}

function fingerprintedToken(row: Row, fingerprint: string): string | null {
  const out = new Writer();
  writeLiveDots(out, row);
  const token = `${out.finishInto((bytes) => base64Url(bytes, 0))}${FINGERPRINT_SEPARATOR}${fingerprint}`;
  return token.length > MAX_TOKEN_CHARS ? null : token;
}

/** The context for the time after a move, which has given all values new dots. */
function byIds(dots: readonly Dot[], named?: ReturnType<typeof readNames>): ListedContext {
  const { counters = NO_NAMES, ids = [] } = named ?? {};
  const values = [...dots.map(idOfDot), ...ids].map((id) => [id, id] as const);
  return { dots: [], names: { ...counters, ids: [...counters.ids, ...values] } };
}

function contextScope({ bucket, key }: RowKey): string {
  return `${bucket}\0${key}`;
}
