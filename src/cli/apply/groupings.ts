import { nameOfHome } from "../../core/metadata/generations.ts";
import { type Home, homeOf } from "../../core/metadata/homes.ts";
import { isOneGroup, wholeSegmentsIn } from "../../core/metadata/key-groups.ts";
import { MAX } from "../../core/metadata/schemas.ts";
import type { ControlState } from "../../core/metadata/state.ts";
import { type ItemOf, ofKind, pathOf } from "./items.ts";
import type { Mistake } from "./mistakes.ts";
import { changesOf, type Plan } from "./plan.ts";

// Finds homes whose grouping defeats the declared keys. With `together: /` and the prefixes `ticket/` and `comment/`, all tickets
// would be in one shard, and no ticket could share a batch with its comments. Pure.

export interface DefeatedGroupings {
  /** New homes. */
  readonly mistakes: Mistake[];
  /** Existing homes, whose grouping can't change any more. */
  readonly warnings: Mistake[];
}

const NAMED_MAX = 3;

export function defeatedGroupings(plan: Plan, { pins }: ControlState): DefeatedGroupings {
  const found: DefeatedGroupings = { mistakes: [], warnings: [] };
  const homes = new Map(ofKind(plan.after, "home").map(({ name, value }) => [name, { ...value, home: name } as Home]));
  const homeNameOf = (bucket: string): string =>
    nameOfHome(pins.get(bucket)?.home ?? homeOf({ homes }, bucket)?.home ?? "");
  for (const { before, after } of changesOf(plan, "home")) {
    if (!after) continue;
    const schemas = ofKind(plan.after, "schema").filter(({ name }) => homeNameOf(name) === after.name);
    const problem = problemOf(after, [...new Set(schemas.map(({ prefix = "" }) => prefix))], before === undefined);
    if (problem !== null) found[before ? "warnings" : "mistakes"].push({ path: pathOf(after), problem });
  }
  return found;
}

function problemOf({ value: home }: ItemOf<"home">, prefixes: readonly string[], isNew: boolean): string | null {
  const { together, segment = 1, shards } = home;
  if (together === null || shards === 1 || prefixes.length === 0) return null;
  if (!prefixes.every((prefix) => isOneGroup(home, prefix))) return null;
  const named = prefixes.slice(0, NAMED_MAX).join(", ") + (prefixes.length > NAMED_MAX ? ", …" : "");
  const varying = 1 + Math.max(...prefixes.map((prefix) => wholeSegmentsIn(prefix, together)));
  const setting = varying <= MAX.segment ? `segment: ${varying}, which follows the prefixes` : "shards: 1";
  const remedy = isNew ? `Set ${setting}` : `Move the buckets to a new home with ${setting}`;
  return `together: ${JSON.stringify(together)} groups keys by segment ${segment}, which is part of each declared prefix (${named}). So all records of a prefix share one of the ${shards} shards. ${remedy}`;
}
