import type { ControlState } from "../../../../src/core/metadata/state.ts";
import { type Cell, type Cells, KEPT, leftOut } from "./cells.ts";

export interface Field {
  /** For the manual. */
  readonly name: string;
  readonly cells: Cells;
}

const NOT_EXPORTED = leftOut("An export has records only.", /leaves out the configuration/);

function field(name: string, restoreInto: Cell = KEPT.restoreInto): Field {
  return { name, cells: { ...KEPT, restoreInto, exportImport: NOT_EXPORTED } };
}

const OF_THE_CLUSTER = leftOut(
  "A restored cluster is a new one. It has its own id, certificates and members, and the newest feature level.",
  /the new cluster has its own id, certificates and members, and the newest feature level/,
);
const unfinished = (says: RegExp): Cell =>
  leftOut("Work that was under way doesn't go on. The command says how to begin it again.", says);

/** One row for each field of the agreed configuration. The fields of their entries stand in full-state.ts. */
export const FIELDS: Readonly<Record<keyof ControlState, Field>> = {
  buckets: field("settings of buckets"),
  declaredBucketsOnly: field("the refusal of writes to undeclared buckets"),
  policies: field("policies, with their history"),
  tables: field("tables"),
  schemas: field("schemas of records, with their history"),
  texts: field("texts of applications, with their history"),
  roles: field("roles, with their history"),
  apiTokens: field("tokens of clients"),
  issuers: field("issuers"),
  limits: field("limits of callers"),
  bucketKeys: field("keys of encrypted buckets"),
  keyReleases: field("how far the keys of dropped buckets have expired"),
  foldsSinceMs: field("the time since which counters fold"),
  defaultKey: field("the encryption of all new buckets"),
  homes: field("homes"),
  pins: field("the homes of buckets that have moved"),
  sharding: field("which holder answers reads, the numbers of shards, and a resharding that is under way"),
  endedMoves: field("the list of finished moves"),
  endedDrops: field("the list of finished drops"),
  autopilot: field("settings of autopilot"),
  placement: field("how many nodes must stay"),
  partitionBits: field("the number of partitions"),
  version: field("the version of the configuration, which only grows"),
  moves: field("moves that are under way", unfinished(/the move of bucket \S+ is not resumed/)),
  drops: field("drops that are under way", unfinished(/the drop of bucket \S+ is not resumed/)),
  cluster: field("the cluster's id", OF_THE_CLUSTER),
  founding: field("the id of the first Raft log", OF_THE_CLUSTER),
  featureLevel: field("the feature level", OF_THE_CLUSTER),
  members: field("members and voters", OF_THE_CLUSTER),
  followers: field("followers", OF_THE_CLUSTER),
  removed: field("former members", OF_THE_CLUSTER),
  endedRuns: field("which runs of members have ended", OF_THE_CLUSTER),
  joinTokens: field("join tokens", OF_THE_CLUSTER),
  security: field("the cluster's authority and gossip keys", OF_THE_CLUSTER),
  restoredFrom: field("the backups and the time from which a cluster with homes was restored", OF_THE_CLUSTER),
  keys: field("references to keys of nodes", OF_THE_CLUSTER),
};
