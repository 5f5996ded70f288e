import type { Dot, DotKey } from "../../../crdt/index.ts";
import { dotKey, lastSeq, parseDotKey } from "../../../crdt/index.ts";
import type { RowState, Written } from "./disk-state.ts";
import type { History, Seen, Violations } from "./history.ts";
import { keyId } from "./history.ts";
import type { Ledger } from "./ledger.ts";
import { sameSet, shownAmong, without } from "./naive.ts";

/** A store shows a commit a little before its process is told of it. */
const NOTICE_MS = 1;

/** What a read showed must have been on its node's disk at some moment between request and answer, and its session
 *  token must cover it. */
export function checkReads(history: History, ledger: Ledger, violations: Violations): void {
  for (const { reply, client } of history.reads) {
    const what = `${client}'s read of ${keyId(reply.key)} at ${reply.node}, ${reply.sentMs}–${reply.doneMs} ms`;
    if (reply.dots && !stateShown(reply, ledger))
      violations.add("reads are durable", `${what}: showed ${[...reply.dots]}`);
    if (!reply.dots || !reply.session) continue;
    const writes = ledger.byKey.get(keyId(reply.key)) ?? [];
    const vector = reply.session.find(({ partition }) => partition === writes[0]?.partition)?.vector;
    const isCarried = (dot: Dot): boolean => {
      const write = writes.find(({ cells }) => cells.has(dotKey(dot)));
      return (vector?.covers(dot) ?? false) || (write !== undefined && ledger.isEverywhere(write, reply.doneMs));
    };
    for (const dot of [...(valuesShown(reply, ledger) ?? [])].map(parseDotKey))
      if (!isCarried(dot))
        violations.add("session", `${what}: its token does not cover ${dotKey(dot)}, which it showed`);
  }
}

/** The moment that an answer showed. */
export function stateShown(seen: Seen, ledger: Ledger): RowState | undefined {
  const { node, key, sentMs, doneMs } = seen;
  const values = valuesShown(seen, ledger);
  if (!values) return undefined;
  return ledger
    .statesOf(node, keyId(key), sentMs, doneMs + NOTICE_MS)
    .find(({ live }) => sameSet(new Set(shownAmong(live).keys()), values));
}

/** The dots of the values that an answer showed; null where its context was too large to tell. */
export function valuesShown({ key, dots, isAbsent }: Seen, ledger: Ledger): ReadonlySet<DotKey> | null {
  if (isAbsent && dots) return new Set();
  return dots && withoutRemovals(dots, ledger.byKey.get(keyId(key)) ?? []);
}

/** The context of an absent record names the removal that its reader had seen. */
export function withoutRemovals(dots: ReadonlySet<DotKey>, writes: readonly Written[]): ReadonlySet<DotKey> {
  const removals = writes
    .filter(({ entry }) => entry.adds.every(({ content }) => content.kind === "tombstone"))
    .map(({ entry }) => dotKey({ actor: entry.actor, seq: lastSeq(entry) }));
  return new Set(without(dots, new Set(removals)));
}
