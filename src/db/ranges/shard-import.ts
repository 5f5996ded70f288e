import { type Api, jsonResponse } from "../../api/http/handler/api.ts";
import { checkEncoding, checkType } from "../../api/http/request/body.ts";
import { contextOf } from "../../api/http/request/context.ts";
import { type Line, linesOf } from "../../api/http/request/lines.ts";
import { reasonOf } from "../../api/http/request/reason.ts";
import { checkParameters, flagOf, type HttpRequest, integerOf, parseQuery } from "../../api/http/request/request.ts";
import { InputError } from "../../core/kernel/assert.ts";
import { fromUtf8 } from "../../core/kernel/bytes.ts";
import { NOT_UTF8 } from "../../core/kernel/text-encoding.ts";
import { Unavailable, type WriteRequest } from "../../replica/api.ts";
import type { Principal } from "../../security/auth/principal.ts";
import { mayEnd } from "../records/ttl.ts";
import { isObject, type JsonObject, member, parseToStore } from "../values/json.ts";
import { type ImportedRecord, lifeIn, recordFrom } from "../values/record-line.ts";
import { documentFrom, importDocument, isDocumentLine } from "./document-lines.ts";
import { withValuesMarked, writeRecords, writesOf } from "./import-record.ts";
import { Tally } from "./import-tally.ts";
import { type Outcome, tryRecords } from "./import-trial.ts";

export const NDJSON_TYPES = ["application/x-ndjson", "application/ndjson", "application/jsonl"];

/** Writes in a batch. More: more of them share a commit; fewer: each waits less. Batches have a limit in bytes too, which, with
 *  the batches in flight and one line, bounds the memory of an import. */
const BATCH_WRITES = 256;
const BATCH_BYTES = 2 ** 20;
/** One batch is filled while another commits. More batches gain nothing (measured), and the garbage collector copies all that
 *  wait. */
const BATCHES_IN_FLIGHT = 2;
/** Documents that are written at once. Each is held in memory as a whole, and is a write of its own. */
const DOCUMENTS_IN_FLIGHT = 4;
/** If the node can't write now, a batch is tried again after 0.1 s, 0.2 s … 6.4 s, 12.7 s in all. */
const RETRIES = 7;
const RETRY_MS = 100;
/** More than the writes of any record: its values and elements have limits. */
const WRITES_OF_LINE = 2 ** 16;

/** `POST /v1/import`: takes one record a line. Refused lines are counted and named; the others are written. With an
 *  `Idempotency-Key` each line counts once. If a file is sent in parts, `firstLine` says with which of its lines a part begins.
 *  With `?dryRun` the answer is the same, and nothing is written. */
export async function importRecords(api: Api, call: HttpRequest): Promise<Response> {
  const linesBefore = checkImport(api, call);
  mustHaveRoom(api);
  return importWith(api, call, new ImportRun(api, call), linesBefore);
}

/** Returns how many lines of the client's file come before this request. */
export function checkImport(api: Api, call: HttpRequest): number {
  const query = parseQuery(call.search);
  checkParameters(query, ["firstLine", "dryRun"]);
  const firstLine = integerOf(query, "firstLine", { min: 1, max: 2 ** 32, otherwise: 1 });
  // A key that can't be accepted refuses the whole import.
  api.idempotency.markOf(contextOf(call), call.caller.name, { bucket: "", key: "", ops: [] });
  checkType(call, NDJSON_TYPES);
  checkEncoding(call);
  return firstLine - 1;
}

export function isDryRun(call: HttpRequest): boolean {
  return flagOf(parseQuery(call.search), "dryRun");
}

export function mustHaveRoom({ replica }: Api): void {
  if (replica.status().disk.level !== "ample")
    throw new Unavailable("disk-low", "this node's disk has little room left and takes no imports: use another node");
}

/** Takes the lines of one import. */
export interface Importer {
  readonly tally: Tally;
  /** The error that stopped the import; null while it goes on. */
  readonly failure: Error | null;
  /** @param line has its number in the client's file */
  take(line: Line): Promise<void>;
  finish(): Promise<void>;
  /** The answer to an import that stopped. */
  stopped(): Promise<Error>;
}

export async function importWith(api: Api, call: HttpRequest, run: Importer, linesBefore: number): Promise<Response> {
  const body = call.source?.body;
  let isFirst = true;
  if (body)
    for await (const lines of linesOf(body, api.config.limits.lineBytes))
      for (const { number, bytes } of lines) {
        if (isFirst && bytes) checkIsRecord(bytes);
        isFirst = false;
        await run.take({ number: linesBefore + number, bytes });
        if (run.failure) throw await run.stopped();
      }
  await run.finish();
  if (run.failure) throw await run.stopped();
  return jsonResponse(api, call, { ...run.tally.summary(), ...(isDryRun(call) && { dryRun: true }) });
}

/** Throws InputError if the line is no JSON, or names a key to which the caller may not write. */
export function parseLine({ config }: Api, caller: Principal, bytes: Line["bytes"]): unknown {
  const limit = config.limits.lineBytes;
  if (bytes === null)
    throw new InputError("line-too-large", `the line is longer than ${limit} bytes (limits.line_bytes)`);
  const line = parseToStore(textOfLine(bytes));
  const [bucket, key] = isObject(line) ? [member(line, "bucket"), member(line, "key")] : [];
  if (typeof bucket !== "string") return line;
  if (typeof key === "string") caller.mustRecord("write", bucket, key);
  else caller.mustAnyRecord("write", bucket);
  return line;
}

interface Held {
  readonly line: number;
  readonly record: ImportedRecord;
}

/** Writes lines to one replica. */
export class ImportRun implements Importer {
  readonly #api: Api;
  readonly #call: HttpRequest;
  readonly #caller: Principal;
  readonly #isDryRun: boolean;
  readonly #by: Pick<WriteRequest, "author" | "reason" | "requestId">;
  readonly #inFlight = new Set<Promise<void>>();
  /** The keys of each batch that is being written. */
  readonly #writing = new Map<Promise<void>, ReadonlySet<string>>();
  #batch: Held[] = [];
  #batchBytes = 0;
  /** The writes in this batch: each concurrent value is a write of its own. */
  #batchWrites = 0;
  readonly tally: Tally = new Tally();
  failure: Unavailable | Error | null = null;

  readonly #moved: number[] | undefined;

  /** @param moved gets the numbers of the lines whose bucket has moved to another replica; without it, such a line stops the import */
  constructor(api: Api, call: HttpRequest, moved?: number[]) {
    const { caller, headers, id: requestId } = call;
    const reason = reasonOf(headers.get("starling-reason"));
    this.#api = api;
    this.#call = call;
    this.#caller = caller;
    this.#isDryRun = isDryRun(call);
    this.#moved = moved;
    this.#by = { author: caller.name, requestId, ...(reason !== undefined && { reason }) };
  }

  async take({ number, bytes }: Line): Promise<void> {
    try {
      const line = parseLine(this.#api, this.#caller, bytes);
      if (isDocumentLine(line)) return await this.#takeDocument(number, line);
      const record = recordFrom(withValuesMarked(line), this.#api.policies);
      if (this.#skipsExpired(record)) return;
      this.#batch.push({ line: number, record });
      this.#batchBytes += bytes?.length ?? 0;
      this.#batchWrites += 1 + record.siblings.length;
    } catch (error) {
      if (!(error instanceof InputError)) throw error;
      this.tally.refuse(number, error);
    }
    if (this.#batchWrites >= BATCH_WRITES || this.#batchBytes >= BATCH_BYTES) await this.#send();
  }

  /** Counts a line whose record has expired. Throws if the cluster can't store the line's expiry time. */
  #skipsExpired({ life }: Pick<ImportedRecord, "life">): boolean {
    if (!life) return false;
    mayEnd(this.#api);
    const hasExpired = "untilMs" in life && life.untilMs <= this.#api.replica.ends.nowMs();
    if (hasExpired) this.tally.empty += 1;
    return hasExpired;
  }

  async #takeDocument(number: number, line: JsonObject): Promise<void> {
    const expiry = lifeIn(line);
    if (this.#skipsExpired(expiry)) return;
    if (this.#isDryRun) {
      documentFrom(this.#api, line);
      this.tally.written += 1;
      return;
    }
    while (this.#inFlight.size >= DOCUMENTS_IN_FLIGHT) await Promise.race(this.#inFlight);
    const written: Promise<void> = importDocument(this.#api, line, { ...this.#by, ...expiry })
      .then(() => {
        this.tally.written += 1;
      })
      .catch((error: Error) => {
        if (error instanceof InputError) this.tally.refuse(number, error);
        else if (!this.#passesOn(number, error)) this.failure = error;
      })
      .finally(() => this.#inFlight.delete(written));
    this.#inFlight.add(written);
  }

  async finish(): Promise<void> {
    await this.#send();
    await Promise.all(this.#inFlight);
  }

  async #send(): Promise<void> {
    const batch = this.#batch;
    if (batch.length === 0) return;
    // An import is slowed down, not refused.
    const waitMs =
      this.#caller.meter?.brought(
        { records: batch.length, bytes: this.#batchBytes },
        this.#api.env.clock.monotonicMs(),
      ) ?? 0;
    if (waitMs > 0) await this.#pause(waitMs);
    this.#batch = [];
    this.#batchBytes = 0;
    this.#batchWrites = 0;
    while (this.#inFlight.size >= BATCHES_IN_FLIGHT) await Promise.race(this.#inFlight);
    const keys = new Set(batch.map(({ record }) => `${record.bucket}/${record.key}`));
    // If an earlier batch is tried again, its writes would come after later lines for the same keys. So wait for it.
    for (const [earlier, others] of this.#writing) if ([...keys].some((key) => others.has(key))) await earlier;
    const sent: Promise<void> = this.#write(batch).finally(() => {
      this.#inFlight.delete(sent);
      this.#writing.delete(sent);
    });
    this.#inFlight.add(sent);
    this.#writing.set(sent, keys);
  }

  /** Writes a batch. Never rejects: an error that stops the import is stored in `failure`. */
  async #write(batch: readonly Held[]): Promise<void> {
    let left = batch;
    for (let attempt = 0; left.length > 0 && !this.failure; attempt++) {
      if (attempt > 0) await this.#pause(RETRY_MS * 2 ** (attempt - 1));
      left = await this.#tryWrite(left, attempt === RETRIES);
    }
  }

  #pause(delayMs: number): Promise<void> {
    return new Promise((resume) => {
      this.#api.env.timers.after(delayMs, resume);
    });
  }

  /** Returns the records that the node can't write now. */
  async #tryWrite(batch: readonly Held[], isLast: boolean): Promise<readonly Held[]> {
    let results: Outcome[];
    try {
      const { replica, config } = this.#api;
      const writer = { actor: replica.actor(), featureLevel: replica.owners.featureLevel };
      const writes = batch.map((held) => this.#named(held, writesOf(held.record, config.limits, writer, this.#by)));
      results = await (this.#isDryRun ? tryRecords : writeRecords)(replica, writes);
    } catch (error) {
      if (error instanceof Unavailable && !isLast) return batch;
      this.failure = error instanceof Error ? error : new Error(String(error));
      return [];
    }
    const waiting: Held[] = [];
    for (const [i, held] of batch.entries()) {
      const result = results[i];
      if (this.#passesOn(held.line, result)) continue;
      if (result instanceof Unavailable && !isLast) waiting.push(held);
      else if (result instanceof InputError) this.tally.refuse(held.line, result);
      else if (result instanceof Error) this.failure = result;
      // An empty set counts as an absent key, as everywhere.
      else if (result?.row.cells.size === 0) this.tally.empty += 1;
      else this.tally.written += 1;
    }
    return waiting;
  }

  #passesOn(line: number, result: unknown): boolean {
    if (!this.#moved || !(result instanceof Unavailable) || result.slug !== "moved") return false;
    this.#moved.push(line);
    return true;
  }

  #named({ line }: Held, writes: readonly WriteRequest[]): readonly WriteRequest[] {
    if (this.#call.headers.get("idempotency-key") === null) return writes;
    return writes.map((write, i) => {
      const mark = this.#api.idempotency.markOf(contextOf(this.#call), write.author, write, line * WRITES_OF_LINE + i);
      return mark ? { ...write, mark } : write;
    });
  }

  async stopped(): Promise<Error> {
    if (this.failure instanceof Unavailable) return this.tally.stoppedBy(this.failure);
    return this.failure ?? new Error("an import stopped without a reason");
  }
}

const OPEN_BRACKET = 0x5b;
const OPEN_BRACE = 0x7b;

/** Refuses a file that is one JSON text over many lines: otherwise each of its lines would be refused. */
function checkIsRecord(firstLine: Uint8Array): void {
  if (firstLine[0] === OPEN_BRACKET)
    throw new InputError(
      "not-lines",
      "this is one JSON array, not a record a line: `starling import` takes it as it is",
    );
  if (firstLine[0] === OPEN_BRACE && firstLine.length === 1)
    throw new InputError("not-lines", "a record goes over several lines here: `starling import` takes it as it is");
}

function textOfLine(bytes: Uint8Array): string {
  try {
    return fromUtf8(bytes);
  } catch {
    throw new InputError("not-utf8", `the line ${NOT_UTF8}`);
  }
}
