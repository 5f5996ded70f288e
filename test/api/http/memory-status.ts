import { dotKey, type PartitionState, type Row } from "../../../crdt/index.ts";
import { toHex, utf8 } from "../../../src/kernel/bytes.ts";
import { Histogram } from "../../../src/kernel/histogram.ts";
import type { NodeId, Region } from "../../../src/kernel/ids.ts";
import type {
  ClientWrite,
  RepairProgress,
  ReplicaSizes,
  ReplicaStatus,
  WriteResult,
} from "../../../src/replica/api.ts";
import type { ChangesOptions } from "../../../src/replica/read/changed-keys.ts";
import type { ReplicaSet } from "../../../src/replica/types/replica-set.ts";
import type { TestEnv } from "./test-env.ts";

/** What a status says of the records. */
export function recordsOf(
  rows: readonly { readonly partition: number; readonly row: Row }[],
  partitions: readonly PartitionState[],
  { env }: TestEnv,
): Pick<ReplicaStatus, "records" | "digest" | "partitions"> {
  const dots = rows.flatMap(({ row }) => [...row.cells.values()].map(({ dot }) => dotKey(dot))).sort();
  return {
    records: rows.length,
    digest: toHex(env.sha256(utf8(dots.join(" "))).slice(0, 16)),
    partitions: partitions.map(({ vector, floor }, partition) => ({
      partition,
      records: rows.filter((row) => row.partition === partition).length,
      digest: "0".repeat(32),
      vector,
      floor,
      damagedLeaves: 0,
    })),
  };
}

/** Nothing waits, and nobody copies. */
export const IDLE: Pick<
  ReplicaStatus,
  "commitSeconds" | "cacheReads" | "copies" | "queueDepth" | "earlyEntries" | "badEntries" | "journalBytes" | "disk"
> = {
  commitSeconds: new Histogram(),
  cacheReads: { hits: 0, misses: 0 },
  copies: { served: 0, refused: 0 },
  queueDepth: 0,
  earlyEntries: 0,
  badEntries: [],
  journalBytes: 0,
  disk: { level: "ample", freeBytes: null },
};

export function sizesAt({ nowMs }: TestEnv): ReplicaSizes {
  return { dataBytes: 4_096, logBytes: 512, logOldestMs: nowMs - 60_000 };
}

/** A peer that is reached and lacks nothing. */
export function healthyPeer(node: NodeId, region: Region, { nowMs }: TestEnv): ReplicaStatus["peers"][number] {
  return {
    node,
    region,
    link: "up",
    address: "127.0.0.1:7013",
    lastSyncMs: nowMs - 1_500,
    differences: 0,
    sumDifferences: 0,
    lagEntries: 0,
    behindEntries: 0,
    via: null,
    stalenessMs: 1_500,
    sentBytes: 10,
    receivedBytes: 20,
    rttMs: 1.5,
    phi: 0.3,
    gray: [],
    heardMs: nowMs - 500,
    isSilent: false,
  };
}

/** A repair that found nothing wrong. */
export function doneRepair({ nowMs }: TestEnv): RepairProgress {
  return {
    id: "repair-1",
    state: "done",
    startedMs: nowMs,
    finishedMs: nowMs,
    partitionsDone: 64,
    partitionsTotal: 64,
    damagedLeaves: 0,
    healedLeaves: 0,
    repairedRows: 0,
    problems: [],
  };
}

export function seenDots(row: Row, seen: ClientWrite["seen"]): "blind" | WriteResult["dots"] {
  if (seen === "blind") return seen;
  if ("dots" in seen) return seen.dots;
  return [...row.cells.values()].map(({ dot }) => dot).filter((dot) => seen.vector.covers(dot));
}

/** For changes as they come: nothing is told of what was before. */
export function unlogged(states: readonly PartitionState[], owners: ReplicaSet, test: TestEnv): ChangesOptions {
  const partitions = states.map((state) => ({ state, shown: new Map(), stable: null }));
  const ends = { nowMs: () => test.nowMs, async *between() {} };
  const events = { awaitingPurge: () => [] };
  return { store: { readLogOf: async () => [] }, partitions, owners, clock: test.env.clock, ends, events };
}
