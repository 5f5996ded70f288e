import { InputError, present } from "../../kernel/assert.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import type { ClientWrite, WriteResult } from "../../replica/api.ts";
import type { Pins } from "../../replica/chunks/chunk-store.ts";
import { notMet } from "../consistency/durability.ts";
import { writeLevel } from "../consistency/levels.ts";
import type { Context } from "../context.ts";
import type { LocalShard } from "../local-shard.ts";
import { wroteOf } from "../shard/write-position.ts";
import { Attaching } from "./attach.ts";
import { mayNameFile, type Origin, refusingFileIds, setsFileField } from "./references.ts";
import { chunksOfFiles } from "./staging.ts";

// Writes clients' values to their replica, and first attaches the files that they name. A write without files passes
// straight through. Idempotency keys are computed earlier, from what the client sent, so they don't depend on an upload
// that is gone at the time of a retry.

const namesFile = ({ ops }: ClientWrite): boolean => ops.some(mayNameFile) || ops.some(setsFileField);

/** Like `replica.write`. */
export function writeWithFiles(local: LocalShard, context: Context, request: ClientWrite): Promise<WriteResult> {
  if (!namesFile(request)) return local.replica.write(request);
  return attachAndWrite(local, context, [request], false, "client").then(([result]) =>
    result instanceof Error ? Promise.reject(result) : present(result, "each has a result"),
  );
}

/** Like `replica.writeAll`. */
export function writeAllWithFiles(
  local: LocalShard,
  context: Context,
  requests: readonly ClientWrite[],
  isAtomic = false,
  origin: Origin = "client",
): Promise<(WriteResult | Error)[]> {
  if (!requests.some(namesFile)) return local.replica.writeAll(requests, isAtomic);
  return attachAndWrite(local, context, requests, isAtomic, origin);
}

/** For a write that is made inside the writer, which can't wait for the chunks of a file. */
export function withoutFiles(write: ClientWrite): ClientWrite {
  if (!namesFile(write)) return write;
  if (write.ops.some(mayNameFile))
    throw new InputError("bad-value", "this value names a file, and only the HTTP API can write such a value");
  return { ...write, judge: refusingFileIds(write.judge, write.ops.filter(setsFileField), "client") };
}

async function attachAndWrite(
  local: LocalShard,
  context: Context,
  requests: readonly ClientWrite[],
  isAtomic: boolean,
  origin: Origin,
): Promise<(WriteResult | Error)[]> {
  let pins: Pins | undefined;
  const pinsOf = (): Pins => {
    pins ??= chunksOfFiles(local).chunkStore.pins();
    return pins;
  };
  const attachings = requests.map((request) =>
    namesFile(request) ? new Attaching(local, context, request, pinsOf) : null,
  );
  let results: (WriteResult | Error)[];
  try {
    const resolved: ClientWrite[] = [];
    for (const [at, request] of requests.entries()) resolved.push((await attachings[at]?.resolved(origin)) ?? request);
    results = await local.replica.writeAll(resolved, isAtomic);
  } finally {
    pins?.release();
  }
  const finish = async (result: WriteResult | Error, at: number): Promise<WriteResult | Error> => {
    const attaching = attachings[at];
    if (!attaching || result instanceof Error) return result;
    await attaching.endUploads();
    if (!attaching.bringsChunks) return result;
    return (await awaitReplication(local, context, present(requests[at], "it has a result"), result)) ?? result;
  };
  const finished = await Promise.all(results.map(finish));
  const unmet = isAtomic && finished.find((result, at) => result !== results[at]);
  if (unmet) throw unmet;
  return finished;
}

/** A node counts for a level only when it has the file's chunks, too. Returns the 504 if too few have them in time. */
async function awaitReplication(
  local: LocalShard,
  context: Context,
  { bucket, key }: ClientWrite,
  result: WriteResult,
): Promise<ProblemError | null> {
  const awaited = writeLevel(local, context, bucket);
  const wrote = wroteOf(result);
  if (await chunksOfFiles(local).durability.reach({ bucket, key }, wrote, awaited, true)) return null;
  return new ProblemError(
    "level-not-met",
    `the write is on this node's disk, but too few owners for w=${awaited.name} had it with the bytes of its files within ${Math.round(awaited.timeoutMs)} ms. It was not undone, and continues to replicate; a retry with the same Idempotency-Key waits again without writing again`,
    { members: notMet(local, awaited, [wrote]).members },
  );
}
