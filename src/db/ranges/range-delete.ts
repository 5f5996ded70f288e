import { z } from "@hono/zod-openapi";
import { jsonResponse, noteAct } from "../../api/http/handler/api.ts";
import type { Addressed } from "../../api/http/homes/carried.ts";
import { askPart, type PartCall } from "../../api/http/homes/records/parts.ts";
import type { ShardCalls } from "../../api/http/homes/shard-calls.ts";
import { deletionView, mustDelete, scopeOf } from "../../api/http/records/deleting.ts";
import { reasonOf } from "../../api/http/request/reason.ts";
import { checkParameters, flagOf, type HttpRequest, parseQuery } from "../../api/http/request/request.ts";
import { holdersOf, type Shard } from "../../cluster/placement/shard-map.ts";
import { present } from "../../core/kernel/assert.ts";
import { toHex } from "../../core/kernel/bytes.ts";
import { ProblemError } from "../../core/kernel/problem-error.ts";
import { mustBeReadable } from "../consistency/readiness.ts";
import { asRefusal, fromEach, prefixToNote, shardsOfPrefix, stateNow, whileUnmoved } from "../router/fan-out.ts";
import { type Deletion, type DeletionScope, REMEMBERED } from "./deletions.ts";

// `DELETE /v1/kv/{bucket}` for a bucket in a home: one holder of each shard runs a deletion. The node that took the call remembers
// where they run, and asks them when its client asks.

/** A holder that hasn't answered for this long counts as lost, and its deletion as failed. */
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

/** Counts the records that a deletion would remove. With null it only makes sure that a deletion can begin. */
export const DELETION_TRIAL: PartCall<DeletionScope | null, number> = {
  name: "deletion-trial",
  question: scope.nullable(),
  answer: z.int(),
  async run(api, _, asked) {
    await mustBeReadable(api);
    if (asked) return api.deletions.count(asked);
    api.deletions.mustHaveRoom();
    return 0;
  },
};

export const DELETION_START: PartCall<DeletionScope, Progress> = {
  name: "deletion-start",
  question: scope,
  answer: progress,
  async run(api, call, asked) {
    mustDelete(call, asked);
    await mustBeReadable(api);
    const reason = reasonOf(call.headers.get("starling-reason"));
    const by = { author: call.caller.name, requestId: call.id, ...(reason !== undefined && { reason }) };
    const deletion = api.deletions.start(asked, by);
    noteAct(api, call, "deletion", { ...asked, shard: api.shard.name, operation: deletion.id });
    return progressOf(deletion, api.replica.node);
  },
};

/** Null if the holder doesn't know the deletion. */
export const DELETION_PROGRESS: PartCall<{ id: string; cancels: boolean }, Progress | null> = {
  name: "deletion-progress",
  question: z.object({ id: z.string(), cancels: z.boolean() }),
  answer: progress.nullable(),
  async run({ deletions, replica }, _, { id, cancels }) {
    if (cancels) deletions.cancel(id);
    const deletion = deletions.find(id);
    return deletion ? progressOf(deletion, replica.node) : null;
  },
};

function progressOf({ id, state, finishedMs, deleted, problems }: Deletion, node: string): Progress {
  return { id, node, state, finishedMs, deleted, problems };
}

interface Part {
  readonly shard: Shard;
  progress: Progress;
  /** Since when the holder hasn't answered (monotonic). */
  silentSinceMs: number | null;
}

interface Spread extends DeletionScope {
  readonly id: string;
  readonly startedMs: number;
  readonly parts: readonly Part[];
  isCancelled: boolean;
}

/** The deletions in homes that clients have begun at this node. */
export class SpreadDeletions {
  readonly #calls: ShardCalls;
  readonly #known = new Map<string, Spread>();

  constructor(calls: ShardCalls) {
    this.#calls = calls;
  }

  async begin({ call, named: bucket }: Addressed): Promise<Response> {
    const calls = this.#calls;
    const { api } = calls;
    const query = parseQuery(call.search);
    const asked = scopeOf(call, bucket, query);
    reasonOf(call.headers.get("starling-reason"));
    const question = flagOf(query, "dryRun") ? asked : null;
    // Nothing is deleted unless each shard can begin.
    const counts = await whileUnmoved(calls.router, () =>
      fromEach(shardsOfPrefix(calls.router, bucket, asked.prefix), (shard) =>
        askPart(calls, DELETION_TRIAL, { shard, call, question, mayRepeat: true }),
      ),
    );
    if (question) return jsonResponse(api, call, { ...asked, dryRun: true, records: sumOf(counts) });
    const id = `delete-${toHex(api.env.secretBytes(8))}`;
    const startedMs = api.env.clock.wallMs();
    noteAct(api, call, "deletion", { bucket, ...prefixToNote(calls.router, [bucket], asked.prefix), operation: id });
    const shards = shardsOfPrefix(calls.router, bucket, asked.prefix);
    const parts = await Promise.all(shards.map((shard) => this.#start(shard, call, asked)));
    const spread = { ...asked, id, startedMs, parts, isCancelled: false };
    this.#remember(spread);
    return jsonResponse(api, call, viewOf(spread), { status: 202, headers: { location: `/v1/operations/${id}` } });
  }

  async #start(shard: Shard, call: HttpRequest, question: DeletionScope): Promise<Part> {
    const begun = await askPart(this.#calls, DELETION_START, { shard, call, question }).catch(asRefusal);
    if (!(begun instanceof Error)) return { shard, progress: begun, silentSinceMs: null };
    const why = begun.slug === "outcome-unknown" ? "its holder did not say whether it has begun" : begun.message;
    return { shard, progress: this.#failed({ id: "", node: "", deleted: 0 }, why), silentSinceMs: null };
  }

  #failed({ id, node, deleted }: Pick<Progress, "id" | "node" | "deleted">, why: string): Progress {
    return { id, node, deleted, state: "failed", finishedMs: this.#calls.api.env.clock.wallMs(), problems: [why] };
  }

  /** A deletion that nobody asks about seems to run for ever, so such a one may be forgotten too. */
  #remember(spread: Spread): void {
    const all = [...this.#known.values()];
    const old = all.find((one) => stateOf(one) !== "running") ?? all[0];
    if (old && all.length >= REMEMBERED) this.#known.delete(old.id);
    this.#known.set(spread.id, spread);
  }

  /** `GET /v1/operations/{id}`; null if the id names something else. */
  show({ call, named }: Addressed): Promise<Response> | null {
    const spread = this.#known.get(named);
    if (!spread || !call.caller.mayPrefix("read", spread)) return null;
    checkParameters(parseQuery(call.search), []);
    return this.#ask(spread, call).then(() => jsonResponse(this.#calls.api, call, viewOf(spread)));
  }

  /** `DELETE /v1/operations/{id}`; null if the id names something else. */
  cancel({ call, named }: Addressed): Promise<Response> | null {
    const spread = this.#known.get(named);
    if (!spread || !call.caller.mayPrefix("write", spread)) return null;
    const running = spread.parts.filter(({ progress }) => progress.state === "running");
    spread.isCancelled = true;
    return this.#ask(spread, call).then(() => {
      if (running.some(({ progress }) => progress.state === "running" || progress.state === "cancelled"))
        return jsonResponse(this.#calls.api, call, viewOf(spread));
      const detail = "only a drain or a deletion that is under way can be cancelled";
      throw new ProblemError("not-cancellable", detail, { status: 409 });
    });
  }

  /** A holder that has missed the cancelling gets it with the next question. */
  async #ask({ parts, isCancelled: cancels }: Spread, call: HttpRequest): Promise<void> {
    const ask = async (part: Part): Promise<void> => {
      const { id, node } = part.progress;
      const asked = { shard: part.shard, call, question: { id, cancels }, node, mayRepeat: true, isAboutShard: true };
      const said = await askPart(this.#calls, DELETION_PROGRESS, asked).catch(asRefusal);
      if (part.progress.state !== "running") {
        if (said && !(said instanceof Error) && said.deleted > part.progress.deleted)
          part.progress = { ...part.progress, deleted: said.deleted };
        return;
      }
      if (said instanceof Error) return this.#noteSilence(part);
      part.silentSinceMs = null;
      part.progress = said ?? this.#failed(part.progress, `${node} has restarted, or has forgotten it: ${AGAIN}`);
    };
    // A cancelled deletion still counts the page that it was writing.
    await Promise.all(parts.filter(({ progress }) => ["running", "cancelled"].includes(progress.state)).map(ask));
  }

  #noteSilence(part: Part): void {
    const { node } = part.progress;
    const nowMs = this.#calls.api.env.clock.monotonicMs();
    part.silentSinceMs ??= nowMs;
    if (!holdersOf(stateNow(this.#calls.router), part.shard)?.holds.includes(node))
      part.progress = this.#failed(part.progress, `${node} no longer holds it: ${AGAIN}`);
    else if (nowMs - part.silentSinceMs >= SILENT_MS_MAX)
      part.progress = this.#failed(part.progress, `${node} doesn't answer, and may still be deleting: ${AGAIN}`);
    else part.progress = { ...part.progress, problems: [`${node} doesn't answer`] };
  }
}

const AGAIN = "delete again to be sure";

function stateOf({ parts }: Spread): Deletion["state"] {
  const has = (state: Deletion["state"]): boolean => parts.some(({ progress }) => progress.state === state);
  return present((["running", "failed", "cancelled", "done"] as const).find(has), "a deletion has a part");
}

function viewOf(spread: Spread): ReturnType<typeof deletionView> {
  const { parts } = spread;
  const state = stateOf(spread);
  // The holders' clocks may be behind this node's.
  const ends = [spread.startedMs, ...parts.map(({ progress }) => progress.finishedMs ?? 0)];
  return deletionView({
    ...spread,
    state,
    finishedMs: state === "running" ? null : Math.max(...ends),
    deleted: sumOf(parts.map(({ progress }) => progress.deleted)),
    problems: parts.flatMap(({ shard, progress }) => progress.problems.map((one) => `shard ${shard.name}: ${one}`)),
  });
}

function sumOf(counts: readonly number[]): number {
  return counts.reduce((sum, count) => sum + count, 0);
}
