import { z } from "zod";
import { EVERYWHERE, holdersOf, type Shard } from "../../cluster/placement/shard-map.ts";
import { present } from "../../kernel/assert.ts";
import { toHex } from "../../kernel/bytes.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import { noteAct } from "../audit.ts";
import { defaultLevelOf } from "../consistency/default-level.ts";
import { mustBeReadable } from "../consistency/readiness.ts";
import { followSessionInShard } from "../consistency/write-order.ts";
import type { Context } from "../context.ts";
import { asRefusal, fromEach, prefixToNote, shardsOfPrefix, stateNow } from "../router/fan-out.ts";
import type { Router } from "../router/router.ts";
import type { ShardOp } from "../router/shard-op.ts";
import { asIs, jsonCodec } from "../router/wire.ts";
import { type Deletion, type DeletionScope, REMEMBERED } from "../shard/deletions.ts";
import { asProblem, isEverywhere, readUnmoved } from "./shards.ts";

// Range delete as a long-running operation: one holder of each shard runs a deletion. The node that received the request remembers those
// holders, and queries them whenever its client polls for progress.

/** A holder that hasn't responded for this long is considered lost, and its deletion failed. */
export const SILENT_MS_MAX = 30_000;

const scope = z.object({ bucket: z.string(), prefix: z.string() });
const progress = z.object({
  id: z.string(),
  node: z.string(),
  state: z.enum(["running", "done", "failed", "cancelled"]),
  finishedMs: z.number().nullable(),
  deleted: z.int(),
  problems: z.array(z.string()).readonly(),
});
type Progress = z.infer<typeof progress>;

/** Counts the records that a deletion would remove. With a null scope, it only checks that a deletion can start. */
export const DELETION_TRIAL: ShardOp<DeletionScope | null, number> = {
  name: "deletion-trial",
  isRead: false,
  codec: jsonCodec(asIs<DeletionScope | null>(scope.nullable()), asIs(z.int())),
  async run(local, _, request) {
    await mustBeReadable(local);
    if (request) return local.deletions.count(request);
    local.deletions.mustHaveRoom();
    return 0;
  },
};

export const DELETION_START: ShardOp<DeletionScope, Progress> = {
  name: "deletion-start",
  isRead: false,
  codec: jsonCodec(asIs<DeletionScope>(scope), asIs(progress)),
  async run(local, context, request) {
    mustDelete(context, request);
    await mustBeReadable(local);
    const following = followSessionInShard(local, context);
    if (following) await following;
    const { caller, requestId, reason } = context;
    const by = { author: caller.name, requestId, ...(reason !== undefined && { reason }) };
    const deletion = local.deletions.start(request, by, defaultLevelOf(local, request.bucket));
    const where = isEverywhere([local.shard]) ? {} : { shard: local.shard.name };
    noteAct(local, context, "deletion", { ...request, ...where, operation: deletion.id });
    return progressOf(deletion, local.replica.node);
  },
};

const progressCodec = jsonCodec(asIs(z.object({ id: z.string(), cancels: z.boolean() })), asIs(progress.nullable()));

/** Null if the holder doesn't know the deletion. */
export const DELETION_PROGRESS: ShardOp<{ id: string; cancels: boolean }, Progress | null> = {
  name: "deletion-progress",
  isRead: true,
  codec: {
    ...progressCodec,
    request: (request) => ({ ...progressCodec.request(request), method: request.cancels ? "DELETE" : "GET" }),
  },
  async run({ deletions, replica }, _, { id, cancels }) {
    if (cancels) deletions.cancel(id);
    const deletion = deletions.find(id);
    return deletion ? progressOf(deletion, replica.node) : null;
  },
};

function progressOf({ id, state, finishedMs, deleted, problems }: Deletion, node: string): Progress {
  return { id, node, state, finishedMs, deleted, problems };
}

/** Throws 403 unless the caller may delete all keys of the scope, whatever their fields. Skipping keys would falsely report "done". */
function mustDelete({ caller }: Context, scope: DeletionScope): void {
  caller.mustAnyRecord("write", scope.bucket);
  if (caller.mayPrefix("delete", scope)) return;
  const where = `all keys with this prefix in bucket ${scope.bucket}`;
  if (!caller.mayPrefix("some write", scope)) throw caller.lacks("write", where);
  throw caller.lacks("delete", `${where}, without conditions on fields`);
}

interface Part {
  readonly shard: Shard;
  progress: Progress;
  /** Since when the holder has not responded (monotonic). */
  silentSinceMs: number | null;
}

interface Operation extends DeletionScope {
  readonly id: string;
  readonly startedMs: number;
  readonly parts: readonly Part[];
  isCancelled: boolean;
}

/** The range deletes that clients have begun at this node. */
export class RangeDeletes {
  readonly #router: Router;
  /** Only the deletions in homes. A deletion of data without a home is its own operation, and its shard remembers it. */
  readonly #operations = new Map<string, Operation>();

  constructor(router: Router) {
    this.#router = router;
  }

  /** Counts the records that `begin` would remove. */
  async count(context: Context, { bucket, prefix }: DeletionScope): Promise<number> {
    const request = { bucket, prefix };
    return sumOf(await this.#try(context, request, request));
  }

  async begin(context: Context, { bucket, prefix }: DeletionScope): Promise<Deletion> {
    const router = this.#router;
    const { everywhere } = router;
    const request = { bucket, prefix };
    // Nothing is deleted unless each shard can begin.
    await this.#try(context, request, null);
    const shards = shardsOfPrefix(router, bucket, prefix);
    if (isEverywhere(shards)) {
      const begun = await router.one(EVERYWHERE, DELETION_START, context, request);
      return { ...present(everywhere.deletions.find(begun.id), "it has just begun"), ...begun };
    }
    const id = `delete-${toHex(everywhere.env.secretBytes(8))}`;
    const startedMs = everywhere.env.clock.wallMs();
    noteAct(everywhere, context, "deletion", { bucket, ...prefixToNote(router, [bucket], prefix), operation: id });
    const parts = await Promise.all(shards.map((shard) => this.#start(shard, context, request)));
    const operation = { ...request, id, startedMs, parts, isCancelled: false };
    this.#remember(operation);
    return summaryOf(operation);
  }

  #try(context: Context, request: DeletionScope, counted: DeletionScope | null): Promise<number[]> {
    const router = this.#router;
    mustDelete(context, request);
    const tryShard = (shard: Shard): Promise<number> =>
      router.one(shard, DELETION_TRIAL, context, counted, { mayRepeat: true });
    return readUnmoved(router, () => {
      const shards = shardsOfPrefix(router, request.bucket, request.prefix);
      return isEverywhere(shards) ? Promise.all(shards.map(tryShard)) : fromEach(shards, tryShard);
    });
  }

  async #start(shard: Shard, context: Context, request: DeletionScope): Promise<Part> {
    const begun = await this.#router
      .one(shard, DELETION_START, context, request)
      .catch((error: unknown) => asProblem(this.#router.everywhere, context, error));
    if (!(begun instanceof Error)) return { shard, progress: begun, silentSinceMs: null };
    const why = begun.slug === "outcome-unknown" ? "its holder did not say whether it has begun" : begun.message;
    return { shard, progress: this.#failed({ id: "", node: "", deleted: 0 }, why), silentSinceMs: null };
  }

  #failed({ id, node, deleted }: Pick<Progress, "id" | "node" | "deleted">, why: string): Progress {
    const finishedMs = this.#router.everywhere.env.clock.wallMs();
    return { id, node, deleted, state: "failed", finishedMs, problems: [why] };
  }

  /** A deletion that nobody polls appears to run forever, so running deletions may be evicted too. */
  #remember(operation: Operation): void {
    const all = [...this.#operations.values()];
    const old = all.find((known) => stateOf(known) !== "running") ?? all[0];
    if (old && all.length >= REMEMBERED) this.#operations.delete(old.id);
    this.#operations.set(operation.id, operation);
  }

  #find(id: string): Operation | undefined {
    const { deletions, replica } = this.#router.everywhere;
    const own = deletions.find(id);
    if (!own) return this.#operations.get(id);
    const part = { shard: EVERYWHERE, progress: progressOf(own, replica.node), silentSinceMs: null };
    return { ...own, parts: [part], isCancelled: false };
  }

  /** Null if the id names no deletion of keys that the caller may read. */
  async show(context: Context, id: string): Promise<Deletion | null> {
    const operation = this.#find(id);
    if (!operation || !context.caller.mayPrefix("read", operation)) return null;
    await this.#poll(operation, context);
    return summaryOf(operation);
  }

  /** Null if the id names no deletion of keys that the caller may delete. Throws 409 `not-cancellable` if it has ended. */
  async cancel(context: Context, id: string): Promise<Deletion | null> {
    const operation = this.#find(id);
    if (!operation || !context.caller.mayPrefix("delete", operation)) return null;
    const running = operation.parts.filter(({ progress }) => progress.state === "running");
    operation.isCancelled = true;
    await this.#poll(operation, context);
    if (running.some(({ progress }) => progress.state === "running" || progress.state === "cancelled"))
      return summaryOf(operation);
    const detail = "only a drain or a deletion that is under way can be cancelled";
    throw new ProblemError("not-cancellable", detail, { status: 409 });
  }

  /** Updates the progress of each part. A holder that missed the cancellation receives it with the next poll. */
  async #poll({ parts, isCancelled: cancels }: Operation, context: Context): Promise<void> {
    const pollPart = async (part: Part): Promise<void> => {
      const { id, node } = part.progress;
      const response = await this.#router
        .one(part.shard, DELETION_PROGRESS, context, { id, cancels }, { node, isAboutShard: true })
        .catch(asRefusal);
      if (part.progress.state !== "running") {
        if (response && !(response instanceof Error) && response.deleted > part.progress.deleted)
          part.progress = { ...part.progress, deleted: response.deleted };
        return;
      }
      if (response instanceof Error) return this.#noteSilence(part);
      part.silentSinceMs = null;
      part.progress = response ?? this.#failed(part.progress, `${node} has restarted, or has forgotten it: ${AGAIN}`);
    };
    // A cancelled deletion still adds the page that it was writing to its count.
    await Promise.all(parts.filter(({ progress }) => ["running", "cancelled"].includes(progress.state)).map(pollPart));
  }

  #noteSilence(part: Part): void {
    const { node } = part.progress;
    const nowMs = this.#router.everywhere.env.clock.monotonicMs();
    part.silentSinceMs ??= nowMs;
    if (!holdersOf(stateNow(this.#router), part.shard)?.holds.includes(node))
      part.progress = this.#failed(part.progress, `${node} no longer holds it: ${AGAIN}`);
    else if (nowMs - part.silentSinceMs >= SILENT_MS_MAX)
      part.progress = this.#failed(part.progress, `${node} doesn't answer, and may still be deleting: ${AGAIN}`);
    else part.progress = { ...part.progress, problems: [`${node} doesn't answer`] };
  }
}

const AGAIN = "delete again to be sure";

function stateOf({ parts }: Operation): Deletion["state"] {
  const has = (state: Deletion["state"]): boolean => parts.some(({ progress }) => progress.state === state);
  return present((["running", "failed", "cancelled", "done"] as const).find(has), "a deletion has a part");
}

function summaryOf(operation: Operation): Deletion {
  const { id, bucket, prefix, startedMs, parts } = operation;
  const state = stateOf(operation);
  // The holders' clocks may be behind this node's.
  const ends = [startedMs, ...parts.map(({ progress }) => progress.finishedMs ?? 0)];
  return {
    id,
    bucket,
    prefix,
    state,
    startedMs,
    finishedMs: state === "running" ? null : Math.max(...ends),
    deleted: sumOf(parts.map(({ progress }) => progress.deleted)),
    problems: parts.flatMap(({ shard, progress: { problems } }) =>
      isEverywhere([shard]) ? problems : problems.map((problem) => `shard ${shard.name}: ${problem}`),
    ),
  };
}

function sumOf(counts: readonly number[]): number {
  return counts.reduce((sum, count) => sum + count, 0);
}
