import { holdersOf, type Shard } from "../../cluster/placement/shard-map.ts";
import { hasFeature } from "../../kernel/features.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import { noteAct } from "../audit.ts";
import type { Context } from "../context.ts";
import { stateOf } from "../local-shard.ts";
import { asRefusal, fromEach, prefixToNote, type Refusal, shardsOfPrefix, stateNow } from "../router/fan-out.ts";
import type { Router } from "../router/router.ts";
import type { Deletion, DeletionStatus } from "../shard/deletions/deletions.ts";
import { KEPT_MS, recordsOfJob } from "../shard/deletions/job-record.ts";
import type { DeletionScope } from "../shard/deletions/scope.ts";
import {
  DELETION_PROGRESS,
  DELETION_START,
  DELETION_TRIAL,
  keysToNote,
  mustDelete,
  newJobId,
  type Progress,
  sumOfParts,
} from "./deletion-ops.ts";
import { asProblem, isEverywhere, readUnmoved } from "./shards.ts";

// Range delete as a long-running job with one part in each shard concerned (shard/deletions). The node that receives a request keeps
// nothing: a job's id names its bucket, so any node can ask the bucket's shards for their parts.

export { DELETION_PROGRESS, DELETION_START, DELETION_TRIAL };

const AGAIN = "delete again";

/** Starts, reports and cancels deletion jobs. */
export class RangeDeletes {
  readonly #router: Router;

  constructor(router: Router) {
    this.#router = router;
    // A shard must learn of jobs whether or not it gets requests.
    router.everywhere.placement?.shards.onOpen((held) => {
      const { deletions } = router.localShard(held);
      held.closers.push(async () => deletions.stop());
    });
  }

  /** Counts the records of the scope. */
  async count(context: Context, scope: DeletionScope): Promise<number> {
    return (await this.#try(context, scope, scope)).reduce((sum, count) => sum + count, 0);
  }

  async begin(context: Context, scope: DeletionScope): Promise<Deletion> {
    const router = this.#router;
    const { everywhere } = router;
    const { bucket, prefix } = scope;
    // Nothing is deleted unless each shard can begin.
    await this.#try(context, scope, null);
    const shards = shardsOfPrefix(router, bucket, prefix);
    const job = { id: newJobId(everywhere, bucket), parts: shards.length };
    const start = async (shard: Shard): Promise<DeletionStatus> => {
      const { id, parts } = await router.one(shard, DELETION_START, context, { ...scope, job });
      const [part] = parts ?? [];
      return part ?? this.#failed(`its holder runs an older version, and deletes as ${id} without a durable job`);
    };
    if (isEverywhere(shards)) return { ...scope, id: job.id, ...sumOfParts(await Promise.all(shards.map(start))) };
    const keys = "prefix" in prefixToNote(router, [bucket], prefix) ? keysToNote(scope) : {};
    noteAct(everywhere, context, "deletion", { bucket, ...keys, operation: job.id });
    const startOrFail = (shard: Shard): Promise<DeletionStatus> =>
      start(shard).catch((error: unknown) => {
        const { slug, message } = asProblem(everywhere, context, error);
        return this.#failed(slug === "outcome-unknown" ? "its holder did not say whether it has begun" : message);
      });
    const parts = await Promise.all(shards.map(async (shard) => inShard(shard, await startOrFail(shard))));
    return { ...scope, id: job.id, ...sumOfParts(parts) };
  }

  #try(context: Context, scope: DeletionScope, counted: DeletionScope | null): Promise<number[]> {
    const router = this.#router;
    mustDelete(context, scope);
    // A holder of an earlier release would ignore the segment, and delete the whole bucket.
    if (scope.segment && !hasFeature(stateOf(router.everywhere), "deletionJobs")) {
      const detail =
        "deleting by segment needs a higher feature level: upgrade all nodes, and run `starling upgrade finalize`";
      throw new ProblemError("level-not-final", detail, { status: 409 });
    }
    const tryShard = (shard: Shard): Promise<number> =>
      router.one(shard, DELETION_TRIAL, context, counted, { mayRepeat: true });
    return readUnmoved(router, () => {
      const shards = shardsOfPrefix(router, scope.bucket, scope.prefix);
      return isEverywhere(shards) ? Promise.all(shards.map(tryShard)) : fromEach(shards, tryShard);
    });
  }

  #failed(why: string): DeletionStatus {
    const nowMs = this.#router.everywhere.env.clock.wallMs();
    return { state: "failed", startedMs: nowMs, finishedMs: nowMs, deleted: 0, problems: [why], waitsFor: [] };
  }

  /** Null if the id names no deletion of keys that the caller may read. */
  async show(context: Context, id: string): Promise<Deletion | null> {
    return (await this.#gather(context, id, false))?.deletion ?? null;
  }

  /** Null if the id names no deletion of keys that the caller may delete. Throws 409 `not-cancellable` if it has ended. */
  async cancel(context: Context, id: string): Promise<Deletion | null> {
    const found = await this.#gather(context, id, true);
    if (!found) return null;
    if (found.isJustCancelled || found.deletion.state === "running") return found.deletion;
    const detail = "only a drain or a deletion that is under way can be cancelled";
    throw new ProblemError("not-cancellable", detail, { status: 409 });
  }

  async #gather(
    context: Context,
    id: string,
    cancels: boolean,
  ): Promise<{ deletion: Deletion; isJustCancelled: boolean } | null> {
    const router = this.#router;
    const bucket = recordsOfJob(id)?.bucket;
    if (bucket === undefined || !context.caller.mayAnyRecord(cancels ? "delete" : "read", bucket)) return null;
    const ask = async (shard: Shard) => ({ shard, response: await this.#askHolders(shard, context, id, cancels) });
    const responses = await readUnmoved(router, () => Promise.all(shardsOfPrefix(router, bucket, "").map(ask)));
    const refusals = responses.flatMap(({ shard, response }) =>
      response instanceof Error ? [{ shard, response }] : [],
    );
    const parts = responses.flatMap(({ shard, response }) =>
      response instanceof Error ? [] : (response?.parts ?? []).map((part) => inShard(shard, part)),
    );
    const [first] = parts;
    if (!first && refusals[0]) throw refusals[0].response;
    if (!first) return null;
    const missing: DeletionStatus[] = [];
    if (parts.length < first.parts && refusals.length > 0)
      missing.push(...refusals.map(({ shard, response }) => this.#unreachable(shard, response, cancels)));
    else if (parts.length < first.parts) {
      // The parts expire one by one.
      if (router.everywhere.env.clock.wallMs() - first.startedMs > KEPT_MS && sumOfParts(parts).state !== "running")
        return null;
      missing.push(this.#failed(`${first.parts - parts.length} of ${first.parts} shards don't have the job: ${AGAIN}`));
    }
    const deletion = { ...first.scope, id, ...sumOfParts([...parts, ...missing]) };
    return { deletion, isJustCancelled: parts.some(({ isJustCancelled }) => isJustCancelled) };
  }

  #unreachable(shard: Shard, { message }: Refusal, cancels: boolean): DeletionStatus {
    const waitsFor = holdersOf(stateNow(this.#router), shard)?.holds ?? [];
    const status = this.#failed(cancels ? `not cancelled: ${message}` : message);
    return inShard(shard, { ...status, state: "running", finishedMs: null, waitsFor, swept: false });
  }

  /** Asks one holder after the other, until one responds. */
  async #askHolders(shard: Shard, context: Context, id: string, cancels: boolean): Promise<Progress | null | Refusal> {
    const router = this.#router;
    const request = { id, cancels, withParts: true };
    if (isEverywhere([shard])) return router.one(shard, DELETION_PROGRESS, context, request);
    const { everywhere } = router;
    const alive = new Set(everywhere.members().flatMap((member) => (member.state === "alive" ? [member.id] : [])));
    const rankOf = (node: string): number => (node === everywhere.replica.node ? 0 : alive.has(node) ? 1 : 2);
    const holders = (holdersOf(stateNow(router), shard)?.holds ?? []).toSorted((a, b) => rankOf(a) - rankOf(b));
    let refusal: Refusal | undefined;
    for (const node of holders) {
      const response = await router.one(shard, DELETION_PROGRESS, context, request, { node }).catch(asRefusal);
      if (!(response instanceof Error)) return response;
      refusal ??= response;
    }
    return refusal ?? new ProblemError("no-holder", `shard ${shard.name} has no holder: try again`, { status: 503 });
  }
}

function inShard<Part extends DeletionStatus>(shard: Shard, part: Part): Part {
  if (isEverywhere([shard])) return part;
  return { ...part, problems: part.problems.map((problem) => `shard ${shard.name}: ${problem}`) };
}
