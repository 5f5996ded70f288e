import type { DotKey } from "../../../crdt/index.ts";
import { lastSeq, VersionVector } from "../../../crdt/index.ts";
import type { PartitionSeen } from "../../../src/replica/api.ts";
import { isPastRun } from "../past-runs.ts";
import type { Written } from "./disk-state.ts";
import type { History, KeyId, Violations } from "./history.ts";
import { keyId } from "./history.ts";
import type { Ledger } from "./ledger.ts";
import { liveCells, shownAmong } from "./naive.ts";
import { valuesShown } from "./reads.ts";

/** Read-your-writes and monotonic reads by the tokens themselves: what a token covers is shown, or was removed by a
 *  write that the answer's token covers, or need not; what a token knew as removed is not shown again.
 *  @param retiredAtMs from this time on, the replica's shard is retired, and tokens may leave it out */
export function checkSessions(
  history: History,
  ledger: Ledger,
  violations: Violations,
  retiredAtMs: number = Number.POSITIVE_INFINITY,
): void {
  for (const { client, level, session, reply } of history.reads) {
    if (level !== "session" || !session || !reply.dots) continue;
    const id = keyId(reply.key);
    const what = `${client} at ${reply.node}, ${reply.doneMs} ms, ${id}`;
    const known = coveredBy(session, id, ledger);
    const shown = reply.session ? coveredBy(reply.session, id, ledger) : everAt(reply.node, id, ledger);
    const elsewhere = (): Written[] =>
      (ledger.byKey.get(id) ?? []).filter((write) => ledger.isEverywhere(write, reply.doneMs));
    const isGone = (dot: DotKey): boolean =>
      isRemoved(dot, shown) || !shownAmong(liveCells([...known, ...shown, ...elsewhere()])).has(dot);
    for (const write of known) {
      const missing = [...write.cells.keys()].filter((dot) => !reply.dots?.has(dot) && !isGone(dot));
      if (missing.length > 0) violations.add("session", `${what}: ${write.name} was seen before and is missing`);
    }
    for (const dot of valuesShown(reply, ledger) ?? [])
      if (isRemoved(dot, known)) violations.add("session", `${what}: ${dot} was known as removed and is shown again`);
    if (reply.session && reply.doneMs < retiredAtMs && hasForgotten(reply.session, session, reply.doneMs, ledger))
      violations.add("session", `${what}: the token forgot what it covered`);
  }
}

/** What an answer covers whose token did not fit. */
function everAt(node: string, id: KeyId, ledger: Ledger): Written[] {
  return (ledger.byKey.get(id) ?? []).filter((write) => write.everAt.has(node));
}

function coveredBy(session: readonly PartitionSeen[], id: KeyId, ledger: Ledger): Written[] {
  const writes = ledger.byKey.get(id) ?? [];
  const vector = writes[0] && vectorOf(session, writes[0].partition);
  return vector ? writes.filter(({ entry }) => vector.seq(entry.actor) >= lastSeq(entry)) : [];
}

function vectorOf(session: readonly PartitionSeen[], partition: number): VersionVector | undefined {
  return session.find((seen) => seen.partition === partition)?.vector;
}

function isRemoved(dot: DotKey, by: readonly Written[]): boolean {
  return by.some(({ removes }) => removes.has(dot));
}

/** Does the token lack what the one before covered, and some node had not? */
function hasForgotten(
  now: readonly PartitionSeen[],
  before: readonly PartitionSeen[],
  atMs: number,
  ledger: Ledger,
): boolean {
  return before.some(({ partition, vector }) =>
    vector.missingFrom(vectorOf(now, partition) ?? new VersionVector()).some(({ actor, from, to }) => {
      const writes = [...ledger.written.values()].filter(
        (write) =>
          write.partition === partition && write.entry.actor === actor && isWithin(lastSeq(write.entry), from, to),
      );
      const isKnown = writes.some(({ entry }) => lastSeq(entry) === to);
      return (!isKnown && !isPastRun(actor)) || writes.some((write) => !ledger.isEverywhere(write, atMs));
    }),
  );
}

function isWithin(seq: number, from: number, to: number): boolean {
  return seq > from && seq <= to;
}
