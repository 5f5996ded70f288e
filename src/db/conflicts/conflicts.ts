import { ProblemError } from "../../kernel/problem-error.ts";
import type { ConflictChange } from "../../replica/api.ts";
import type { RowKey } from "../../storage/store.ts";
import { mustBeReadable } from "../consistency/readiness.ts";
import type { Context } from "../context.ts";
import { checkBucket, checkKey } from "../keys.ts";
import type { LocalShard } from "../local-shard.ts";
import type { Router } from "../router/router.ts";
import { RawJson, type View } from "../values/json.ts";
import { type EventFilter, eventsOf, type Listener, MergedEvents, StreamCount } from "./events.ts";
import { explainKey } from "./explain.ts";
import { type FieldFilter, fieldSummaryOf } from "./field-counts.ts";
import {
  type ConflictQuery,
  conflictsPage,
  filterOf,
  getConflict,
  joinCounts,
  summaryOf,
  summaryView,
} from "./listing.ts";
import { type MergedPage, mergedPage } from "./merged-pages.ts";
import type { Outcome } from "./open-conflict.ts";
import { type BulkResolution, type ResolveRequest, type Rule, resolveConflict, settleByRule } from "./resolve.ts";
import { callAll, isLocal, omissionsView, type Scope, scopeOf } from "./scope.ts";
import { COUNTS, EVENTS, FIELD_COUNTS, PAGE, SETTLE, SIMULATE } from "./shard-ops.ts";
import { addTallies, type Differences, NO_TALLIES, type SimulationRequest, totalsOf } from "./simulation.ts";
import { getSettled, type UndoRequest, undoSettling } from "./undo.ts";

/** These writes take no idempotency key, so they must not be retried at a second holder. */
const NO_REPEAT = { mayRepeat: false };

/** Lists, explains and resolves records with concurrent values. Responses that span all buckets name the shards (`missing`) and the
 *  homes (`elsewhere`) that they leave out.
 *
 *  The methods that end in `At` are about one key, and run on the given replica. HTTP has forwarded the request to that replica, so
 *  routing it again could send it back, or to a holder with another journal. */
export class Conflicts {
  readonly #router: Router;
  readonly #streams = new StreamCount();

  constructor(router: Router) {
    this.#router = router;
    router.serve(PAGE);
    router.serve(COUNTS);
    router.serve(FIELD_COUNTS);
    router.serve(SETTLE);
    router.serve(EVENTS);
    router.serve(SIMULATE);
  }

  /** True if the conflicts of this bucket (by default, of all buckets) are outside homes. Any ready node can then respond alone. */
  areEverywhere(bucket?: string): boolean {
    return isLocal(scopeOf(this.#router, bucket));
  }

  /** One page, by bucket and key or the oldest first. */
  async list(context: Context, query: ConflictQuery = {}): Promise<View> {
    const scope = this.#scopeFor(context, "read", query);
    if (!isLocal(scope)) {
      const { items, cursor, missing } = await this.#mergedPage(context, query, scope);
      return { conflicts: items.map(({ json }) => new RawJson(json)), cursor, ...omissionsView(scope, missing) };
    }
    const local = this.#router.everywhere;
    await mustBeReadable(local);
    const { rows, cursor } = await conflictsPage(local, context, query);
    return {
      conflicts: rows.map(({ row, recordView, openedMs }) => summaryView(local, row, recordView, openedMs)),
      cursor,
    };
  }

  /** Counts the open conflicts, by bucket and by the regions in which their values were written. */
  async summary(context: Context): Promise<View> {
    const scope = this.#scopeFor(context, "read", {});
    const missing = new Set<string>();
    const responses = await callAll(scope, missing, (shard) => this.#router.one(shard, COUNTS, context, null));
    const counts = responses.map(({ said }) => said);
    const view = summaryOf((isLocal(scope) && counts[0]) || joinCounts(counts));
    const complete = view.complete && missing.size + scope.elsewhere.length === 0;
    return { ...view, complete, ...omissionsView(scope, missing) };
  }

  /** Counts the open conflicts by key prefix and field. Unlike `summary`, this reads their rows. */
  async summaryByField(context: Context, filter: FieldFilter): Promise<View> {
    const scope = this.#scopeFor(context, "read", filter);
    const missing = new Set<string>();
    const responses = await callAll(scope, missing, (shard) => this.#router.one(shard, FIELD_COUNTS, context, filter));
    const view = fieldSummaryOf(responses.map(({ said }) => said));
    const complete = view.complete && missing.size + scope.elsewhere.length === 0;
    return { ...view, complete, ...omissionsView(scope, missing) };
  }

  /** One conflict, with the value before the conflict and the merge proposal based on that value. */
  async getAt(local: LocalShard, context: Context, id: string): Promise<View> {
    context.caller.mustAnyRecord("read");
    await mustBeReadable(local);
    return getConflict(local, context, id);
  }

  /** The write that resolved a conflict, and the values that it removed. */
  async settledAt(local: LocalShard, context: Context, id: string): Promise<View> {
    context.caller.mustAnyRecord("read");
    await mustBeReadable(local);
    return getSettled(local, context, id);
  }

  async resolveAt(local: LocalShard, context: Context, request: ResolveRequest): Promise<Outcome> {
    context.caller.mustAnyRecord("resolve");
    return resolveConflict(local, context, request);
  }

  /** Restores the values that were removed when a conflict was resolved. */
  async undoAt(local: LocalShard, context: Context, request: UndoRequest): Promise<Outcome> {
    context.caller.mustAnyRecord("resolve");
    return undoSettling(local, context, request);
  }

  /** Resolves one page of the conflicts that the query selects, by one rule. */
  async resolveAll(context: Context, query: ConflictQuery, options: Omit<Rule, "reason">): Promise<View> {
    const scope = this.#scopeFor(context, "resolve", query);
    const rule: Rule = { ...options, reason: context.reason };
    const dryRun = rule.isDryRun || undefined;
    if (isLocal(scope)) {
      const local = this.#router.everywhere;
      await mustBeReadable(local);
      const { rows, cursor } = await conflictsPage(local, context, query);
      const open = rows.map(({ row, recordView }) => ({
        row: { ...row, keyHash: local.replica.hashOf(row) },
        recordView,
        id: recordView.conflict ?? "",
      }));
      return { dryRun, ...(await settleByRule(local, context, open, rule)), cursor };
    }
    this.#mustBeAllowed(context, scope);
    const { items, cursor, missing } = await this.#mergedPage(context, query, scope);
    // Other shards may have written already, so an unreachable shard doesn't fail the call.
    const listed = { shards: [...new Set(items.map(({ shard }) => shard))], needsAll: false };
    // A shard that resolved its conflicts but missed the write level must not be reported as unreachable.
    const unmet: ProblemError[] = [];
    const noteUnmet = (error: unknown): BulkResolution => {
      if (!(error instanceof ProblemError && error.slug === "level-not-met")) throw error;
      unmet.push(error);
      return { settled: [], left: [] };
    };
    const results = await callAll(listed, missing, (shard) => {
      const ids = items.flatMap((item) => (item.shard === shard ? [item.id] : []));
      return this.#router.one(shard, SETTLE, context, { query, rule, ids }, NO_REPEAT).catch(noteUnmet);
    });
    if (unmet[0]) throw unmet[0];
    const [settled, left] = [results.flatMap(({ said }) => said.settled), results.flatMap(({ said }) => said.left)];
    return { dryRun, settled, left, cursor, ...omissionsView(scope, missing) };
  }

  /** Explains a key's current value, as this replica sees it. */
  async explainAt(local: LocalShard, context: Context, key: RowKey): Promise<View> {
    checkKey(key.key, local.config.limits.keyBytes);
    context.caller.mustRecord("read", checkBucket(key.bucket), key.key);
    await mustBeReadable(local);
    return explainKey(local, context, key);
  }

  /** Reports what a policy would change, without setting it. Each shard tries it on its conflicts and journal, and the tallies add up. */
  async *simulate(context: Context, request: SimulationRequest): Differences {
    const { bucket } = request.place;
    context.caller.must("read", bucket);
    const scope = scopeOf(this.#router, bucket);
    this.#mustBeAllowed(context, scope);
    let sum = NO_TALLIES;
    for (const shard of scope.shards)
      sum = addTallies(sum, yield* await this.#router.one(shard, SIMULATE, context, request));
    return totalsOf(request, sum);
  }

  /** Streams the number of conflicts, then each conflict that opens, changes or is resolved. Errors are thrown at once, but the
   *  subscription starts only when the returned function is called, which in turn returns the function that unsubscribes.
   *  `context.caller` is read for each event, since rights may change. */
  watch(context: Context, filter: EventFilter = {}): (listener: Listener) => () => void {
    const scope = this.#scopeFor(context, "read", filter);
    this.#mustBeAllowed(context, scope);
    this.#streams.mustHaveRoom();
    const source = isLocal(scope) && eventsOf(this.#router.everywhere, context, filter);
    return (listener) => {
      const release = this.#streams.add();
      const stop = source ? source(listener).stop : this.#watchShards(context, filter, listener);
      return () => {
        stop();
        release();
      };
    };
  }

  /** A change in the format of a node's event stream. Null if the conflict stays open, or the caller may not read its key. */
  nodeEventOf({ caller }: Pick<Context, "caller">, { bucket, key, before, id, by }: ConflictChange): View {
    const staysOpen = before !== null && id !== null;
    if (staysOpen || !caller.mayRecord("read", bucket, key)) return null;
    return { bucket, key, open: id !== null, by: by?.author };
  }

  #watchShards(context: Context, filter: EventFilter, listener: Listener): () => void {
    const { env, plane } = this.#router.everywhere;
    const merged = new MergedEvents(
      env.timers,
      (shard) => this.#router.one(shard, EVENTS, context, filter),
      (event) => {
        // Check again here: a remote holder knows only the rights that the caller had when the stream opened.
        if (!("key" in event.data) || context.caller.mayRecord("read", event.data.bucket, event.data.key))
          listener(event);
      },
    );
    const follow = (): void => merged.follow(scopeOf(this.#router, filter.bucket).shards);
    follow();
    const stop = plane.onChange(follow);
    return () => {
      stop();
      merged.follow([]);
    };
  }

  /** Throws if the caller doesn't have the right, or the filter is invalid. */
  #scopeFor({ caller }: Context, verb: "read" | "resolve", query: ConflictQuery): Scope {
    caller.mustAnyRecord(verb, query.bucket);
    filterOf(this.#router.everywhere, query);
    return scopeOf(this.#router, query.bucket);
  }

  #mustBeAllowed(context: Context, { shards }: Scope): void {
    for (const shard of shards) this.#router.mustBeAllowed(shard, context);
  }

  #mergedPage(context: Context, query: ConflictQuery, scope: Scope): Promise<MergedPage> {
    const router = this.#router;
    return mergedPage(router.everywhere, context, query, scope, (shard, part) =>
      router.one(shard, PAGE, context, part),
    );
  }
}
