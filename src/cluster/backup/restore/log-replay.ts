import { decodeEntry, includes, type VersionVector } from "../../../../crdt/index.ts";
import { present } from "../../../kernel/assert.ts";
import type { ActorId } from "../../../kernel/ids.ts";
import { readableOf } from "../../../replica/encryption/envelope.ts";
import type { LoggedEntry } from "../archive/contents.ts";

// Replays backed-up log entries, and buffers those whose dependencies come later.

/** A batch for the receiver ends at this many entries or bytes, whichever comes first. */
const ENTRIES_AT_ONCE = 500;
const BYTES_AT_ONCE = 4 * 2 ** 20;

/** Accepts log entries in the format that nodes send to each other. */
export interface Receiver {
  receive(entries: readonly LoggedEntry[]): Promise<{ readonly gaps: readonly unknown[] }>;
  /** What the receiver has applied, as one vector for each partition. The vectors may leave out all runs but these. */
  written(runs: ReadonlySet<ActorId>): readonly VersionVector[] | Promise<readonly VersionVector[]>;
}

/** Sends backed-up log entries to a receiver. An entry can depend on entries of a later file. Such an entry is buffered here, because
 *  nodes buffer only a few. Returns the entries that still wait at the end. */
export async function replay(
  receiver: Receiver,
  files: AsyncIterable<readonly LoggedEntry[]>,
): Promise<readonly LoggedEntry[]> {
  let waiting: readonly LoggedEntry[] = [];
  for await (const entries of files) waiting = await deliver(receiver, [...waiting, ...entries]);
  for (let previousCount = Number.POSITIVE_INFINITY; waiting.length > 0 && waiting.length < previousCount;) {
    previousCount = waiting.length;
    waiting = await deliver(receiver, waiting);
  }
  return waiting;
}

/** Returns the entries that can't be applied yet. */
async function deliver(receiver: Receiver, entries: readonly LoggedEntry[]): Promise<readonly LoggedEntry[]> {
  const sorted = inWrittenOrder(entries);
  let hasGaps = false;
  for (const batch of batchesOf(sorted)) {
    const { gaps } = await receiver.receive(batch);
    hasGaps ||= gaps.length > 0;
  }
  if (!hasGaps) return [];
  const vectors = await receiver.written(new Set(sorted.map(({ body }) => decodeEntry(readableOf(body)).actor)));
  return sorted.filter(({ partition, body }) => {
    const vector = present(vectors[partition], "an entry's partition is one of the layout");
    return !includes(vector, decodeEntry(readableOf(body)));
  });
}

/** Sorts by timestamp, because an entry usually depends only on earlier entries. But a move rewrites values with their old timestamps, so
 *  an entry is never sorted before those that its actor wrote earlier in the same partition. */
function inWrittenOrder(entries: readonly LoggedEntry[]): LoggedEntry[] {
  const placed = entries.map((entry) => {
    const { actor, first } = decodeEntry(readableOf(entry.body));
    return { entry, log: `${entry.partition} ${actor}`, first, atMs: entry.atMs };
  });
  const latestMs = new Map<string, number>();
  for (const item of placed.sort((a, b) => a.first - b.first)) {
    item.atMs = Math.max(item.atMs, latestMs.get(item.log) ?? 0);
    latestMs.set(item.log, item.atMs);
  }
  return placed.sort((a, b) => a.atMs - b.atMs).map(({ entry }) => entry);
}

function* batchesOf(entries: readonly LoggedEntry[]): Generator<readonly LoggedEntry[]> {
  let [batch, bytes]: [LoggedEntry[], number] = [[], 0];
  for (const entry of entries) {
    batch.push(entry);
    bytes += entry.body.length;
    if (batch.length < ENTRIES_AT_ONCE && bytes < BYTES_AT_ONCE) continue;
    yield batch;
    [batch, bytes] = [[], 0];
  }
  if (batch.length > 0) yield batch;
}
