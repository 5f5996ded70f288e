import { rfc3339 } from "../../db/api.ts";
import type { HttpDeps } from "../http/deps.ts";
import { type Finding, type MayRead, named, warning } from "./finding.ts";
import { replicasOf } from "./shards.ts";

// The health check for counts that arrived after their counter had folded their runs.

/** Null unless this node has ignored counts recently. */
export function countersFinding(deps: Pick<HttpDeps, "replica" | "placement">, mayRead: MayRead): Finding | null {
  const records = replicasOf(deps).flatMap((replica) => replica.ignoredCounts.recent());
  if (records.length === 0) return null;
  const keys = records
    .filter(({ bucket }) => mayRead(bucket))
    .map(({ bucket, key }) => `${bucket}/${JSON.stringify(key)}`);
  const last = rfc3339(Math.max(...records.map(({ atMs }) => atMs)));
  return warning(
    `counts from a disk or backup that was away for over 30 days were ignored, last at ${last}${keys.length > 0 ? `, in ${named(keys)}` : ""}. Find \`counter.counts-ignored\` in this node's log, and add the missing amounts with increments`,
  );
}
