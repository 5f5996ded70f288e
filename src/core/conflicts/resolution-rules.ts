import type { Cell, RegisterContent } from "../../../crdt/index.ts";
import { compareText, fromUtf8 } from "../../kernel/bytes.ts";
import { isTextType } from "../../kernel/content-types.ts";
import { nodeOfActor } from "../../kernel/ids.ts";
import { compareNumbers, isNumber, jsonOf } from "./json-text.ts";
import { contentOf, earlier, later, latest, originOf, preferred } from "./orderings.ts";
import { type Policy, policyAt } from "./policy.ts";
import type { PolicyName } from "./policy-names.ts";
import { mergeOf, type ShownRegister, unionOf, valueIn } from "./register-merge.ts";

// How each conflict policy chooses among siblings.

/** What a policy does with several concurrent values at one path. */
type Rule =
  /** One of these registers wins. */
  | { readonly choose: (cells: readonly Cell[]) => Cell }
  /** One cell of any type wins, so this also decides a clash of types. Under other rules, the latest cell decides a clash. */
  | { readonly chooseOfAll: (cells: readonly Cell[], ranks: Policy["ranks"]) => Cell }
  /** All registers are merged into one value. Returns null if that can't be done; then the latest wins. */
  | { readonly join: (cells: readonly Cell[]) => ShownRegister | null };

const RULES: Readonly<Record<PolicyName, Rule>> = {
  lww: { choose: latest },
  siblings: { choose: latest },
  fww: { chooseOfAll: (cells) => preferred(cells, earlier) },
  max: { choose: (cells) => extreme(cells, 1) },
  min: { choose: (cells) => extreme(cells, -1) },
  longest: { choose: (cells) => preferred(cells, (a, b) => lengthOf(a) - lengthOf(b) || later(a, b)) },
  union: { join: unionOf },
  "json-merge": { join: mergeOf },
  "region-order": { chooseOfAll: inRegion },
};

/** The cell whose type wins, among cells of any types at one path. The caller passes the policy of that path. */
export function leading(cells: readonly Cell[], { name, ranks }: Policy): Cell {
  const rule = RULES[name];
  return "chooseOfAll" in rule ? rule.chooseOfAll(cells, ranks) : latest(cells);
}

/** The visible value of several registers at one path. */
export function showRegister(cells: readonly Cell[], ofRecord: Policy): ShownRegister {
  const [only] = cells;
  if (only && cells.length === 1) return valueIn(only);
  const policy = policyOver(cells, ofRecord);
  const rule = RULES[policy.name];
  if ("join" in rule) return rule.join(cells) ?? valueIn(latest(cells));
  return valueIn("choose" in rule ? rule.choose(cells) : leading(cells, policy));
}

/** True if the policy joins these registers into one value, without choosing among their parts. */
export function mergesAll(cells: readonly Cell[], policy: Policy): boolean {
  const rule = RULES[policyOver(cells, policy).name];
  const joined = "join" in rule ? rule.join(cells) : null;
  return joined !== null && !joined.contested;
}

/** The policy of cells that are all at the record's key, or all in one of its fields. */
export function policyOver(cells: readonly Cell[], policy: Policy): Policy {
  return policyAt(policy, cells[0]?.path ?? []);
}

/** Ranks after all regions that an order can list. */
const UNRANKED = 1_000;

/** The value written in the highest-ranked region. @param ranks for each node, the position of its region in the order */
function inRegion(cells: readonly Cell[], ranks: Policy["ranks"]): Cell {
  const rankOf = (cell: Cell): number => ranks.get(nodeOfActor(originOf(cell).dot.actor)) ?? UNRANKED;
  return preferred(cells, (a, b) => rankOf(b) - rankOf(a) || later(a, b));
}

function lengthOf(cell: Cell): number {
  return contentOf(cell).bytes.length;
}

/** The greatest or least register. Numbers are compared by value. If there is no number, texts are compared by code units. If nothing can
 *  be compared, the latest wins. */
function extreme(cells: readonly Cell[], sign: 1 | -1): Cell {
  const numbers = new Map<Cell, string>();
  const texts = new Map<Cell, string>();
  for (const cell of cells) {
    const content = contentOf(cell);
    const json = jsonOf(content);
    const text = json === null ? textOf(content) : json.startsWith('"') ? (JSON.parse(json) as string) : null;
    if (json !== null && isNumber(json)) numbers.set(cell, json);
    else if (text !== null) texts.set(cell, text);
  }
  const [values, compare] = numbers.size > 0 ? [numbers, compareNumbers] : [texts, compareText];
  if (values.size === 0) return latest(cells);
  const textIn = (cell: Cell): string => values.get(cell) ?? "";
  return preferred([...values.keys()], (a, b) => sign * compare(textIn(a), textIn(b)) || later(a, b));
}

function textOf({ contentType, bytes }: RegisterContent): string | null {
  if (!isTextType(contentType)) return null;
  try {
    return fromUtf8(bytes);
  } catch {
    return null; // the content type says text, but the bytes aren't UTF-8
  }
}
