import { z } from "@hono/zod-openapi";

// Schemas of the responses about Raft: the leader, the state of the group, and snapshots.

const count = z.int().min(0);
const ms = z.number().nullable();

export const leader = z
  .object({
    leader: z.string(),
    term: count,
    region: z.string().nullable(),
    client: z.string().nullable(),
    self: z.boolean(),
  })
  .openapi("Leader");
const latencies = z.object({
  count,
  totalMs: z.number(),
  p50Ms: z.number().nullable(),
  p99Ms: z.number().nullable(),
  maxMs: z.number().nullable(),
});
export const consensus = z
  .object({
    node: z.string(),
    state: z.enum(["empty", "waiting", "aside", "running", "damaged", "failed", "stopped"]),
    reason: z.string().nullable(),
    role: z.string(),
    term: count,
    leader: z.string().nullable(),
    voters: z.array(z.string()),
    outgoingVoters: z.array(z.string()),
    learners: z.array(z.string()),
    indexes: z.object({ last: count, committed: count, applied: count, first: count, snapshot: z.int() }),
    followers: z.array(
      z.object({
        node: z.string(),
        isLearner: z.boolean(),
        state: z.string(),
        match: count,
        lagEntries: z.int(),
        isActive: z.boolean(),
      }),
    ),
    links: z.array(
      z.object({ node: z.string(), isUp: z.boolean(), rttMs: ms, dropped: count, reason: z.string().nullable() }),
    ),
    figures: z
      .object({ proposalMs: latencies, saveMs: latencies, snapshotMs: latencies })
      .catchall(z.number().nullable()),
    autopilot: z
      .object({
        on: z.boolean(),
        deadAfterMs: count,
        stabiliseMs: count,
        votersMax: count,
        removeAfterMs: count.optional(),
        advice: z.string().nullable(),
      })
      .nullable(),
    config: z.object({ version: count.nullable(), hash: z.string().nullable() }),
  })
  .openapi("Consensus");
export const snapshot = z
  .object({ node: z.string(), index: count, bytes: count, isNew: z.boolean() })
  .openapi("Snapshot");
