import type { Digest, DocumentContent, Phase, Row, VersionVector } from "../../../crdt/index.ts";
import { hashKey, rowDigest } from "../../../crdt/index.ts";
import { type Conflict, conflictId, conflictsOf } from "../../core/conflicts/conflict.ts";
import { asReadPlainly, showsAllValues } from "../../core/conflicts/hidden-values.ts";
import type { Policies, Policy } from "../../core/conflicts/policy.ts";
import { project, type Shown, typeShown } from "../../core/conflicts/projection.ts";
import { shownExpiryOf } from "../../core/conflicts/shown-expiry.ts";
import { present } from "../../kernel/assert.ts";
import type { Sha256 } from "../../kernel/hashing.ts";
import type { MemorySizes } from "../../kernel/memory-sizes.ts";
import type { RowKey } from "../../storage/store.ts";
import { idIn } from "../tokens/conflict-ids.ts";
import { etag, recordTag, rowFingerprint, withRevision } from "../tokens/etag.ts";
import type { Tokens } from "../tokens/tokens.ts";
import { type Representation, representationOf } from "./representation.ts";
import { rfc3339 } from "./rfc3339.ts";
import { SetTexts } from "./set-json-cache.ts";
import { boundsText } from "./values.ts";

/** 64 bits suffice against accidental collisions, and a device stores them with each record. */
const REVISION_CHARS = 16;

interface RecordViewParts {
  readonly sha256: Sha256;
  readonly salt: Uint8Array;
  readonly tokens: Tokens;
  /** The replica that has the records. */
  readonly shard: Parameters<typeof idIn>[0];
  readonly sets: SetTexts;
}

export interface Found {
  readonly row: Row;
  /** If absent, it is computed when it is needed. */
  readonly keyHash?: Uint8Array | undefined;
  /** The row's digest, if it is known. */
  readonly digest: Digest | undefined;
  /** When the record expires, in wall ms. */
  readonly expiresMs?: number | undefined;
  /** Present if some values expire before the others. */
  readonly phases?: readonly Phase[] | undefined;
  /** With these two, a record with values of many runs has a context. The vector covers no write that the row is missing. */
  readonly partition?: number | undefined;
  readonly contextVector?: VersionVector | undefined;
}

/** The documents of a record that were read: their JSON, by engine. */
export type DocumentsJson = ReadonlyMap<DocumentContent["engine"], string>;

/** A row's current value, and the policy that chose it. The value is null until it is first needed. */
interface Projection {
  readonly shown: Shown | null;
  readonly policy: Policy;
}

/** What the API reports about an existing record: value, type, ETag, context and conflicts. All of it follows from the record's row and
 *  policy. Most of it is computed lazily, because a listing, for example, needs neither tag nor context. */
export class RecordView {
  readonly type: Shown["type"];
  readonly conflicts: readonly Conflict[];
  readonly policy: Policy;
  readonly #parts: RecordViewParts;
  readonly #key: RowKey;
  readonly #found: Found;
  #shown: Shown | null;
  #representation: Representation | undefined;
  #cachedHash: string | undefined;
  #revisedTag: string | undefined;
  #etag: string | undefined;
  #context: string | null | undefined;
  #conflict: string | null | undefined;

  /** When the record expires; undefined if it never does. */
  readonly expires: string | undefined;
  /** When the value that readers see expires. That is earlier than `expires` if concurrent values outlast it, or a part of it. */
  readonly valueExpires: string | undefined;
  /** The documents among the record's values, if they were read (db/documents/document-loader.ts). */
  readonly documents: DocumentsJson | undefined;

  constructor(parts: RecordViewParts, key: RowKey, found: Found, projection: Projection, documents?: DocumentsJson) {
    const { row, keyHash, digest, expiresMs, phases, partition, contextVector } = found;
    this.#found = { row, keyHash, digest, expiresMs, phases, partition, contextVector };
    this.documents = documents;
    this.policy = projection.policy;
    this.#shown = projection.shown && withJson(projection.shown, documents);
    this.type = typeShown(row) ?? this.shown.type;
    this.conflicts = conflictsOf(row, projection.policy);
    this.#parts = parts;
    this.#key = { bucket: key.bucket, key: key.key };
    this.expires = expiresMs === undefined ? undefined : rfc3339(expiresMs);
    const shownMs = shownExpiryOf(found, projection.policy);
    this.valueExpires = shownMs === undefined || shownMs === expiresMs ? this.expires : rfc3339(shownMs);
  }

  /** The row as readers see it. */
  get row(): Row {
    return this.#found.row;
  }

  get shown(): Shown {
    this.#shown ??= withJson(present(project(this.#found.row, this.policy), "the record is there"), this.documents);
    return this.#shown;
  }

  /** The current value in the form in which it is sent. */
  get representation(): Representation {
    this.#representation ??= this.#parts.sets.answer(this.#key, this.#found.row) ?? representationOf(this.shown);
    return this.#representation;
  }

  /** True if one of the values is a document that was not read. */
  get lacksDocument(): boolean {
    if (this.documents !== undefined) return false;
    return this.type === "document" || this.conflicts.some(({ types }) => types.includes("document"));
  }

  withDocuments(documents: DocumentsJson): RecordView {
    return new RecordView(this.#parts, this.#key, this.#found, this, documents);
  }

  get tag(): string {
    return recordTag(this.#rowHash, this.policy);
  }

  /** The tag from which each `ETag` is made. */
  get revisedTag(): string {
    const { sha256, salt } = this.#parts;
    this.#revisedTag ??= withRevision(this.tag, { sha256, salt, keyHash: this.#keyHash }, this.#found.row);
    return this.#revisedTag;
  }

  /** Names what clients wrote in the record. It stays the same under another policy, after a move and after a restore. */
  get revision(): string {
    return this.#revisionHash.slice(0, REVISION_CHARS);
  }

  /** Names this state of the record in the change feed. Unlike the tag, it stays the same after a move. */
  get changeId(): string {
    return recordTag(this.#revisionHash, this.policy);
  }

  get #revisionHash(): string {
    return /-([0-9a-f]{32})$/.exec(this.revisedTag)?.[1] ?? this.#rowHash;
  }

  /** The `ETag` header of the current value. */
  get etag(): string {
    this.#etag ??= etag(this.revisedTag, "value");
    return this.#etag;
  }

  get #rowHash(): string {
    this.#cachedHash ??= this.#makeHash();
    return this.#cachedHash;
  }

  #makeHash(): string {
    const { sha256, salt } = this.#parts;
    const { digest, row } = this.#found;
    return rowFingerprint(digest ?? rowDigest(sha256, salt, this.#keyHash, row));
  }

  get #keyHash(): Uint8Array {
    const { sha256, salt } = this.#parts;
    return this.#found.keyHash ?? hashKey(sha256, salt, this.#key.bucket, this.#key.key);
  }

  /** The `Starling-Context` of a response with the current value. It doesn't name the concurrent values that lose against
   *  that value. Null if it would be too large. */
  get context(): string | null {
    const read = asReadPlainly(this.row, this.policy, this.conflicts);
    return read === this.row ? this.contextOfAll : this.#parts.tokens.contexts.ofCells(this.#key, read);
  }

  /** The `Starling-Context` of a response with all concurrent values; null if it would be too large. */
  get contextOfAll(): string | null {
    if (this.#context !== undefined) return this.#context;
    const { row, partition, contextVector: vector } = this.#found;
    const read = vector && partition !== undefined ? { partition, vector } : undefined;
    this.#context = this.#parts.tokens.contexts.ofRow(this.#key, row, this.#rowHash, read);
    return this.#context;
  }

  /** True if the record is in conflict and its policy leaves the decision to people. */
  get needsPerson(): boolean {
    return showsAllValues(this.conflicts, this.policy);
  }

  /** The id of the record's conflict; null if it has none. */
  get conflict(): string | null {
    if (this.#conflict === undefined) this.#conflict = this.conflicts.length === 0 ? null : this.#makeConflictId();
    return this.#conflict;
  }

  #makeConflictId(): string {
    const { shard, sha256 } = this.#parts;
    return idIn(shard, conflictId(sha256, this.#keyHash, this.conflicts));
  }
}

export function withJson(shown: Shown, documents: DocumentsJson | undefined): Shown {
  const json = shown.type === "document" ? documents?.get(shown.engine) : undefined;
  return shown.type === "document" && json !== undefined ? { ...shown, json } : shown;
}

export type ViewOf = (key: RowKey, found: Found) => RecordView | null;

/** Creates the two functions that return a record's view, or null if the key is absent. `read` caches the view of a row while the
 *  replica has that row in memory, which saves two hashes for each read. `written` caches nothing: most rows are written again before
 *  they are read, so cached views would only burden the garbage collector. */
export function makeRecordViews(
  given: Omit<RecordViewParts, "sets">,
  policies: Policies,
  sizes?: MemorySizes,
): { readonly read: ViewOf; readonly written: ViewOf } {
  const parts = { ...given, sets: new SetTexts(undefined, sizes) };
  const cache = new WeakMap<Row, RecordView>();
  const written: ViewOf = (key, found) => {
    const policy = policies.of(key.bucket, key.key);
    if (found.row.cells.size === 0) return null;
    const shown = typeShown(found.row) === null ? project(found.row, policy) : null;
    return new RecordView(parts, key, found, { shown, policy });
  };
  const read: ViewOf = (key, found) => {
    const cached = cache.get(found.row);
    if (cached && cached.policy === policies.of(key.bucket, key.key)) return cached;
    const view = written(key, found);
    if (view) cache.set(found.row, view);
    return view;
  };
  return { read, written };
}

/** What every response about a record includes besides its value. */
export interface RecordSummary extends Pick<RecordView, "type" | "expires" | "conflict"> {
  /** Set for a bounded counter. */
  readonly bounds: string | null;
}

export function summaryOf(view: RecordView): RecordSummary {
  const { type, valueExpires: expires, conflict } = view;
  return { type, bounds: type === "counter" ? boundsText(view.shown) : null, expires, conflict };
}
