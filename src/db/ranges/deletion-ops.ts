import { z } from "zod";
import { present } from "../../kernel/assert.ts";
import { toHex } from "../../kernel/bytes.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import { noteAct } from "../audit.ts";
import { defaultLevelOf } from "../consistency/default-level.ts";
import { mustBeReadable } from "../consistency/readiness.ts";
import { followSessionInShard } from "../consistency/write-order.ts";
import type { Context } from "../context.ts";
import type { LocalShard } from "../local-shard.ts";
import type { ShardOp } from "../router/shard-op.ts";
import { asIs, jsonCodec } from "../router/wire.ts";
import type { DeletionPart, DeletionStatus } from "../shard/deletions/deletions.ts";
import { makeJobId } from "../shard/deletions/job-record.ts";
import { type DeletionScope, SEPARATOR, scopeSchema } from "../shard/deletions/scope.ts";
import { isEverywhere } from "./shards.ts";

// What a range delete asks of one shard, and the rights that it needs there.

const STATES = ["running", "failed", "cancelled", "done"] as const;
const texts = z.array(z.string()).readonly();
const outcome = { state: z.enum(STATES), finishedMs: z.number().nullable(), deleted: z.int(), problems: texts };
const part = z.object({
  ...outcome,
  startedMs: z.number(),
  waitsFor: texts,
  swept: z.boolean().optional(),
  scope: scopeSchema,
  parts: z.int(),
  isJustCancelled: z.boolean(),
});
/** Nodes of 0.2.0 neither request nor send `parts`. */
const progress = z.object({ id: z.string(), node: z.string(), ...outcome, parts: z.array(part).exactOptional() });
export type Progress = z.infer<typeof progress>;

/** Counts the records of a scope. With a null scope, it only checks that a deletion can start. */
export const DELETION_TRIAL: ShardOp<DeletionScope | null, number> = {
  name: "deletion-trial",
  isRead: false,
  codec: jsonCodec(asIs<DeletionScope | null>(scopeSchema.nullable()), asIs(z.int())),
  async run(local, _, request) {
    await mustBeReadable(local);
    if (request) return local.deletions.count(request);
    local.deletions.mustHaveRoom();
    return 0;
  },
};

/** Without `job`, the shard's part is a job of its own. */
const start = scopeSchema.extend({ job: z.object({ id: z.string(), parts: z.int() }).exactOptional() });

export const DELETION_START: ShardOp<z.infer<typeof start>, Progress> = {
  name: "deletion-start",
  isRead: false,
  codec: jsonCodec(asIs(start), asIs(progress)),
  async run(local, context, { job, ...scope }) {
    mustDelete(context, scope);
    await mustBeReadable(local);
    const following = followSessionInShard(local, context);
    if (following) await following;
    const { caller, requestId, reason } = context;
    const by = { author: caller.name, requestId, ...(reason !== undefined && { reason }) };
    const { id, parts } = job ?? { id: newJobId(local, scope.bucket), parts: 1 };
    const replicate = defaultLevelOf(local, scope.bucket);
    const wrote = await local.deletions.start(id, { scope, parts, by });
    const where = isEverywhere([local.shard]) ? {} : { shard: local.shard.name };
    noteAct(local, context, "deletion", { bucket: scope.bucket, ...keysToNote(scope), ...where, operation: id });
    const begun = await local.deletions.find(id, () => true);
    // The job runs even if it doesn't reach the bucket's level now. Its status names the nodes that don't have it.
    await replicate([wrote]).catch((error: unknown) => {
      if (!(error instanceof ProblemError && error.slug === "level-not-met")) throw error;
    });
    return progressOf(local, id, begun, job !== undefined);
  },
};

const query = z.object({ id: z.string(), cancels: z.boolean(), withParts: z.boolean().exactOptional() });
const progressCodec = jsonCodec(asIs(query), asIs(progress.nullable()));

/** Null if the shard has no part of the job, or the caller has no right to its scope. */
export const DELETION_PROGRESS: ShardOp<z.infer<typeof query>, Progress | null> = {
  name: "deletion-progress",
  isRead: true,
  codec: {
    ...progressCodec,
    request: (request) => ({ ...progressCodec.request(request), method: request.cancels ? "DELETE" : "GET" }),
  },
  async run(local, context, { id, cancels, withParts = false }) {
    const parts = await local.deletions.find(id, (scope) => may(context, cancels ? "delete" : "read", scope), cancels);
    return parts.length > 0 ? progressOf(local, id, parts, withParts) : null;
  },
};

function progressOf({ replica }: LocalShard, id: string, parts: DeletionPart[], withParts: boolean): Progress {
  const { state, finishedMs, deleted, problems } = sumOfParts(parts);
  return { id, node: replica.node, state, finishedMs, deleted, problems, ...(withParts && { parts }) };
}

export function sumOfParts(parts: readonly DeletionStatus[]): DeletionStatus {
  const has = (state: DeletionStatus["state"]): boolean => parts.some((part) => part.state === state);
  const state = present(STATES.find(has), "a deletion has a part");
  const swept = parts.map((part) => (part.state === "running" ? part.swept : part.state === "done"));
  const startedMs = Math.min(...parts.map((part) => part.startedMs));
  return {
    state,
    startedMs,
    // The clock of the node that has ended a part may be behind.
    finishedMs: state === "running" ? null : Math.max(startedMs, ...parts.map((part) => part.finishedMs ?? 0)),
    deleted: parts.reduce((sum, { deleted }) => sum + deleted, 0),
    problems: [...new Set(parts.flatMap(({ problems }) => problems))],
    waitsFor: [...new Set(parts.flatMap(({ waitsFor }) => waitsFor))].sort(),
    swept: swept.includes(undefined) ? undefined : swept.every(Boolean),
  };
}

export function newJobId({ env }: LocalShard, bucket: string): string {
  return makeJobId(toHex(env.secretBytes(8)), bucket);
}

/** What the audit log says about the keys of a scope. */
export function keysToNote({ prefix, segment }: DeletionScope): Record<string, string | number> {
  return segment ? { segment: segment.position, name: segment.name } : { prefix };
}

/** True if the caller has the right on every key that the scope can match. */
function may({ caller }: Context, verb: "read" | "delete" | "some write", scope: DeletionScope): boolean {
  const { bucket, segment } = scope;
  if (segment?.position !== 1) return caller.mayPrefix(verb, scope);
  const { name } = segment;
  return caller.mayRecord(verb, bucket, name) && caller.mayPrefix(verb, { bucket, prefix: name + SEPARATOR });
}

/** Throws 403 unless the caller may delete all keys of the scope, whatever their fields. Skipping keys would falsely report "done". */
export function mustDelete(context: Context, scope: DeletionScope): void {
  const { caller } = context;
  caller.mustAnyRecord("write", scope.bucket);
  if (may(context, "delete", scope)) return;
  const where = `all keys ${scope.segment ? "that can have this segment" : "with this prefix"} in bucket ${scope.bucket}`;
  if (!may(context, "some write", scope)) throw caller.lacks("write", where);
  throw caller.lacks("delete", `${where}, without conditions on fields`);
}
