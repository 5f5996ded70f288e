import {
  decodeEntry,
  decodeRow,
  EMPTY_ROW,
  type Entry,
  encodeEntry,
  encodeRow,
  type Row,
  rowBytesMax,
} from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";
import { isMarkKey } from "../../kernel/device-mark-keys.ts";
import type { MemoryAccount, MemoryClaim } from "../../runtime/env/memory-account.ts";
import { rowId } from "../rows/row-ids.ts";
import { Unavailable } from "../types/unavailable.ts";
import type { Accepted, BatchJob, Received } from "./jobs.ts";

// Jobs whose stored rows don't fit into memory together. A small job can name many large rows: a batch of 1 kB that
// adds an element to each of 16 large sets needs 330 MiB. Such a job is divided among several transactions.

type WriteJob = BatchJob & { kind: "write" };
export type EntriesJob = BatchJob & { kind: "entries" };

/** A smaller row stays decoded in its result. */
const PACKED_CELLS_MIN = 64;

/** Thrown before the rows are decoded. The transaction is unchanged. */
export class RowsTooHeavy extends Error {
  readonly weightMax: number;

  constructor(weightMax: number) {
    super("the rows of these jobs don't fit into the transaction");
    this.weightMax = weightMax;
  }
}

/** The same work in smaller steps, in the same order. Null if there are none. */
export function divide(jobs: readonly BatchJob[], account: MemoryAccount): BatchJob[] | null {
  const [job] = jobs;
  if (!job || jobs.length > 1) return jobs.map((each) => ({ ...each, heavy: "bounded" }));
  if (job.kind === "entries") return job.entries.length > 1 ? divideEntries(job) : null;
  return job.kind === "write" && job.requests.length > 1 && !job.isAtomic ? divideWrites(job, account) : null;
}

/** For an indivisible job that doesn't fit even by itself. A single record must stay writable, and a peer's entries
 *  must be applied, so only an atomic write to several records is refused. Returns the jobs that remain to be run.
 *  @param withUnblocked see `Planner.withUnblocked` */
export function refuseOrForce(
  job: BatchJob,
  { weightMax }: RowsTooHeavy,
  withUnblocked: (job: EntriesJob) => readonly Entry[],
): BatchJob[] {
  if (job.kind === "entries" && !job.isUnblocked) {
    const entries = withUnblocked(job);
    if (entries.length > 1) return divideEntries({ ...job, entries, isUnblocked: true });
  }
  if (job.kind === "entries" || countAtomicRecords(job) < 2) return [{ ...job, heavy: "unbounded" }];
  if (job.heavy !== "whole") return [{ ...job, heavy: "whole" }];
  // Offline clients halve their batches after this error type.
  const refusal = new InputError(
    "body-too-large",
    `the stored records of this atomic batch need more than ${Math.floor(weightMax / 2 ** 20)} MiB of memory together: split the batch, or give the nodes more memory`,
  );
  if (job.kind === "program") job.done(refusal);
  else job.done(job.requests.map(() => refusal));
  return [];
}

/** A device's mark doesn't count, because the device can't send an edit without it. */
function countAtomicRecords(job: Exclude<BatchJob, EntriesJob>): number {
  if (job.kind === "program") return job.program.keys.length;
  return job.isAtomic ? new Set(job.requests.filter(({ key }) => !isMarkKey(key)).map(rowId)).size : 0;
}

/** The members of an atomic group wait in their partitions' buffers for the last one, so they still appear together. */
function divideEntries(job: EntriesJob): EntriesJob[] {
  const { entries, done } = job;
  const gaps = new Map<string, Received["gaps"][number]>();
  let failure: Error | undefined;
  let left = entries.length;
  const partDone = (result: Received | Error): void => {
    if (result instanceof Error) failure ??= result;
    else for (const gap of result.gaps) gaps.set(`${gap.partition} ${gap.actor}`, gap);
    if (--left === 0) done(failure ?? { gaps: [...gaps.values()] });
  };
  return entries.map((entry) => ({ ...job, entries: [entry], heavy: "bounded", done: partDone }));
}

function divideWrites(job: WriteJob, account: MemoryAccount): WriteJob[] {
  const { requests, isBackground, done } = job;
  const results = new Array<Accepted | Error>(requests.length);
  const checks = { steps: 0 };
  const kept = new KeptRows(account);
  const keep = (result: Accepted): Accepted => (isBackground ? { ...result, row: EMPTY_ROW } : kept.add(result));
  let left = requests.length;
  return requests.map((request, at) => ({
    ...job,
    requests: [request],
    heavy: "bounded",
    checks,
    refusal: () => kept.refusal,
    done: (own) => {
      for (const result of own) results[at] = result instanceof Error ? result : keep(result);
      if (--left > 0) return;
      kept.release();
      done(results);
    },
  }));
}

/** The rows in the results of a divided job, which stay in memory until its last part has ended. */
class KeptRows {
  /** Set once the account has no room for more rows. */
  refusal: Error | undefined;
  readonly #claim: MemoryClaim;
  readonly #decode = lastDecoded();
  /** The records with a decoded row here. Their further rows share its values. */
  readonly #decoded = new Set<string>();

  constructor(account: MemoryAccount) {
    this.#claim = account.claim("requests");
  }

  /** Returns the result to keep, in which a row of many values is encoded. */
  add(result: Accepted): Accepted {
    const { row, entry, ...rest } = result;
    const removesMany = entry !== null && "adds" in entry && entry.removes.length >= PACKED_CELLS_MIN;
    if (row.cells.size < PACKED_CELLS_MIN && !removesMany) {
      const id = rowId(result.place);
      if (!this.#decoded.has(id)) this.#count(rowBytesMax(row), entry);
      this.#decoded.add(id);
      return result;
    }
    const [body, decode] = [encodeRow(row), this.#decode];
    this.#count(body.length, entry);
    return {
      ...rest,
      entry: removesMany ? withPackedRemoves(entry) : entry,
      isPacked: true,
      get row(): Row {
        return decode(body);
      },
    };
  }

  /** The request has already counted what it has written. */
  #count(rowBytes: number, entry: Accepted["entry"]): void {
    const writtenBytes = entry && "adds" in entry ? encodeEntry(entry).length : 0;
    const bytes = this.#claim.bytes + Math.max(0, rowBytes - writtenBytes);
    if (this.#claim.tryResize(bytes)) return;
    this.#claim.resize(bytes);
    this.refusal ??= new Unavailable(
      "overloaded",
      "this node has no memory for more of the records that this batch changes: send the remaining writes again",
    );
  }

  release(): void {
    this.#claim.release();
  }
}

function withPackedRemoves(entry: Entry): Entry {
  const body = encodeEntry(entry);
  const { removes: _, ...rest } = entry;
  return {
    ...rest,
    get removes(): Entry["removes"] {
      return decodeEntry(body).removes;
    },
  };
}

/** Decodes rows, and remembers only the last one. */
function lastDecoded(): (body: Uint8Array) => Row {
  let last: { readonly body: Uint8Array; readonly row: Row } | undefined;
  return (body) => {
    if (last?.body !== body) last = { body, row: decodeRow(body) };
    return last.row;
  };
}
