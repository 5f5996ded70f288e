import { decodeEntry, includes, type VersionVector } from "../../../../crdt/index.ts";
import { present } from "../../../core/kernel/assert.ts";
import { readableOf } from "../../../replica/encryption/envelope.ts";
import type { LoggedEntry } from "../archive/contents.ts";

// Replays backed-up log entries, and buffers those whose dependencies come later.

/** How many entries the receiver gets at a time, and the bytes after which it gets fewer. */
const ENTRIES_AT_ONCE = 500;
const BYTES_AT_ONCE = 4 * 2 ** 20;

/** Takes log entries as they travel between nodes. */
export interface Receiver {
  receive(entries: readonly LoggedEntry[]): Promise<{ readonly gaps: readonly unknown[] }>;
  /** What it has, as one vector for each partition. */
  written(): readonly VersionVector[] | Promise<readonly VersionVector[]>;
}

/** Gives a receiver the log entries of backups. An entry can depend on entries of a later file. It then waits here, because nodes hold
 *  only few of them. Returns the entries that still wait at the end. */
export async function replay(
  receiver: Receiver,
  files: AsyncIterable<readonly LoggedEntry[]>,
): Promise<readonly LoggedEntry[]> {
  let waiting: readonly LoggedEntry[] = [];
  for await (const entries of files) waiting = await give(receiver, [...waiting, ...entries]);
  for (let before = Number.POSITIVE_INFINITY; waiting.length > 0 && waiting.length < before; ) {
    before = waiting.length;
    waiting = await give(receiver, waiting);
  }
  return waiting;
}

/** Returns the entries that can't be applied yet. */
async function give(receiver: Receiver, entries: readonly LoggedEntry[]): Promise<readonly LoggedEntry[]> {
  const sorted = inWrittenOrder(entries);
  let areSomeLate = false;
  for (const portion of portionsOf(sorted)) {
    const { gaps } = await receiver.receive(portion);
    areSomeLate ||= gaps.length > 0;
  }
  if (!areSomeLate) return [];
  const vectors = await receiver.written();
  return sorted.filter(({ partition, body }) => {
    const vector = present(vectors[partition], "an entry's partition is one of the layout");
    return !includes(vector, decodeEntry(readableOf(body)));
  });
}

/** An entry mostly depends only on entries with earlier stamps. But a move writes values again with their old stamps, so an entry counts
 *  as no earlier than those that its actor wrote before it in the partition. */
function inWrittenOrder(entries: readonly LoggedEntry[]): LoggedEntry[] {
  const placed = entries.map((entry) => {
    const { actor, first } = decodeEntry(readableOf(entry.body));
    return { entry, log: `${entry.partition} ${actor}`, first, atMs: entry.atMs };
  });
  const latestMs = new Map<string, number>();
  for (const one of placed.sort((a, b) => a.first - b.first)) {
    one.atMs = Math.max(one.atMs, latestMs.get(one.log) ?? 0);
    latestMs.set(one.log, one.atMs);
  }
  return placed.sort((a, b) => a.atMs - b.atMs).map(({ entry }) => entry);
}

function* portionsOf(entries: readonly LoggedEntry[]): Generator<readonly LoggedEntry[]> {
  let [portion, bytes]: [LoggedEntry[], number] = [[], 0];
  for (const entry of entries) {
    portion.push(entry);
    bytes += entry.body.length;
    if (portion.length < ENTRIES_AT_ONCE && bytes < BYTES_AT_ONCE) continue;
    yield portion;
    [portion, bytes] = [[], 0];
  }
  if (portion.length > 0) yield portion;
}
