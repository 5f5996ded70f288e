import type { Json } from "./codec.ts";
import type { Tree } from "./view.ts";

// A structural diff of the configuration, so that watchers get changes and not whole states.

/** A path in a view whose value has changed. Without `before` the value is new; without `after` it was removed. */
export interface Change {
  readonly path: readonly string[];
  readonly before?: Json;
  readonly after?: Json;
}

/** The differences, sorted by path. A list counts as one value. */
export function diff(before: Tree, after: Tree): Change[] {
  return changesAt(before, after, []);
}

function changesAt(before: Tree, after: Tree, path: readonly string[]): Change[] {
  // Nearly all values are identical objects in both trees, so filter first and sort only the changed keys.
  const keys = Object.keys(after).filter((key) => !Object.hasOwn(before, key) || before[key] !== after[key]);
  for (const key of Object.keys(before)) if (!Object.hasOwn(after, key)) keys.push(key);
  return keys.sort().flatMap((key): Change[] => {
    const here = [...path, key];
    const oldValue = Object.hasOwn(before, key) ? before[key] : undefined;
    const newValue = Object.hasOwn(after, key) ? after[key] : undefined;
    if (isTree(oldValue) && isTree(newValue)) return changesAt(oldValue, newValue, here);
    if (isSame(oldValue, newValue)) return [];
    return [
      {
        path: here,
        ...(oldValue !== undefined && { before: oldValue }),
        ...(newValue !== undefined && { after: newValue }),
      },
    ];
  });
}

/** The view after these changes. Watchers keep their view up to date in this way. */
export function replay(view: Tree, changes: readonly Change[]): Tree {
  return changes.reduce<Tree>((tree, { path, after }) => changedAt(tree, path, after), view);
}

/** The view with only the rows that the paths lead into. A path names a table, then a row. */
export function narrowedTo(view: Tree, paths: readonly (readonly string[])[]): Tree {
  const narrowed: Record<string, Json> = Object.assign(Object.create(null), view);
  for (const [name = "", ofTable] of Map.groupBy(paths, ([table]) => table)) {
    const table = narrowed[name];
    if (!isTree(table) || ofTable.some(({ length }) => length < 2)) continue;
    const rows: Record<string, Json> = Object.create(null);
    for (const [, key = ""] of ofTable) if (Object.hasOwn(table, key)) rows[key] = table[key] as Json;
    narrowed[name] = rows;
  }
  return narrowed;
}

function changedAt(tree: Tree, [key, ...rest]: readonly string[], after: Json | undefined): Tree {
  if (key === undefined) return tree;
  const copy: Record<string, Json> = Object.assign(Object.create(null), tree);
  const inside = copy[key];
  const next = rest.length > 0 && isTree(inside) ? changedAt(inside, rest, after) : after;
  if (next === undefined) delete copy[key];
  else copy[key] = next;
  return copy;
}

function isTree(value: Json | undefined): value is Tree {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/** Compares two values that aren't both trees. */
function isSame(a: Json | undefined, b: Json | undefined): boolean {
  if (a === b) return true;
  if (Array.isArray(a) && Array.isArray(b))
    return a.length === b.length && a.every((element, i) => isSame(element, b[i]));
  return isTree(a) && isTree(b) && changesAt(a, b, []).length === 0;
}
