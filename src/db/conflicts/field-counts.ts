import { conflictsOf } from "../../core/conflicts/conflict.ts";
import { compareText } from "../../kernel/bytes.ts";
import type { Principal } from "../../security/auth/principal.ts";
import { type LocalShard, livesHere } from "../local-shard.ts";
import type { View } from "../values/json.ts";
import { rfc3339 } from "../values/rfc3339.ts";
import { type ConflictFilter, GROUPS_MAX, groupsOf } from "./listing.ts";
import { eachConflictWithin } from "./visible-conflicts.ts";

// Counts open conflicts by bucket, first segment of the key, and top-level field, which is what a policy can name.
//
// The counts come from the rows. The conflict index has no names of fields, because it isn't encrypted, and the fields
// of a map may be users' data.

/** The most records in conflict that one replica reads for a summary. */
export const RECORDS_MAX = 50_000;

export type FieldFilter = Pick<ConflictFilter, "bucket" | "prefix">;

export interface FieldCount {
  readonly bucket: string;
  /** The key up to and including its first slash; empty if it has none. */
  readonly prefix: string;
  /** Null for a conflict of the record as a whole. */
  readonly field: string | null;
  /** How many records have a conflict at or below the field. */
  readonly open: number;
  readonly oldestMs: number;
}

export interface FieldCounts {
  readonly groups: readonly FieldCount[];
  /** False if records or groups were left out. */
  readonly complete: boolean;
}

/** Counts the conflicts of one replica that the caller may read. */
export async function fieldCountsOf(local: LocalShard, caller: Principal, filter: FieldFilter): Promise<FieldCounts> {
  const buckets = new Set((await groupsOf(local, caller)).map(({ bucket }) => bucket));
  const groups = new Map<string, FieldCount>();
  let [records, complete] = [0, true];
  for (const bucket of [...buckets].filter((name) => name === (filter.bucket ?? name)).sort(compareText)) {
    const ranges = caller.keyRanges("read", bucket);
    for await (const { key, row, openedMs } of eachConflictWithin(local, ranges, bucket, filter.prefix)) {
      if (!caller.mayRecord("read", bucket, key)) continue;
      if (++records > RECORDS_MAX) return { groups: [...groups.values()], complete: false };
      const prefix = key.slice(0, key.indexOf("/") + 1);
      for (const field of new Set(conflictsOf(row).map(({ path }) => path[0] ?? null))) {
        const group = { bucket, prefix, field, open: 1, oldestMs: openedMs };
        if (groups.size < GROUPS_MAX || groups.has(nameOf(group))) add(groups, group);
        else complete = false;
      }
    }
  }
  // A bucket may have moved away meanwhile, and then its new replicas count it.
  return { groups: [...groups.values()].filter(({ bucket }) => livesHere(local, bucket)), complete };
}

/** Sums the counts of several replicas, and lists the largest group first. */
export function fieldSummaryOf(all: readonly FieldCounts[]): { readonly groups: View; readonly complete: boolean } {
  const groups = new Map<string, FieldCount>();
  for (const group of all.flatMap((counts) => counts.groups)) add(groups, group);
  const largestFirst = [...groups].sort(([nameA, a], [nameB, b]) => b.open - a.open || compareText(nameA, nameB));
  return {
    groups: largestFirst
      .slice(0, GROUPS_MAX)
      .map(([, { oldestMs, ...group }]) => ({ ...group, oldest: rfc3339(oldestMs) })),
    complete: groups.size <= GROUPS_MAX && all.every(({ complete }) => complete),
  };
}

function add(groups: Map<string, FieldCount>, group: FieldCount): void {
  const name = nameOf(group);
  const { open = 0, oldestMs = group.oldestMs } = groups.get(name) ?? {};
  groups.set(name, { ...group, open: open + group.open, oldestMs: Math.min(oldestMs, group.oldestMs) });
}

function nameOf({ bucket, prefix, field }: FieldCount): string {
  return JSON.stringify([bucket, prefix, field]);
}
