// The five rules of offline edits, judged from the whole history of one record. The oracle shares no code with the product, and knows no
// cells, ids, tombstones or marks. The record is a map with a register `r`, a set `s`, a counter `c` and a counter with bounds `k`.

export interface Op {
  readonly op: "set" | "add" | "count" | "remove" | "drop" | "reset" | "delete" | "take" | "restock";
  readonly field: string;
  readonly element?: string | undefined;
  /** Unique for `set`; the amount for `count` and `restock`. */
  readonly value: number;
  readonly onlyIf?: boolean;
}

/** One edit's or one request's operation on the record. */
export interface Write {
  readonly op: Op;
  /** The writes whose values its author saw at its place. */
  saw: ReadonlySet<Write>;
  /** For a device: all that showed, and the number of the counter with bounds. */
  view?: View;
  /** For a device: the writes that created the records which its author has ever seen at this key. */
  meant?: ReadonlySet<Write>;
  /** For a device: the writes whose values its author knew to be removed. */
  gone?: ReadonlySet<Write>;
  /** For a device: how often the cluster had lost writes when the device last heard from it. */
  losses?: number;
}

/** One node's taking of one write. */
export interface Taking {
  readonly write: Write;
  readonly saw: ReadonlySet<Write>;
  /** For a sale, the write that created its stock. */
  readonly stock: Write | undefined;
  /** The writes that created the record. */
  readonly roots: readonly Write[];
}

export type History = ReadonlySet<Taking>;

export interface View {
  readonly shown: readonly Write[];
  readonly stock: number;
}

const hasValue = ({ op }: Write): boolean => !["remove", "drop", "delete", "take"].includes(op.op);
export const onlyRemoves = ({ op }: Op): boolean => ["remove", "reset", "drop", "delete"].includes(op);

/** Would this operation remove or replace the value of that write? */
function takesAway(op: Op, { op: other }: Write): boolean {
  if (op.op === "add" || op.op === "remove") return other.op === "add" && other.element === op.element;
  return op.op === "delete" || (op.field === other.field && op.op !== "count" && op.op !== "take");
}

/** The writes whose values stand: a node has taken them, and no write of the history had seen them. */
export function viewOf(history: History): View {
  const standing = new Set([...history].map(({ write }) => write).filter(hasValue));
  for (const { saw } of history) for (const write of saw) standing.delete(write);
  return { shown: [...standing], stock: stockIn(history, [...standing]) };
}

export function goneIn(history: History): Set<Write> {
  return new Set([...history].flatMap(({ saw }) => [...saw]));
}

function stockIn(history: History, shown: readonly Write[]): number {
  const sold = (stock: Write): number =>
    new Set([...history].filter((taking) => taking.stock === stock).map(({ write }) => write)).size;
  return shown.reduce((sum, write) => sum + (write.op.op === "restock" ? write.op.value - sold(write) : 0), 0);
}

/** Rule 2: a device shows what it was told, plus its edits that this lacks, minus all that its edits saw.
 *  @param own the device's edits that are neither listed nor dismissed
 *  @param confirmed those of them of which the device knows that a node has accepted them */
export function deviceViewOf(
  told: History,
  own: readonly Write[],
  confirmed: readonly Write[],
): View & { readonly known: readonly Write[] } {
  const taken = new Set([...told].map(({ write }) => write));
  const known = [...viewOf(told).shown];
  const stands = (write: Write): boolean => !own.some(({ saw }) => saw.has(write));
  const idle = new Set<Write>();
  let sales = 0;
  for (const write of own.filter((candidate) => !taken.has(candidate))) {
    // An edit with a condition doesn't bring back a record that the node no longer has. But once another node has accepted
    // the edit, it outlives the delete (rule 3).
    const isIdle =
      write.op.onlyIf &&
      !confirmed.includes(write) &&
      known.every((other) => idle.has(other) || own.slice(0, own.indexOf(write)).some(({ saw }) => saw.has(other)));
    if (write.op.op === "take") sales += 1;
    else if (hasValue(write)) known.push(write);
    if (isIdle || isUnseenReset(write)) idle.add(write);
  }
  const shown = known.filter((write) => stands(write) && !idle.has(write));
  // A counter with bounds that a waiting edit hides counts as shown, at its last number.
  return { known, shown, stock: stockIn(told, known) - sales };
}

/** A reset of a counter that didn't show leaves no 0. */
function isUnseenReset({ op, view }: Write): boolean {
  return op.op === "reset" && !view?.shown.some((write) => write.op.field === op.field);
}

/** True if a reset and a concurrent delete have seen the same count. The rules then allow both a counter of 0 and none: the 0 stays only
 *  if the reset's node couldn't tell that the counts were deleted. test/sim/serial-order checks the case in which it can. */
export function resetMeetsDelete(history: Iterable<Pick<Taking, "write" | "saw">>): boolean {
  const removals = [...history].filter(({ write }) => ["drop", "delete"].includes(write.op.op));
  const resets = [...history].filter(({ write }) => write.op.op === "reset");
  // A delete that has seen another reset of a count ends that count, too. In serial order, the first reset then comes last.
  const hasEnded = (saw: Taking["saw"], count: Write): boolean =>
    saw.has(count) || resets.some((other) => saw.has(other.write) && other.saw.has(count));
  return resets.some((reset) =>
    removals.some(({ saw }) => !saw.has(reset.write) && [...reset.saw].some((count) => hasEnded(saw, count))),
  );
}

/** True for a reset that the author didn't see, if a reset that the author saw has ended all the same counts. The counter is 0 with one
 *  of them or with both, so a node may keep only one. */
function isSecondReset(history: History, write: Write, seen: readonly Write[]): boolean {
  if (write.op.op !== "reset" || seen.includes(write)) return false;
  const ended = [...history].filter((taking) => taking.write === write).flatMap(({ saw }) => [...saw]);
  return seen.some(({ op, saw }) => op.op === "reset" && ended.every((count) => saw.has(count)));
}

export function seenAt(op: Op, known: readonly Write[]): Set<Write> {
  return new Set(known.filter((other) => takesAway(op, other)));
}

function rootsOf(history: History, shown: readonly Write[]): Write[] {
  const isShown = ({ write, stock }: Taking): boolean => shown.some((other) => other === write || other === stock);
  return [...new Set([...history].filter(isShown).flatMap(({ roots }) => roots))];
}

export function takingOf(history: History, write: Write): Taking {
  const { shown } = viewOf(history);
  const saw = write.view ? write.saw : seenAt(write.op, shown);
  const stock = write.op.op === "take" ? shown.find(({ op }) => op.op === "restock") : undefined;
  const isIdle = write.op.op === "reset" && (write.view ? isUnseenReset(write) : saw.size === 0);
  const roots = shown.length > 0 ? rootsOf(history, shown) : [write];
  return { write, saw: isIdle ? new Set([...saw, write]) : saw, stock, roots };
}

/** The record's value as the API shows it, with the register's siblings. */
export function textOf({ shown, stock }: View): string {
  const of = (name: string): Op[] => shown.map(({ op }) => op).filter(({ op }) => op === name);
  const hasCounter = of("count").length + of("reset").length > 0;
  return JSON.stringify({
    r: of("set")
      .map(({ value }) => value)
      .sort(),
    s: [...new Set(of("add").map(({ element }) => element))].sort(),
    c: hasCounter ? of("count").reduce((sum, { value }) => sum + value, 0) : undefined,
    k: of("restock").length > 0 ? stock : undefined,
  });
}

export type Reason = "absent" | "replaced" | "changed" | "stock" | "missed" | "lost" | "bounds" | "older-stock";

/** For each reason, whether the rules demand it, and whether they allow it. */
export function reasonsFor(
  history: History,
  write: Write,
  losses: number,
): Record<Reason, { must: boolean; may: boolean }> {
  const { op, saw, view, meant } = write;
  const { shown, stock } = viewOf(history);
  const isAsShown = (values: readonly Write[]): boolean =>
    values.length === view?.shown.length && values.every((other) => view.shown.includes(other));
  const isClaim = Boolean(op.onlyIf) && op.op === "delete";
  const left = onlyRemoves(op) ? shown.filter((other) => takesAway(op, other) && !saw.has(other)) : [];
  const roots = rootsOf(history, shown);
  const exactly = (holds: unknown): { must: boolean; may: boolean } => ({ must: Boolean(holds), may: Boolean(holds) });
  const isOther = roots.some((root) => !meant?.has(root));
  const isStock = (one: Write): boolean => one.op.op === "restock";
  const isTaken = (one: Write): boolean => [...history].some((taking) => taking.write === one);
  const lacksStock = shown.some(isStock) && Boolean(view?.shown.some((one) => isStock(one) && !isTaken(one)));
  // A counter of 0 is absent if a concurrent delete has won over the reset.
  const mayBeGone = (writes: readonly Write[]): boolean =>
    writes.every((one) => one.op.op === "reset") && resetMeetsDelete(history);
  const mayBeAbsent = shown.length === 0 || mayBeGone(shown);
  const isMissed = left.length > 0 && !view?.shown.some((other) => takesAway(op, other));
  const wasLoss = (write.losses ?? 0) < losses;
  return {
    absent: { must: Boolean(op.onlyIf) && shown.length === 0, may: Boolean(op.onlyIf) && mayBeAbsent },
    // A record that was created several times may count as another record.
    replaced: { must: Boolean(op.onlyIf) && isOther, may: Boolean(op.onlyIf) && (isOther || (meant?.size ?? 0) > 1) },
    changed: {
      must: isClaim && !isAsShown(shown.filter((other) => !isSecondReset(history, other, view?.shown ?? []))),
      may: isClaim && !isAsShown(shown),
    },
    stock: exactly(shown.some((other) => other.op.op === "restock" && saw.has(other)) && stock !== view?.stock),
    missed: { must: isMissed && !mayBeGone(left), may: isMissed },
    // A node may be unable to tell a value that is back from a concurrent one.
    lost: { must: wasLoss && left.some((other) => write.gone?.has(other)), may: left.length > 0 && wasLoss },
    "older-stock": {
      must: op.op === "take" && lacksStock && !wasLoss,
      may: op.op === "take" && shown.some(isStock) && !view?.shown.some((one) => isStock(one) && shown.includes(one)),
    },
    bounds: { must: op.op === "take" && stock <= 0, may: op.op === "take" },
  };
}
