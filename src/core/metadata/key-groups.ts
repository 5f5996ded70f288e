import type { HomeSettings } from "./homes.ts";

// A home with `together` hashes only one segment of each key, so that keys with the same segment share a shard and can share a
// transaction. With the separator "/" and segment 2:
//
//   ticket/acme/1, comment/acme/1, tenant/acme    the group "acme"
//   settings                                      the group "settings": a key with fewer segments is hashed whole
//
// These functions determine where stored data is, so they can never change. The client has the same rule (client/routes.ts).

export type Grouping = Pick<HomeSettings, "together" | "segment">;

/** Only the grouping of a home, to copy it into other settings. */
export function groupingOf({ together, segment }: Grouping): Grouping {
  return { together, ...(segment !== undefined && { segment }) };
}

export function isSameGrouping(a: Grouping, b: Grouping): boolean {
  return a.together === b.together && a.segment === b.segment;
}

/** The part of a key that chooses its shard. */
export function groupOf({ together, segment = 1 }: Grouping, key: string): string {
  return together === null ? key : (key.split(together, segment)[segment - 1] ?? key);
}

/** How many segments all keys with this prefix have in common. A segment counts only with the separator after it. */
export function wholeSegmentsIn(prefix: string, separator: string): number {
  return prefix.split(separator).length - 1;
}

/** True if all keys with this prefix are in one group. */
export function isOneGroup({ together, segment = 1 }: Grouping, prefix: string): boolean {
  return together !== null && wholeSegmentsIn(prefix, together) >= segment;
}

/** What the keys of a group have in common, for messages. */
export function groupText({ together, segment }: Grouping): string {
  return segment === undefined
    ? `the same beginning, up to the first ${together}`
    : `the same segment ${segment}, counted from 1 with the separator ${together}`;
}
