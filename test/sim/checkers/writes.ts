import type { Cell, DotKey } from "../../../crdt/index.ts";
import { dotKey, isOfCounter, isTombstone, lastSeq } from "../../../crdt/index.ts";
import { asReadPlainly } from "../../../src/core/conflicts/hidden-values.ts";
import { LWW } from "../../../src/core/conflicts/policy.ts";
import { toHex } from "../../../src/kernel/bytes.ts";
import { PROMISED } from "../customer.ts";
import { TALLY_REASONS } from "../tally.ts";
import { CARRIED, withCopies } from "./carried.ts";
import type { Written } from "./disk-state.ts";
import { keepsDocument, updateOf } from "./documents.ts";
import type { History, Violations, WriteAttempt } from "./history.ts";
import { keyId } from "./history.ts";
import type { Ledger } from "./ledger.ts";
import { changesNothing, collects, removesOf, sameSet, shownAmong, without } from "./naive.ts";
import { withoutRemovals } from "./reads.ts";

/** Each attempt against the entry that came of it: acknowledged means durable before, and names exactly what it may;
 *  refused means that nothing happened; nothing is carried out twice, and nobody else wrote. */
export function checkWrites(history: History, ledger: Ledger, violations: Violations): void {
  const known = new Set([CARRIED, ...history.writes.map(({ tag }) => tag)]);
  for (const [tag, entries] of ledger.byTag)
    if (
      !known.has(tag) &&
      !TALLY_REASONS.has(tag) &&
      !entries.every((entry) => keepsDocument(entry) || isPromised(entry) || collects(entry))
    )
      violations.add("written by clients", `${entries[0]?.name} says ${JSON.stringify(tag)}`);
  for (const write of ledger.written.values()) if (collects(write)) checkCollection(write, ledger, violations);
  for (const attempt of history.writes) {
    const entries = ledger.byTag.get(attempt.tag) ?? [];
    const [entry] = entries;
    if (entries.length > 1) violations.add("written once", `${attempt.tag}: ${entries.map(({ name }) => name)}`);
    if (attempt.outcome === "refused" && entry)
      violations.add("refused is undone", `${attempt.tag} was refused (${attempt.answer}) and is ${entry.name}`);
    if (entry) checkEntry(attempt, entry, ledger, violations);
    if (attempt.outcome === "acknowledged") checkAcknowledged(attempt, entry, ledger, violations);
  }
}

/** Collection removes only what readers don't see, and makes nothing visible again. */
function checkCollection(write: Written, ledger: Ledger, violations: Violations): void {
  if (isPromised(write)) return;
  const [before, after] = [ledger.liveOf(write.here), ledger.liveAfter(write)].map((live) => [
    ...shownAmong(live).keys(),
  ]);
  if (!sameSet(new Set(before), new Set(after)))
    violations.add("collection changes nothing", `${write.name} has turned ${before} into ${after}`);
}

/** Customers judge by themselves what became of their requests. */
function isPromised({ key }: Written): boolean {
  return key.bucket === PROMISED;
}

/** What a writer saw: null for a blind write, undefined when its context was too large to tell. */
function sawOf({ context }: WriteAttempt): ReadonlySet<DotKey> | null | undefined {
  if (context === null) return null;
  return context.dots ?? undefined;
}

function checkEntry(attempt: WriteAttempt, written: Written, ledger: Ledger, violations: Violations): void {
  const { entry, here } = written;
  if (keyId(attempt.key) !== keyId(entry) || attempt.node !== written.node)
    violations.add("written by clients", `${attempt.tag} became ${written.name}: another key or node`);
  const dots = sawOf(attempt);
  if (dots === undefined) return;
  const stored = ledger.liveOf(here);
  const live = shownAmong(stored);
  const saw = dots && withCopies(dots, live, ledger.byKey.get(keyId(entry)) ?? []);
  const expected = removesOf(attempt.ops, live, saw, entry.actor);
  // A tombstone may replace another one. A context that names counts removes them under any dot; the twin checks which ones.
  const isNamedOtherwise = (dot: DotKey, cell: Cell): boolean =>
    !expected?.has(dot) && (isTombstone(cell) || (attempt.context?.namesCounts === true && isOfCounter(cell.content)));
  const named = new Set(without(written.removes, new Map([...stored].filter((one) => isNamedOtherwise(...one)))));
  if (expected === null) {
    const might = new Set([...live.keys(), ...(saw ?? [])]);
    for (const dot of without(named, might))
      violations.add("names what it saw", `${attempt.tag} (${written.name}) removes ${dot}, which nobody saw`);
  } else if (!sameSet(named, expected)) {
    const lists = `${[...named]} instead of ${[...expected]}`;
    violations.add("names what it saw", `${attempt.tag} (${written.name}) removes ${lists}`);
  }
}

function checkAcknowledged(
  attempt: WriteAttempt,
  written: Written | undefined,
  ledger: Ledger,
  violations: Violations,
): void {
  const { reply, tag } = attempt;
  if (!reply) return;
  if (!written) {
    if (!updateOf(attempt)) checkNothingToDo(attempt, ledger, violations);
    return;
  }
  if (written.atMs > reply.doneMs)
    violations.add(
      "durable before visible",
      `${tag} was acknowledged at ${reply.doneMs}, and durable at ${written.atMs} (${written.name})`,
    );
  const vector = reply.session?.find(({ partition }) => partition === written.partition)?.vector;
  const isSettled = (reply.isMerged || reply.isOfOldCluster) && ledger.isEverywhere(written, reply.doneMs);
  if (reply.session && !isSettled && (vector?.seq(written.entry.actor) ?? 0) < lastSeq(written.entry))
    violations.add("session", `the token of ${tag} does not cover ${written.name}`);
  const shown = shownTo(attempt, written, shownAmong(ledger.liveAfter(written)));
  const told = reply.dots && withoutRemovals(reply.dots, ledger.byKey.get(keyId(written.key)) ?? []);
  if (told && shown && !sameSet(told, shown))
    violations.add("reply is exact", `${tag} (${written.name}) answered with ${[...reply.dots]}`);
}

/** What the answer's context may cover of the row. One without a value shows nothing new to whoever wrote with a context;
 *  undefined when that was too large to tell. */
function shownTo(
  attempt: WriteAttempt,
  { entry }: Written,
  live: ReadonlyMap<DotKey, Cell>,
): ReadonlySet<DotKey> | undefined {
  const saw = attempt.answer === "204" ? sawOf(attempt) : null;
  if (saw === undefined) return undefined;
  // The buckets of these clients have the default policy.
  if (saw === null) return new Set(asReadPlainly({ cells: live, stubs: new Map() }, LWW).cells.keys());
  const own = new Set(entry.adds.map((_, i) => dotKey({ actor: entry.actor, seq: entry.first + i })));
  return new Set([...live.keys()].filter((dot) => saw.has(dot) || own.has(dot)));
}

/** An acknowledged request without an entry: there must have been nothing to change at some moment. */
function checkNothingToDo(attempt: WriteAttempt, ledger: Ledger, violations: Violations): void {
  const { tag, node, key, ops, sentMs, reply } = attempt;
  const saw = sawOf(attempt);
  if (!reply || saw === undefined) return;
  const states = ledger.statesOf(node, keyId(key), sentMs, reply.doneMs);
  const writes = ledger.byKey.get(keyId(key)) ?? [];
  const shown = states.map(({ live }) => shownAmong(live));
  if (!shown.some((live) => changesNothing(ops, live, saw && withCopies(saw, live, writes))))
    violations.add(
      "acknowledged is durable",
      `${tag}: ${opsText(ops)} of ${keyId(key)} was acknowledged by ${node} and is in no log; there was ${states.map(({ live }) => `[${[...live.keys()]}]`)}, it saw ${saw && [...saw]}`,
    );
}

/** For people. */
function opsText(ops: WriteAttempt["ops"]): string {
  const text = (value: unknown): unknown =>
    typeof value === "bigint" ? String(value) : value instanceof Uint8Array ? toHex(value) : value;
  return JSON.stringify(ops, (_, value: unknown) => text(value));
}
