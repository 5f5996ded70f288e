import type { Row } from "../../../crdt/index.ts";
import { InputError, InternalError, present } from "../../kernel/assert.ts";
import { fromUtf8 } from "../../kernel/bytes.ts";
import { NOT_UTF8 } from "../../kernel/text-encoding.ts";
import { RefusedItem, type ReplicaApi, uniqueKeyRefusal, type WriteResult } from "../../replica/api.ts";
import type { ClientWrite } from "../../replica/types/records.ts";
import { Unavailable } from "../../replica/types/unavailable.ts";
import { sleep } from "../../runtime/async/sleep.ts";
import type { Principal } from "../../security/auth/principal.ts";
import { writeLevel } from "../consistency/levels.ts";
import type { Context } from "../context.ts";
import type { LocalShard } from "../local-shard.ts";
import { writeAllForClient } from "../records/client-writes.ts";
import { NoMemory, type RequestBudget } from "../request-budget.ts";
import { mustEditDocument } from "../rules/documents.ts";
import { judgeOf } from "../rules/judge.ts";
import { validatorOf } from "../schemas/validator.ts";
import { isObject, type JsonObject, member, parseToStore } from "../values/json.ts";
import { weighJson } from "../values/json-scanner.ts";
import { weighLine } from "../values/op-weights.ts";
import { type ImportedRecord, lifeIn } from "../values/record-line.ts";
import { documentFrom, importDocument, isDocumentLine } from "./document-lines.ts";
import { awaitLevels, isUnmet, stopFor, type WrittenLine } from "./import-levels.ts";
import { recordAt } from "./import-phases.ts";
import { writeRecords, writesOf } from "./import-record.ts";
import { Tally } from "./import-tally.ts";

// Pipelined batches: writes the lines of an import to one shard, so that many share a commit and memory stays bounded.

/** Thrown to abort a dry run's batch. It carries the row that the batch would have left. */
class DryRunAbort extends InputError {
  readonly row: Row;
  constructor(row: Row) {
    super("bad-record", "this is a dry run");
    this.row = row;
  }
}

/** Writes per batch. In a larger batch more writes share a commit; in a smaller one each write waits less. The memory of an import is
 *  bounded by the byte limit of a batch, the number of batches in flight, and one line. */
const BATCH_WRITES = 256;
const BATCH_BYTES = 2 ** 20;
const BATCH_WEIGHT = 16 * 2 ** 20;
/** One batch is filled while another commits. More batches gain nothing (measured), and the garbage collector copies all that
 *  wait. */
const BATCHES_IN_FLIGHT = 2;
/** Documents that are written at once. Each is held in memory as a whole, and is a write of its own. */
const DOCUMENTS_IN_FLIGHT = 4;
/** If the node can't write now, a batch is retried after 0.1 s, 0.2 s … 6.4 s, 12.7 s in all. */
const RETRIES = 7;
const RETRY_MS = 100;
/** More than the writes of any record: its values and elements have limits. */
const WRITES_OF_LINE = 2 ** 16;

export interface Line {
  /** The line's number, from 1; blank lines count too. */
  readonly number: number;
  /** The line's bytes. Null for a line over the limit, whose bytes were dropped as they arrived. The bytes belong to the received
   *  chunk, so they are valid only until the next lines are read. */
  readonly bytes: Uint8Array | null;
}

export function mustHaveRoom({ replica }: LocalShard): void {
  if (replica.status().disk.level !== "ample")
    throw new Unavailable("disk-low", "this node is low on disk space and accepts no imports: use another node");
}

/** Consumes the lines of one import. */
export interface Importer {
  readonly tally: Tally;
  /** The error that stopped the import; null while it is running. */
  readonly failure: Error | null;
  /** @param line has its number in the client's file */
  take(line: Line): Promise<void>;
  finish(): Promise<void>;
  /** Drops the lines that were taken, but not sent. To be called however the import ends. */
  close(): void;
  /** The error to return for an import that stopped. */
  stopped(): Promise<Error>;
}

/** Waits before a line is tried again for which the node had no memory. Returns false if the import has waited long enough. */
export async function waitForMemory({ env }: LocalShard, importer: Importer, attempt: number): Promise<boolean> {
  // The import's own lines may be what fills the memory.
  await importer.finish();
  if (attempt > RETRIES) return false;
  if (attempt > 0) await sleep(env.timers, RETRY_MS * 2 ** (attempt - 1));
  return true;
}

/** Throws InputError if the line is not JSON, is too heavy, or names a key to which the caller may not write. Throws NoMemory. */
export function parseLine(
  { config }: LocalShard,
  caller: Principal,
  bytes: Line["bytes"],
  budget: RequestBudget,
): unknown {
  const limit = config.limits.lineBytes;
  if (bytes === null)
    throw new InputError("line-too-large", `the line is longer than ${limit} bytes (limits.line_bytes)`);
  budget.charge(weighJson(bytes));
  const line = parseToStore(textOfLine(bytes));
  const [bucket, key] = isObject(line) ? [member(line, "bucket"), member(line, "key")] : [];
  if (typeof bucket !== "string") return line;
  if (typeof key === "string") caller.mustRecord("write", bucket, key);
  else caller.mustAnyRecord("write", bucket);
  return line;
}

interface PendingLine {
  readonly line: number;
  readonly record: ImportedRecord;
  /** Released when the record has been written or refused. */
  readonly budget: RequestBudget;
}

/** Writes lines to one replica. */
export class ShardImport implements Importer {
  readonly #local: LocalShard;
  readonly #context: Context;
  readonly #caller: Principal;
  readonly #isDryRun: boolean;
  readonly #by: Pick<ClientWrite, "author" | "reason" | "requestId">;
  readonly #inFlight = new Set<Promise<void>>();
  /** The keys of each batch that is being written. */
  readonly #writing = new Map<Promise<void>, ReadonlySet<string>>();
  #batch: PendingLine[] = [];
  #batchBytes = 0;
  #batchWeight = 0;
  /** The writes in this batch: each concurrent value is a write of its own. */
  #batchWrites = 0;
  readonly tally: Tally = new Tally();
  failure: Unavailable | Error | null = null;

  readonly #moved: number[] | undefined;

  /** @param moved collects the numbers of lines whose bucket has moved to another replica; without it, such a line stops the import */
  constructor(local: LocalShard, context: Context, isDryRun: boolean, moved?: number[]) {
    const { caller, requestId, reason } = context;
    this.#local = local;
    this.#context = context;
    this.#caller = caller;
    this.#isDryRun = isDryRun;
    this.#moved = moved;
    this.#by = { author: caller.name, requestId, ...(reason !== undefined && { reason }) };
  }

  async take({ number, bytes }: Line, attempt = 0): Promise<void> {
    const budget = this.#local.requestMemory.forLine();
    try {
      const line = parseLine(this.#local, this.#caller, bytes, budget);
      if (isDocumentLine(line)) return await this.#takeDocument(number, line, budget);
      const jsonWeight = budget.weight;
      budget.charge(weighLine(line));
      const { policies, replica } = this.#local;
      const record = recordAt(line, policies, replica.ends.nowMs());
      if (this.#skipsExpired(record)) return budget.release();
      this.#mustOfferLevel(record.bucket);
      // Of the parsed line, the record keeps only some strings.
      budget.refund(Math.max(0, jsonWeight - 2 * (bytes?.length ?? 0)));
      this.#batch.push({ line: number, record, budget });
      this.#batchWeight += budget.weight;
      this.#batchBytes += bytes?.length ?? 0;
      this.#batchWrites += 1 + record.siblings.length;
    } catch (error) {
      budget.release();
      if (error instanceof InputError) this.tally.refuse(number, error);
      else if (!(error instanceof NoMemory)) throw error;
      else if (await waitForMemory(this.#local, this, attempt)) return this.take({ number, bytes }, attempt + 1);
      else this.failure ??= error;
    }
    if (this.#batchWrites >= BATCH_WRITES || this.#batchBytes >= BATCH_BYTES || this.#batchWeight >= BATCH_WEIGHT)
      await this.#send();
  }

  close(): void {
    for (const { budget } of this.#batch.splice(0)) budget.release();
  }

  /** Counts a line whose record has expired. */
  #skipsExpired({ life }: Pick<ImportedRecord, "life">): boolean {
    if (!life) return false;
    const hasExpired = "untilMs" in life && life.untilMs <= this.#local.replica.ends.nowMs();
    if (hasExpired) this.tally.empty += 1;
    return hasExpired;
  }

  /** Throws InputError if the cluster can never meet the bucket's default level. */
  #mustOfferLevel(bucket: string): void {
    writeLevel(this.#local, {}, bucket);
  }

  async #awaitLevels(lines: readonly WrittenLine[]): Promise<void> {
    const failure = await awaitLevels(this.#local, lines);
    this.failure ??= failure;
  }

  async #takeDocument(number: number, line: JsonObject, budget: RequestBudget): Promise<void> {
    const expiry = lifeIn(line);
    if (this.#skipsExpired(expiry)) return budget.release();
    const { at, engine } = documentFrom(this.#local, line);
    mustEditDocument(this.#caller, at, Boolean(expiry.life));
    this.#mustOfferLevel(at.bucket);
    if (this.#isDryRun) {
      validatorOf(this.#local.plane.state, at)?.({ type: "document", engine, cells: [] });
      this.tally.written += 1;
      return budget.release();
    }
    while (this.#inFlight.size >= DOCUMENTS_IN_FLIGHT) await Promise.race(this.#inFlight);
    const written: Promise<void> = importDocument(this.#local, line, { ...this.#by, ...expiry })
      .then((result) => {
        this.tally.written += 1;
        return this.#awaitLevels([{ bucket: at.bucket, result }]);
      })
      .catch((error: Error) => {
        if (error instanceof InputError) this.tally.refuse(number, error);
        else if (!this.#deferIfMoved(number, error)) this.failure = error;
      })
      .finally(() => {
        budget.release();
        this.#inFlight.delete(written);
      });
    this.#inFlight.add(written);
  }

  async finish(): Promise<void> {
    await this.#send();
    await Promise.all(this.#inFlight);
  }

  async #send(): Promise<void> {
    const batch = this.#batch;
    if (batch.length === 0) return;
    // A rate limit slows an import down instead of refusing it.
    const waitMs =
      this.#caller.meter?.countImport(
        { records: batch.length, bytes: this.#batchBytes },
        this.#local.env.clock.monotonicMs(),
      ) ?? 0;
    if (waitMs > 0) await sleep(this.#local.env.timers, waitMs);
    this.#batch = [];
    this.#batchBytes = 0;
    this.#batchWeight = 0;
    this.#batchWrites = 0;
    while (this.#inFlight.size >= BATCHES_IN_FLIGHT) await Promise.race(this.#inFlight);
    const keys = new Set(batch.map(({ record }) => `${record.bucket}/${record.key}`));
    // If an earlier batch is retried, its writes would come after later lines for the same keys, so wait for that batch.
    for (const [earlier, others] of this.#writing) if ([...keys].some((key) => others.has(key))) await earlier;
    const sent: Promise<void> = this.#write(batch).finally(() => {
      for (const { budget } of batch) budget.release();
      this.#inFlight.delete(sent);
      this.#writing.delete(sent);
    });
    this.#inFlight.add(sent);
    this.#writing.set(sent, keys);
  }

  /** Writes a batch. Never rejects: an error that stops the import is stored in `failure`. */
  async #write(batch: readonly PendingLine[]): Promise<void> {
    let left = batch;
    for (let attempt = 0; left.length > 0 && !this.failure; attempt++) {
      if (attempt > 0) await sleep(this.#local.env.timers, RETRY_MS * 2 ** (attempt - 1));
      left = await this.#tryWrite(left, attempt === RETRIES);
    }
  }

  /** Returns the records that the node can't write now. */
  async #tryWrite(batch: readonly PendingLine[], isLast: boolean): Promise<readonly PendingLine[]> {
    let results: Outcome[];
    try {
      const { replica, config } = this.#local;
      const writes = batch.map((pending) => {
        const judge = judgeOf(this.#local, this.#caller, pending.record, "import");
        return this.#withIdempotencyKeys(
          pending,
          writesOf(unlessUnique(replica, pending.record), config.limits, replica.actor(), this.#by, judge),
        );
      });
      const writeAll: ReplicaApi["writeAll"] = (requests, isAtomic) =>
        writeAllForClient(this.#local, this.#context, requests, isAtomic, "import");
      results = await (this.#isDryRun ? tryRecords : writeRecords)({ writeAll }, writes);
    } catch (error) {
      if (error instanceof Unavailable && !isLast) return batch;
      this.failure = error instanceof Error ? error : new Error(String(error));
      return [];
    }
    const waiting: PendingLine[] = [];
    const written: WrittenLine[] = [];
    for (const [i, pending] of batch.entries()) {
      const result = present(results[i], "each record has an outcome");
      if (this.#deferIfMoved(pending.line, result)) continue;
      if (result instanceof Unavailable && !isLast) waiting.push(pending);
      else this.#count(pending.line, result);
      if (isWritten(result)) written.push({ bucket: pending.record.bucket, result });
    }
    await this.#awaitLevels(written);
    return waiting;
  }

  #count(line: number, result: Outcome): void {
    if (isUnmet(result)) {
      this.tally.written += 1;
      this.failure = stopFor(result);
    } else if (result instanceof InputError) this.tally.refuse(line, result);
    else if (result instanceof Error) this.failure = result;
    // An empty set counts as an absent key, as everywhere.
    else if (result.row.cells.size === 0) this.tally.empty += 1;
    else this.tally.written += 1;
  }

  #deferIfMoved(line: number, result: unknown): boolean {
    if (!this.#moved || !(result instanceof Unavailable) || result.slug !== "moved") return false;
    this.#moved.push(line);
    return true;
  }

  #withIdempotencyKeys({ line }: PendingLine, writes: readonly ClientWrite[]): readonly ClientWrite[] {
    if (this.#context.idempotencyKey === undefined) return writes;
    return writes.map((write, i) => {
      const idempotencyKey = this.#local.idempotency.keyOf(
        this.#context,
        write.author,
        write,
        line * WRITES_OF_LINE + i,
      );
      return idempotencyKey ? { ...write, idempotencyKey } : write;
    });
  }

  async stopped(): Promise<Error> {
    if (this.failure instanceof Unavailable) return this.tally.stoppedBy(this.failure);
    return this.failure ?? new Error("an import stopped without a reason");
  }
}

function textOfLine(bytes: Uint8Array): string {
  try {
    return fromUtf8(bytes);
  } catch {
    throw new InputError("not-utf8", `the line ${NOT_UTF8}`);
  }
}

// The dry run of an import. Each record is sent as an atomic batch whose last item always fails. The replica thus runs all its checks on
// the record's writes, on a copy of the row, and commits nothing.

/** The record that writes leave, or why they are refused. */
type Outcome = { readonly row: Row } | Error;

/** False for a refusal, and in a dry run. */
function isWritten(outcome: Outcome): outcome is WriteResult {
  return "dots" in outcome;
}

/** Tries each record against the replica's current data. The records don't see each other. */
function tryRecords(
  replica: Pick<ReplicaApi, "writeAll">,
  records: readonly (readonly ClientWrite[])[],
): Promise<Outcome[]> {
  return Promise.all(records.map((writes) => tryRecord(replica, writes)));
}

function stopWith(row: Row): never {
  throw new DryRunAbort(row);
}

async function tryRecord(replica: Pick<ReplicaApi, "writeAll">, writes: readonly ClientWrite[]): Promise<Outcome> {
  const { bucket, key, author } = present(writes[0], "a record has a write");
  const last: ClientWrite = { bucket, key, author, ops: [], seen: "blind", guard: stopWith };
  const [result] = await replica.writeAll([...writes, last], true);
  if (!(result instanceof Error)) throw new InternalError("a batch was written although its last item refused");
  const refusal = result instanceof RefusedItem ? result.refusal : result;
  return refusal instanceof DryRunAbort ? { row: refusal.row } : refusal;
}

/** A line can't say whether it means the key's current record, or one that was deleted before that was created. */
function unlessUnique({ owners }: ReplicaApi, record: ImportedRecord): ImportedRecord {
  if (!owners.rules.isUnique(record)) return record;
  const guard: ImportedRecord["guard"] = (row) => {
    record.guard(row);
    throw uniqueKeyRefusal(
      "an import can't write a unique key: import the records before you declare their prefix unique",
    );
  };
  return { ...record, guard };
}
