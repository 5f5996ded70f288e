import type { Cell } from "../../../crdt/index.ts";
import { compareText } from "../../kernel/bytes.ts";
import { type NodeId, nodeOfActor } from "../../kernel/ids.ts";
import type { Conflict } from "./conflict.ts";
import { placeOf } from "./projection.ts";

// The entries of the conflict index, so that conflicts can be listed and filtered without reading their rows.

/** An entry of the conflict index: what a listing needs to find a conflict without reading its row. */
export interface ConflictIndexEntry {
  /** When the second conflicting value was written, by the writers' clocks. This makes it the same on all nodes. */
  readonly openedMs: number;
  readonly regions: readonly string[];
  readonly tags: readonly string[];
}

/** Makes a tag. Lists of conflicts are filtered by tags. */
export function tagOf(name: "region" | "author" | "type", value: string): string {
  return `${name}:${value}`;
}

/** @param nowMs an upper bound for `openedMs`, in case a writer's clock was ahead */
export function conflictIndexEntryOf(
  conflicts: readonly Conflict[],
  regionOf: (node: NodeId) => string | undefined,
  nowMs: number,
): ConflictIndexEntry {
  const cells = conflicts.flatMap((conflict) => conflict.cells);
  const distinct = (values: readonly (string | undefined)[]): string[] =>
    [...new Set(values.filter((value) => value !== undefined))].sort(compareText);
  const regions = distinct(cells.map(({ dot }) => regionOf(nodeOfActor(dot.actor))));
  const authors = distinct(cells.map(({ stamp }) => stamp.author));
  const types = distinct(conflicts.flatMap((conflict) => conflict.types));
  return {
    openedMs: Math.min(nowMs, ...conflicts.map(openedAt)),
    regions,
    tags: [
      ...regions.map((region) => tagOf("region", region)),
      ...authors.map((author) => tagOf("author", author)),
      ...types.map((type) => tagOf("type", type)),
    ],
  };
}

/** When the second of its values was written. */
function openedAt({ kind, siblings, cells, path }: Conflict): number {
  const values: Iterable<readonly Cell[]> =
    kind === "siblings" || (kind === "deleted" && siblings.length > 1)
      ? siblings.map((sibling) => sibling.cells)
      : placeOf(cells, path.length).slots.values();
  const [, second] = [...values].map(earliest).sort((a, b) => a - b);
  return second ?? Number.POSITIVE_INFINITY;
}

function earliest(cells: readonly Cell[]): number {
  return cells.reduce((least, { stamp }) => Math.min(least, stamp.hlc.ms), Number.POSITIVE_INFINITY);
}
