import { exactText } from "../framework/exact-json.ts";
import type { Output } from "../output/output.ts";
import { fileFormOf } from "./file-form.ts";
import { placeOf } from "./items.ts";
import { canonicalText, hasMembers, isSame } from "./json-values.ts";
import { type Path, placeText } from "./mistakes.ts";
import type { Change, Plan } from "./plan.ts";

// Describes a plan in the file's notation, field by field: for programs, and for people.

/** One value or element that differs. `before` is missing if it is added, and `after` if it is removed. */
interface Difference {
  readonly path: Path;
  readonly before?: unknown;
  readonly after?: unknown;
}

interface ChangeView {
  readonly place: string;
  readonly action: "add" | "change" | "remove";
  readonly differences: readonly Difference[];
}

export interface PlanView {
  readonly changes: readonly ChangeView[];
  readonly kept: readonly string[];
}

export function viewOf({ changes, kept }: Plan): PlanView {
  return { changes: changes.map(changeView), kept: kept.map(placeText) };
}

function changeView(change: Change): ChangeView {
  const [before, after] = [change.before, change.after].map((item) => item && fileFormOf(item));
  const action = before === undefined ? "add" : after === undefined ? "remove" : "change";
  return { place: placeOf(change), action, differences: differencesOf(before, after, []) };
}

function differencesOf(before: unknown, after: unknown, path: Path): Difference[] {
  if (isSame(before, after)) return [];
  const are = (isKind: (value: unknown) => boolean): boolean =>
    [before, after].every((value) => value === undefined || isKind(value));
  // What is added or removed as a whole gets one line, unless it is an item or a list of fields.
  const isOpened =
    (before !== undefined && after !== undefined) ||
    path.length === 0 ||
    ["properties", "columns"].includes(String(path.at(-1)));
  if (isOpened && are(hasMembers)) {
    const [old, next] = [new Map(Object.entries(before ?? {})), new Map(Object.entries(after ?? {}))];
    return [...new Set([...old.keys(), ...next.keys()])].flatMap((name) =>
      differencesOf(old.get(name), next.get(name), [...path, name]),
    );
  }
  if (isOpened && are(Array.isArray)) {
    const [old, next] = [(before ?? []) as unknown[], (after ?? []) as unknown[]];
    const elements = [
      ...onlyIn(old, next).map((value) => ({ path, before: value })),
      ...onlyIn(next, old).map((value) => ({ path, after: value })),
    ];
    // Otherwise only the order differs.
    if (elements.length > 0) return elements;
  }
  return [{ path, ...(before !== undefined && { before }), ...(after !== undefined && { after }) }];
}

function onlyIn(list: readonly unknown[], other: readonly unknown[]): unknown[] {
  const texts = new Set(other.map(canonicalText));
  return list.filter((value) => !texts.has(canonicalText(value)));
}

export function showPlan(out: Output, { changes, kept }: PlanView): void {
  const { green, yellow, red } = out.color;
  const signs = { add: green("+"), change: yellow("~"), remove: red("-") };
  for (const { place, action, differences } of changes) {
    out.line(`${signs[action]} ${place}`);
    for (const { path, before, after } of differences) {
      const sign = signs[before === undefined ? "add" : after === undefined ? "remove" : "change"];
      const values = [before, after].filter((value) => value !== undefined).map((value) => exactText(value));
      out.line(`    ${sign} ${path.length > 0 ? `${placeText(path)}: ` : ""}${values.join(" → ")}`);
    }
  }
  for (const place of kept) out.line(`= ${place} is not in the file, and is kept`);
}

export function countText({ changes }: PlanView): string {
  return changes.length === 1 ? "1 change" : `${changes.length} changes`;
}
