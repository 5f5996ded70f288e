import { SHARDS_USUAL } from "../../core/metadata/homes.ts";
import { fileFormOf } from "./file-form.ts";
import { type Address, type BucketSettings, type Item, type ItemOf, type Kind, pathOf, placeOf } from "./items.ts";
import { isSame } from "./json-values.ts";
import type { Path } from "./mistakes.ts";

// Compares the items of a file with those of a cluster. Pure.

/** An addition has no `before`, and a removal has no `after`. */
export type ChangeOf<K extends Kind> = Address & {
  readonly kind: K;
  readonly before: ItemOf<K> | undefined;
  readonly after: ItemOf<K> | undefined;
};
export type Change = { [K in Kind]: ChangeOf<K> }[Kind];

export interface Plan {
  readonly changes: readonly Change[];
  /** What the cluster has, and the file doesn't. Empty if the plan prunes. */
  readonly kept: readonly Path[];
  /** The cluster's items before the changes, and after them. */
  readonly before: readonly Item[];
  readonly after: readonly Item[];
}

export function planOf(declared: readonly Item[], before: readonly Item[], prune: boolean): Plan {
  const undeclared = new Map(before.map((item) => [placeOf(item), item]));
  const [changes, kept, after]: [Change[], Path[], Item[]] = [[], [], []];
  const bucketsWithParts = new Set(declared.flatMap(({ name, prefix }) => (prefix === undefined ? [] : name)));
  for (const given of declared) {
    const old = undeclared.get(placeOf(given));
    undeclared.delete(placeOf(given));
    const item = completed(given, old, prune);
    const form = fileFormOf(item);
    if (item.kind === "switch" && !old && !item.value) continue;
    // A schema or a policy doesn't need its bucket to be created, and an export doesn't say whether it was.
    if (item.kind === "bucket" && !old && bucketsWithParts.has(item.name) && isSame(form, {})) continue;
    if (given.kind === "bucket") kept.push(...keptSettings(given, form));
    if (!old || !isSame(fileFormOf(old), form)) changes.push(changeOf(item, old, item));
    after.push(item);
  }
  for (const old of undeclared.values()) {
    if (prune && !old.isOfDev) changes.push(changeOf(old, old, undefined));
    else after.push(old);
    if (!prune && !old.isOfDev) kept.push(pathOf(old));
  }
  return { changes, kept, before, after };
}

function changeOf({ kind, name, prefix }: Address, before: Item | undefined, after: Item | undefined): Change {
  return { kind, name, ...(prefix !== undefined && { prefix }), before, after } as Change;
}

/** Fills in what a file may leave to the cluster. A forgotten line must not remove a quota, or reshard a home. */
function completed(item: Item, old: Item | undefined, prune: boolean): Item {
  if (item.kind === "home") {
    const shards = item.value.shards ?? (old?.kind === "home" ? old.value.shards : undefined) ?? SHARDS_USUAL;
    return { ...item, value: { ...item.value, shards } };
  }
  if (item.kind !== "bucket" || old?.kind !== "bucket" || prune) return item;
  return { ...item, value: { ...old.value, ...item.value } };
}

const SETTINGS: Readonly<Record<string, keyof BucketSettings>> = {
  type: "type",
  quota: "quotaBytes",
  history: "historyMs",
  ttl: "ttlMs",
  unique: "unique",
};

function keptSettings(given: ItemOf<"bucket">, form: unknown): Path[] {
  const kept = Object.entries(SETTINGS).filter(
    ([setting, field]) => setting in Object(form) && !(field in given.value),
  );
  return kept.map(([setting]) => [...pathOf(given), setting]);
}

export function changesOf<K extends Kind>({ changes }: Pick<Plan, "changes">, kind: K): ChangeOf<K>[] {
  return changes.filter((change) => change.kind === kind) as ChangeOf<K>[];
}
