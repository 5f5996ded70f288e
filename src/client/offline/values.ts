import { COUNT_OPS, COUNTER_OPS, DROPPING_OPS, type Op } from "../op.ts";
import { isInside, type Path, placeOf } from "../places.ts";
import type { Typed } from "../typed-values.ts";
import { amountOf, hasBounds, typed, typeOfOp } from "./apply.ts";
import type { Count, FeedRecord, FeedSibling, NameTree, Saw } from "./device.ts";
import type { Pending } from "./edit-index.ts";
import { idIn, joinedRanges, type Range, rangesIn, rangesLeft, sawEdit } from "./names.ts";

// Computes what a record shows: the values that the node has sent, plus the values of this device's edits that the node is missing, minus
// all that these edits name. Nodes apply the same names, so the record doesn't change when an edit is confirmed.

/** One value of a record: a register's value, an element, a flag, a range of counts, a reset, or a counter with bounds. */
export interface Item {
  readonly path: Path;
  /** For an element, the value is that element. For counts, it is their amount. */
  readonly typed: Typed;
  /** The value is gone once one of these is named. Empty in a local store that is not converted yet. */
  readonly names: readonly string[];
  /** The JSON of an element. */
  readonly element?: string;
  /** Set if the node has sent the value as a sibling, or as a part of one. */
  readonly sibling?: FeedSibling | undefined;
  /** True if the value comes from an edit of this device, and not from the node. */
  readonly isOwn?: true;
}

export function itemsOf(synced: FeedRecord | undefined): Item[] {
  if (!synced?.type) return [];
  const { type, value, contentType, min, max, names, siblings = [] } = synced;
  return [
    ...itemsAt([], { type, value, contentType, min, max } as Typed, names),
    ...siblings.flatMap((sibling) =>
      itemsAt(sibling.path ?? [], { type: "register", ...sibling }, sibling.names, sibling),
    ),
  ];
}

function itemsAt(path: Path, found: Typed, tree: NameTree | undefined, sibling?: FeedSibling): Item[] {
  const { type, value } = found;
  const inside = (at: string | number): NameTree | undefined => (tree as Record<string, NameTree> | undefined)?.[at];
  if (type === "map")
    return Object.entries(value as object).flatMap(([field, member]) =>
      itemsAt([...path, field], typed(member) as Typed, inside(field), sibling),
    );
  const leaves = type === "set" ? (value as unknown[]).map((element, at) => [element, inside(at)]) : [[value, tree]];
  return leaves.flatMap(([leaf, text = ""]) =>
    (text as string).split(" ").map((name) => ({
      ...itemAt(
        path,
        { ...found, value: type === "counter" && name ? amountIn(name) : leaf },
        name ? name.split("&") : [],
      ),
      sibling,
    })),
  );
}

function itemAt(path: Path, found: Typed, names: readonly string[]): Item {
  return { path, typed: found, names, ...(found.type === "set" && { element: JSON.stringify(found.value) }) };
}

/** What a name of a counter stands for. That is 0 for a reset. */
function amountIn(name: string): number {
  const [range] = rangesIn([name]);
  return range ? Number(range[2] - range[1]) * (name < "-" ? 1 : -1) : Number(name.split("=")[1] ?? 0);
}

/** Returns a test for the values that an operation removes or replaces if its author saw them. */
export function meets(outer: Op): (item: Pick<Item, "path" | "typed" | "element">) => boolean {
  const [{ op, elements }, path] = placeOf(outer);
  if (COUNTER_OPS.has(op) || op === "bound") return () => false;
  if (DROPPING_OPS.has(op) || (op === "assign" && path.length === 0)) return (item) => isInside(item.path, path);
  const [type, wanted] = [typeOfOp(op), elements && new Set((elements as unknown[]).map((one) => JSON.stringify(one)))];
  return (item) =>
    item.path.length === path.length &&
    item.typed.type === type &&
    isInside(item.path, path) &&
    (!wanted || (wanted as Set<unknown>).has(item.element));
}

const REMOVING_COUNTS: ReadonlySet<string> = new Set([...DROPPING_OPS, "reset"]);

/** Returns the ranges of the counts of own edits that an operation removes.
 *  @param work all edits of the record */
export function ownCounts({ saw }: Pending, op: Op, work: readonly Pending[]): string[] {
  if (!REMOVING_COUNTS.has(placeOf(op)[0].op)) return [];
  const isMet = meets(op);
  const counts = work.flatMap(({ edit, counts }) => (sawEdit(saw, edit.id) ? counts : namedCopies(counts, saw)));
  return joinedRanges(counts.flatMap(([path, name]) => (isMet({ path, typed: COUNTER }) ? name : [])));
}

/** If several nodes have accepted an edit, each has given its counts a range of its own. An author who saw one of these copies has seen
 *  the count, so the removal needs the other copies too: a node that has only one of them can't know that they are the same. */
function namedCopies(counts: readonly Count[], saw: Saw | undefined): readonly Count[] {
  if (counts.length < 2) return [];
  const named = rangesIn(saw?.names?.flat() ?? []);
  const seen = counts.filter(([, name]) => rangesIn([name]).every((range) => rangesLeft(range, named).length === 0));
  const isCopyOf = ([path, name]: Count, [otherPath, other]: Count): boolean =>
    other !== name && other[0] === name[0] && path.length === otherPath.length && isInside(path, otherPath);
  return counts.filter((count) => seen.some((other) => isCopyOf(count, other)));
}

const COUNTER: Typed = { type: "counter", value: 0 };

/** Returns the items without those that one operation of a part names. An edit without names removes all that it meets. */
function withoutNamed(items: readonly Item[], part: Pending, at: number, work: readonly Pending[]): Item[] {
  const { edit, ops, saw } = part;
  const op = ops[at] as Op;
  const [isMet, names] = [meets(op), saw?.names?.[at]];
  const ids = new Set([edit.id, ...(names ?? []).map(idIn)]);
  let ranges: Range[] | undefined;
  const left: Item[] = [];
  for (const item of items) {
    if (!isMet(item)) left.push(item);
    else if (names && !item.names.map(idIn).some((id) => id !== undefined && (ids.has(id) || sawEdit(saw, id)))) {
      ranges ??= rangesIn([...names, ...ownCounts(part, op, work)]);
      left.push(...countsLeft(item, ranges));
    }
  }
  return left;
}

function countsLeft(item: Item, removed: readonly Range[]): Item[] {
  const parts = rangesIn(item.names).map((range) => rangesLeft(range, removed));
  // An own count has one range for each node that has taken it.
  if (item.isOwn || !parts[0]) return parts.every((left) => left.length > 0) ? [item] : [];
  return parts[0]
    .map(String)
    .map((name) => ({ ...item, names: [name], typed: { ...item.typed, value: amountIn(name) } }));
}

/** Returns the items after one part of an edit.
 *  @param work all edits of the record
 *  @param later those that are applied after this one. They remove its values in their turn, since a condition must still find them */
export function withPart(
  before: readonly Item[],
  part: Pending,
  work: readonly Pending[],
  later?: ReadonlySet<unknown>,
): readonly Item[] {
  const { edit, ops, onlyIf } = part;
  if (onlyIf && before.length === 0) return before;
  let items = before;
  for (const at of ops.keys()) {
    items = withoutNamed(items, part, at, work);
    items = withAdded(items, part, at);
  }
  if (!edit.isAsked) return items;
  // The edit was sent before. What later edits have removed of it stays removed, in whatever order the node gets them.
  const isOfEdit = ({ isOwn, names }: Item): unknown => isOwn && idIn(names[0] ?? "") === edit.id;
  let own = items.filter(isOfEdit);
  for (const other of work)
    if (own.length > 0 && mayName(other, part) && !later?.has(other.edit))
      for (const at of other.ops.keys()) own = withoutNamed(own, other, at, work);
  return [...items.filter((item) => !isOfEdit(item)), ...own];
}

/** False if the first part can't remove a value of the second. It is fast, because a record may have thousands of edits in the journal. */
function mayName({ edit: { id }, saw }: Pending, { edit, counts }: Pending): unknown {
  const isOfEdit = (name: string): boolean => (counts.length > 0 && name.includes(",")) || idIn(name) === edit.id;
  return id && id !== edit.id && (sawEdit(saw, edit.id) || (saw?.names?.some((list) => list.some(isOfEdit)) ?? true));
}

function withAdded(items: readonly Item[], { edit, ops, saw, counts }: Pending, at: number): readonly Item[] {
  const outer = ops[at] as Op;
  const [leaf, path] = placeOf(outer);
  const { op, elements, ...args } = leaf;
  const [type, id] = [typeOfOp(op), `${edit.id ?? 0}`];
  const add = (values: readonly Typed[], ...names: string[]): Item[] => [
    ...items,
    ...values.map((value): Item => ({ ...itemAt(path, value, names), isOwn: true })),
  ];
  const isHere = (other: Path): boolean => other.length === path.length && isInside(other, path);
  if (op === "add")
    return add(
      (elements as unknown[]).map((value) => ({ type, value })),
      id,
    );
  if (op === "assign" || op === "enable") return add([{ type, value: true, ...assignedIn(outer) }], id);
  if (op === "bound") return add([{ ...COUNTER, ...args }], `${id}=${args.value ?? 0}`);
  if (op === "reset") return saw?.unseen?.[at] ? items : add([COUNTER], id);
  if (type !== "counter" || op === "delete") return items;
  const stock = items.find((item) => hasBounds(item.typed) && isHere(item.path));
  if (stock) {
    const value = (stock.typed.value as number) + amountOf(leaf);
    // Concurrent creations have a name each, and the node compares the sum of the names' values.
    const names = stock.names.map((name, i) =>
      i > 0 ? name : `${idIn(name)}=${Number(name.split("=")[1]) + amountOf(leaf)}`,
    );
    return items.map((item) => (item === stock ? { ...stock, names, typed: { ...stock.typed, value } } : item));
  }
  const ranges = counts.flatMap(([counter, name]) => (isHere(counter) ? name : []));
  return COUNT_OPS.has(op) ? add([{ type, value: amountOf(leaf) }], `${id}#`, ...ranges) : items;
}

/** The members of the register that an operation assigns. */
function assignedIn({ op, ops, field: _, upload, ...args }: Op): object {
  if (op === "update") return assignedIn((ops as [Op])[0]);
  return op === "attach" ? { value: { $file: upload, ...args } } : args;
}

/** Returns the value that these items make up. The first type at a place wins, and among registers the last own value.
 *  @param siblings gets the values that lose */
export function combinedValue(items: readonly Item[], siblings: Set<FeedSibling>, depth = 0): Typed | undefined {
  const [first] = items;
  if (!first) return undefined;
  const typeOf = ({ path, typed }: Item): string => (path.length > depth ? "map" : typed.type);
  const type = typeOf(first);
  const same = items.filter((item) => typeOf(item) === type || void (item.sibling && siblings.add(item.sibling)));
  const values = same.map((item) => item.typed.value);
  if (type === "map") {
    const fields = new Map<string, Item[]>();
    for (const item of same) {
      const field = item.path[depth] as string;
      if (!fields.get(field)?.push(item)) fields.set(field, [item]);
    }
    const members = [...fields].map(([field, inside]) => [field, combinedValue(inside, siblings, depth + 1)]);
    return { type, value: Object.fromEntries(members) };
  }
  if (type === "set")
    return { type, value: [...new Map(same.map(({ element }, at) => [element, values[at]])).values()] };
  if (type === "counter")
    return leafOf(
      first,
      values.reduce((sum: number, value) => sum + Number(value), 0),
    );
  const winner = same.findLast(({ isOwn }) => isOwn) ?? first;
  const others = new Map(same.map((item) => [JSON.stringify(item.typed.value), item]));
  others.delete(JSON.stringify(winner.typed.value));
  for (const { path, typed, sibling } of others.values())
    siblings.add({ ...sibling, ...typed, path, shown: winner.isOwn || winner.sibling ? undefined : sibling?.shown });
  return leafOf(winner, winner.typed.value);
}

/** A field of a map is recognized by its members, so it must have no others. */
function leafOf({ typed: { type, contentType, min, max } }: Item, value: unknown): Typed {
  return { type, value, ...(type === "counter" ? { min, max } : { contentType }) } as Typed;
}
