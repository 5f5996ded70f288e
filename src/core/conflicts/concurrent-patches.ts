import type { Cell, RegisterContent } from "../../../crdt/index.ts";
import { utf8 } from "../../kernel/bytes.ts";
import { mergeJson } from "./json-merge.ts";
import { contentOf, latest } from "./orderings.ts";

// Concurrent merge patches of one JSON value. Each patch stores the whole new value, so they are siblings. But at one
// node, patches of different members give both changes in either order, and so they must when they are concurrent (I16).
//
// So readers see each such sibling with the changes of the others, which its trace tells (json-merge.ts). The siblings
// are then equal, and no conflict. They differ only in members that several patches have changed, and the policy chooses
// among them as among any siblings.
//
//   before                  {"phone":1, "city":"Oslo"}
//                           stored                              read as
//   A patches phone         {"phone":2, "city":"Oslo"}          {"phone":2, "city":"Rome"}
//   B patches city          {"phone":1, "city":"Rome"}          {"phone":2, "city":"Rome"}
//
// Nothing stored changes, and the result depends only on the siblings (I3, I4). A value that a PUT has written takes no
// part, because a PUT and a patch give different results in their two orders.

function isPatch({ content }: Cell): boolean {
  return content.kind === "register" && content.isPatch === true;
}

/** Returns the cells as readers see them. Returns its argument if no patches are concurrent. */
export function withMergedPatches(cells: readonly Cell[]): readonly Cell[] {
  if (cells.length < 2 || !cells.some(isPatch)) return cells;
  const byPath = Map.groupBy(cells.filter(isPatch), ({ path }) => JSON.stringify(path));
  const merged = new Map([...byPath.values()].flatMap((patches) => (patches.length > 1 ? mergeAll(patches) : [])));
  return merged.size === 0 ? cells : cells.map((cell) => merged.get(cell) ?? cell);
}

/** Each stored cell, and the cell that readers see in its place. Empty if the values are too many or too long to merge. */
function mergeAll(patches: readonly Cell[]): (readonly [Cell, Cell])[] {
  const common = mergeJson(patches);
  if (common === null) return [];
  const { contentType } = contentOf(latest(patches));
  const commonBytes = utf8(common.json);
  return patches.map((cell) => {
    const own = common.contested.length > 0 && mergeJson(patches, cell);
    const bytes = own ? utf8(own.json) : commonBytes;
    return [cell, { ...cell, content: { ...asOverwrite(contentOf(cell)), contentType, bytes } }];
  });
}

/** The value as one that merges with no patch. */
export function asOverwrite({ isPatch: _, ...content }: RegisterContent): RegisterContent {
  return content;
}
