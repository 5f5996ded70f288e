import { type BucketName, type Codec, decoded, encoded } from "./codec.ts";
import { fromBase64 } from "./headers.ts";
import { checkValue, refused, toJson } from "./json.ts";
import { type Digits, digitsIn, opsWithDigits, withDigits } from "./large-integers.ts";
import { merged } from "./merge.ts";
import { download, FILE_HOST, withUploads } from "./online-files.ts";
import type { Op } from "./op.ts";
import { checkObject } from "./options.ts";
import { pathOf } from "./record-path.ts";
import { type Files, recorded, takenBy } from "./recorder.ts";
import type { Place } from "./routes.ts";
import type { FirstToken, ReadOptions, Transport } from "./transport.ts";
import type { AttachedFile, DownloadOptions, EditOptions, FieldConflict, Snapshot, WriteOptions } from "./types.ts";
import { conditionOf, digitsOf, digitsOfRead, placeOfRead, WITHOUT_VALUE, type Write, write } from "./write.ts";

// A handle for one record. A read keeps its causal context, so that a write based on it replaces only the siblings that it saw.

const SIBLINGS_TYPE = "application/vnd.starling.siblings+json";

/** `{ $b64, contentType }` stands for bytes, as it does in an edit. */
function bodyOf(value: unknown, digits?: Digits): { readonly body: string | ArrayBuffer; readonly type: string } {
  const {
    $b64,
    contentType = "application/octet-stream",
    ...more
  } = (typeof value === "object" ? (value ?? {}) : {}) as { $b64?: unknown; contentType?: string };
  if (typeof $b64 !== "string" || Object.keys(more).length > 0)
    return { body: withDigits(toJson(value), digits), type: "application/json" };
  try {
    return { body: fromBase64($b64).buffer, type: contentType };
  } catch {
    throw refused("$b64 is no base64", "bad-base64");
  }
}

// The response to a read with `view=record`.
interface RecordView {
  readonly shown: unknown;
  /** The values of each place that is in conflict, or else the record's only value. The values of a field have a path. */
  readonly siblings: readonly { readonly path?: readonly string[]; readonly value: unknown }[];
  readonly conflict: string;
  readonly context: string;
}

/** What a write takes from the read that it is based on. */
interface BasedOn {
  readonly context?: string | undefined;
  readonly first?: FirstToken | undefined;
  readonly digits?: Digits;
}

/** The concurrent values of the record as a whole. A map whose fields are in conflict is still one value. */
function siblingsIn({ shown, siblings = [] }: Partial<RecordView>): unknown[] {
  const ofRecord = siblings.filter(({ path }) => !path).map(({ value }) => value);
  return ofRecord.length === 0 && siblings.length > 0 ? [shown] : ofRecord;
}

function fieldConflictsIn({ siblings = [] }: Partial<RecordView>): FieldConflict[] {
  const byField = new Map<string, FieldConflict>();
  for (const { path, value } of siblings) {
    const id = JSON.stringify(path);
    if (path) byField.set(id, { path, values: [...(byField.get(id)?.values ?? []), value] });
  }
  return [...byField.values()];
}

type Change = (value: never) => unknown;

export class Record {
  readonly #transport: Transport;
  readonly #path: string;
  readonly #place: Place;
  readonly #codec: Codec | undefined;

  constructor(transport: Transport, { bucket, codec }: BucketName, key: string) {
    this.#codec = codec;
    this.#transport = transport;
    this.#place = { bucket, key };
    this.#path = pathOf(bucket, key);
  }

  #decoded(value: unknown): unknown {
    return decoded(this.#codec, this.#place.key, value);
  }

  /** Returns the operations of an edit as they are stored, and its files. */
  #recorded(change: Change): readonly [readonly Op[], Files] {
    const [ops, files] = recorded(change, FILE_HOST);
    return [encoded(this.#codec, this.#place.key, ops), files];
  }

  #read(query: string, options?: ReadOptions, first?: FirstToken): Promise<Response> {
    return this.#transport.read(
      { method: "GET", path: `/v1/kv${this.#path}${query}`, place: this.#place, first },
      options,
    );
  }

  #write(request: Omit<Write, "path">, options?: WriteOptions, family = "kv"): Promise<Response> {
    return write(
      this.#transport,
      { items: [this.#place], ...request, path: `/v1/${family}${this.#path}`, place: this.#place },
      options,
    );
  }

  /** Replaces or deletes the whole record. */
  #replace(request: Omit<Write, "path">, options?: WriteOptions, family?: string): Promise<Response> {
    return this.#transport.inTurn(
      [this.#place],
      (first) => this.#write({ ...request, first }, options, family),
      request.first,
    );
  }

  async get(options?: ReadOptions): Promise<unknown> {
    const response = await this.#read("", options);
    if (response.status === 404) return undefined;
    const type = response.headers.get("content-type") ?? "";
    // Text or bytes that other programs wrote, and malformed JSON, are read through the record's view instead.
    const value: unknown = type.includes("json") ? await response.json().catch(() => undefined) : undefined;
    if (value === undefined) return (await this.read(options)).value;
    // If the bucket's policy returns all siblings, `get` returns the latest, and `read` has the others.
    return this.#decoded(type === SIBLINGS_TYPE ? (value as { latest: unknown }).latest : value);
  }

  read(options?: ReadOptions): Promise<Snapshot<unknown>> {
    return this.#snapshot(options);
  }

  /** @param first ties the read and its `set` to the same user */
  async #snapshot(options?: ReadOptions, first?: FirstToken): Promise<Snapshot<unknown>> {
    const response = await this.#read("view=record", options, first);
    const exists = response.status !== 404;
    const text = exists ? await response.text() : "{}";
    const [view, digits] = [JSON.parse(text) as Partial<RecordView>, digitsIn(text)];
    const context = view.context ?? response.headers.get("starling-context") ?? undefined;
    // A write without a context would replace values that this read hasn't seen. A condition refuses the write instead.
    const guarded = (more?: WriteOptions): WriteOptions | undefined =>
      context === undefined && response.headers.has("starling-context-omitted")
        ? { ...more, onlyIf: more?.onlyIf === "absent" ? "absent" : snapshot }
        : more;
    const snapshot: Snapshot<unknown> = {
      value: this.#decoded(view.shown),
      siblings: siblingsIn(view).map((value) => this.#decoded(value)),
      conflict: view.conflict ?? null,
      conflicts: fieldConflictsIn(view).map(({ path, values }) => ({
        path: this.#codec?.decodePath(this.#place.key, path) ?? path,
        values,
      })),
      // A compressing proxy makes the ETag weak, and a weak ETag never matches.
      tag: exists ? (response.headers.get("etag")?.replace(/^W\//, "") ?? null) : null,
      set: (value, more) => this.set(value, guarded(more), { context, first, digits }),
    };
    placeOfRead.set(snapshot.set, this.#place);
    digitsOfRead.set(snapshot.set, digits);
    return snapshot;
  }

  async set(value: unknown, options?: WriteOptions, read: BasedOn = {}): Promise<void> {
    const { context, first, digits = digitsOf(options?.onlyIf) } = read;
    checkValue(value);
    const [op] = encoded(this.#codec, this.#place.key, [{ op: "assign", value }]);
    const { body, type } = bodyOf(op?.value, digits);
    await this.#replace(
      { method: "PUT", body, first, headers: { "content-type": type, "starling-context": context } },
      options,
    );
  }

  async update(merge: (values: readonly unknown[]) => unknown, options?: WriteOptions): Promise<unknown> {
    if (typeof merge !== "function") throw refused("update takes a function; to change fields, call edit", "bad-edit");
    const before = await this.#snapshot({}, {});
    const value = merged(merge, before.siblings);
    await before.set(value, options);
    return value;
  }

  async delete(options?: WriteOptions): Promise<void> {
    await this.#replace({ method: "DELETE", needsSession: this.#transport.needs.note([this.#place]) }, options);
  }

  async edit(change: Change, given: EditOptions = {}): Promise<unknown> {
    const { returnsValue = true, ...options } = checkObject(given);
    const [ops, files] = this.#recorded(change);
    const headers = returnsValue ? {} : WITHOUT_VALUE;
    const items = [{ ...this.#place, ops, ttl: options.ttl, ...conditionOf(options.onlyIf, this.#place) }];
    const body = toJson({ ops: opsWithDigits(ops, digitsOf(options.onlyIf)) });
    const request = { method: "POST", body, headers, needsSession: this.#transport.needs.note(items) };
    const place = options.onlyIf === undefined ? this.#place : undefined;
    const response = await this.#transport.inTurn(items, (first) =>
      withUploads(this.#transport, items, files, { place, first }, () =>
        this.#write({ ...request, first, items }, options, "ops"),
      ),
    );
    if (!returnsValue || response.status === 204) return undefined;
    // If an edit has set bytes, the response is those bytes.
    return response.headers.get("content-type")?.includes("json")
      ? this.#decoded(await response.json())
      : ops.at(-1)?.value;
  }

  download(file: AttachedFile, options: DownloadOptions = {}): Promise<Response> {
    return download(this.#transport, this.#place, file, options);
  }

  async hold(from: Record, change: Change, options: WriteOptions): Promise<unknown> {
    const [ops] = from.#recorded(change);
    const { path, by } = takenBy(ops);
    const needsSession = this.#transport.needs.note([{ ...from.#place, ops }]);
    return this.#changeHold({ op: "take", counter: { ...from.#place, path }, by }, options, needsSession);
  }

  keep(options?: WriteOptions): Promise<unknown> {
    return this.#changeHold({ op: "keep" }, options, false);
  }

  giveBack(options?: WriteOptions): Promise<unknown> {
    return this.#changeHold({ op: "giveBack" }, options, true);
  }

  async #changeHold(body: object, options: WriteOptions | undefined, needsSession: boolean): Promise<unknown> {
    const response = await this.#replace({ method: "POST", body: toJson(body), needsSession }, options, "holds");
    return response.status === 204 ? undefined : response.json();
  }
}
