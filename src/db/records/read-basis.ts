import { dotKey, startsWith } from "../../../crdt/index.ts";
import type { ClientWrite, WriteResult } from "../../replica/api.ts";
import { parseTags, showsAllValues } from "../tokens/etag.ts";

// A write that is based on a read changes only what its author saw or names (I18). It keeps the record's expiry, and the
// concurrent values that the read didn't show. Only a write without a context and without a tag replaces everything.

export type ReadBasis = Pick<ClientWrite, "continuesRecord" | "keepsHidden">;

export interface BasisOptions {
  readonly seen: ClientWrite["seen"];
  readonly ifMatch: string | undefined;
  readonly life: ClientWrite["life"];
}

/** What a request adds to its write if it is based on a read. Undefined if it isn't. */
export function basisOf({ seen, ifMatch, life }: BasisOptions): ReadBasis | undefined {
  const expiry: ReadBasis = life === undefined ? { continuesRecord: true } : {};
  // A context names only the values that its read showed.
  if (seen !== "blind") return "sawNoRecord" in seen ? undefined : expiry;
  const tags = ifMatch === undefined ? "*" : parseTags(ifMatch);
  if (tags === "*") return undefined;
  return showsAllValues(tags) ? expiry : { ...expiry, keepsHidden: true };
}

/** What a writer knows after its write, for `tokensOfWriter`. If the write has left hidden values where it replaced or
 *  removed the others, the writer knows only its own values: a read may now show one of those that it left. */
export function seenAfter(
  { seen, keepsHidden, ops }: Pick<ClientWrite, "seen" | "keepsHidden" | "ops">,
  { row, dots }: WriteResult,
): ClientWrite["seen"] {
  if (!keepsHidden) return seen;
  const replaced = ops.filter((op) => "removeAll" in op || ("slot" in op && op.slot.op === "assign"));
  const own = new Set(dots.map(dotKey));
  const others = [...row.cells.values()].filter(({ dot }) => !own.has(dotKey(dot)));
  return others.some(({ path }) => replaced.some((op) => startsWith(path, op.path))) ? { dots: [] } : seen;
}
