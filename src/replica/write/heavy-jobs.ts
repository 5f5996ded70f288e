import { decodeEntry, decodeRow, type Entry, encodeEntry, encodeRow, type Row } from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";
import { isMarkKey } from "../../kernel/device-mark-keys.ts";
import { rowId } from "../rows/row-ids.ts";
import type { Accepted, BatchJob, Received } from "./jobs.ts";

// Jobs whose stored rows don't fit into memory together. A small job can name many large rows: a batch of 1 kB that
// adds an element to each of 16 large sets needs 330 MiB. Such a job is divided among several transactions.

type WriteJob = BatchJob & { kind: "write" };
type EntriesJob = BatchJob & { kind: "entries" };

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
export function divide(jobs: readonly BatchJob[]): BatchJob[] | null {
  const [job] = jobs;
  if (!job || jobs.length > 1) return jobs.map((each) => ({ ...each, heavy: "bounded" }));
  if (job.kind === "entries") return job.entries.length > 1 ? divideEntries(job) : null;
  return job.kind === "write" && job.requests.length > 1 && !job.isAtomic ? divideWrites(job) : null;
}

/** For an indivisible job that doesn't fit even by itself. A single record must stay writable, and a peer's entries
 *  must be applied, so only an atomic write to several records is refused. Returns the jobs that remain to be run. */
export function refuseOrForce(job: BatchJob, { weightMax }: RowsTooHeavy): BatchJob[] {
  if (job.kind === "entries" || countAtomicRecords(job) < 2) return [{ ...job, heavy: "unbounded" }];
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
function divideEntries({ entries, done }: EntriesJob): EntriesJob[] {
  const gaps = new Map<string, Received["gaps"][number]>();
  let failure: Error | undefined;
  let left = entries.length;
  const partDone = (result: Received | Error): void => {
    if (result instanceof Error) failure ??= result;
    else for (const gap of result.gaps) gaps.set(`${gap.partition} ${gap.actor}`, gap);
    if (--left === 0) done(failure ?? { gaps: [...gaps.values()] });
  };
  return entries.map((entry) => ({ kind: "entries", entries: [entry], heavy: "bounded", done: partDone }));
}

function divideWrites({ requests, done }: WriteJob): WriteJob[] {
  const results = new Array<Accepted | Error>(requests.length);
  const checks = { steps: 0 };
  const decode = lastDecoded();
  let left = requests.length;
  return requests.map((request, at) => ({
    kind: "write",
    requests: [request],
    isAtomic: false,
    heavy: "bounded",
    checks,
    done: (own) => {
      for (const result of own) results[at] = result instanceof Error ? result : packed(result, decode);
      if (--left === 0) done(results);
    },
  }));
}

/** The results of a divided job would otherwise keep all its rows in memory. */
function packed(result: Accepted, decode: (body: Uint8Array) => Row): Accepted {
  const { row, entry, ...rest } = result;
  const removesMany = entry !== null && "adds" in entry && entry.removes.length >= PACKED_CELLS_MIN;
  if (row.cells.size < PACKED_CELLS_MIN && !removesMany) return result;
  const body = encodeRow(row);
  return {
    ...rest,
    entry: removesMany ? withPackedRemoves(entry) : entry,
    isPacked: true,
    get row(): Row {
      return decode(body);
    },
  };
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
