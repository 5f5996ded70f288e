import type { Cell, DotKey, Sibling } from "../../../crdt/index.ts";
import { dotKey } from "../../../crdt/index.ts";
import { type Ancestry, ancestryOf } from "../../core/conflicts/ancestry.ts";
import type { Conflict } from "../../core/conflicts/conflict.ts";
import { latest } from "../../core/conflicts/orderings.ts";
import { type Json, propose, sameJson } from "../../core/conflicts/three-way-merge.ts";
import { InputError } from "../../kernel/assert.ts";
import { equalBytes, utf8 } from "../../kernel/bytes.ts";
import { isJsonType } from "../../kernel/content-types.ts";
import type { LocalShard } from "../local-shard.ts";
import { walkLog } from "../records/log-walk.ts";
import { dotView } from "../records/views.ts";
import { isObject, parseToStore, toJson, type View } from "../values/json.ts";
import { cellView } from "../values/typed-values.ts";
import { type Content, contentView, JSON_TYPE } from "../values/values.ts";

// Finds the common ancestor of conflicting values, and proposes a three-way merge.

/** The value that a path had before its conflict, and the merge proposal based on that value. */
export interface Lineage {
  readonly ancestry: Ancestry;
  /** Null if the earlier value is unknown, or if values of several types are in conflict. */
  readonly proposal: PlaceProposal | null;
}

export interface PlaceProposal {
  readonly content: Content;
  /** The changes that only one side made, each with one of that side's dots. */
  readonly taken: readonly { readonly path: readonly string[]; readonly dot: DotKey }[];
  readonly contested: readonly (readonly string[])[];
}

export async function lineageOf(local: LocalShard, partition: number, conflict: Conflict): Promise<Lineage> {
  const { found, isFull } = await walkLog(local, partition, (writes) => ancestryOf(conflict, writes));
  const ancestry: Ancestry = isFull && found.why === "log-cut" ? { ...found, why: "too-far" } : found;
  const isKnown = ancestry.base !== null || ancestry.why === "nothing-before";
  const proposal = isKnown && conflict.kind === "siblings" ? proposalOf(conflict, ancestry.base) : null;
  return { ancestry, proposal };
}

function proposalOf({ siblings, cells, shown }: Conflict, base: Cell | null): PlaceProposal | null {
  const before = base?.content.kind === "register" ? base.content : null;
  if (base && !before) return null;
  const preferred = shown ?? latest(cells);
  const winnerIndex = siblings.findIndex((sibling) => sibling.cells.includes(preferred));
  const parsed = [...siblings, ...(before ? [before] : [])].flatMap(jsonOf);
  const isJson = parsed.length === siblings.length + Number(before !== null);
  // For values that aren't JSON it only matters which side changed them.
  const sides = isJson
    ? parsed.slice(0, siblings.length)
    : siblings.map((side, i) => (before && sameContent(side, before) ? -1 : i));
  const from = isJson ? parsed[siblings.length] : before ? -1 : undefined;
  const { value, taken, contested } = propose(from, sides, winnerIndex);
  const same = siblings[sides.findIndex((side) => sameJson(side, value))];
  const types = new Set(siblings.map(({ contentType }) => contentType));
  const [contentType = JSON_TYPE] = types.size === 1 ? types : [];
  return {
    // If one side has all of the changes, its own bytes are kept.
    content: same ?? { contentType, bytes: utf8(toJson(value ?? null)) },
    taken: taken.map(({ path, side }) => ({ path, dot: firstDot(siblings[side]) })),
    contested,
  };
}

function firstDot(sibling: Sibling | undefined): DotKey {
  const [cell] = sibling?.cells ?? [];
  if (!cell) throw new InputError("unknown-dot", "a side of a proposal is a sibling");
  return dotKey(cell.dot);
}

function sameContent(a: Content, b: Content): boolean {
  return a.contentType === b.contentType && equalBytes(a.bytes, b.bytes);
}

/** Returns [] if the content isn't JSON, or if writing it again would change it. */
function jsonOf({ contentType, bytes }: Content): [Json] | [] {
  if (!isJsonType(contentType)) return [];
  try {
    return [withMaps(parseToStore(bytes))];
  } catch (error) {
    if (!(error instanceof InputError)) throw error;
    return [];
  }
}

function withMaps(value: unknown): Json {
  if (Array.isArray(value)) return value.map(withMaps);
  if (isObject(value)) return new Map(Object.entries(value).map(([name, inside]) => [name, withMaps(inside)]));
  return value as Exclude<Json, readonly Json[] | ReadonlyMap<string, Json>>;
}

/** The members `base`, `why` and `proposal` of one conflicting path. */
export function lineageView(
  local: LocalShard,
  { ancestry, proposal }: Lineage,
): { readonly [name: string]: View | undefined } {
  const { base, why } = ancestry;
  return {
    base: base && { ...dotView(local, base.dot, base.stamp), ...cellView(base) },
    why: why ?? undefined,
    proposal: proposal && {
      value: contentView(proposal.content),
      contentType: proposal.content.contentType,
      taken: proposal.taken.map((change) => ({ ...change })),
      contested: proposal.contested,
    },
  };
}
