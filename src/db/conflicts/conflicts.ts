import { ProblemError } from "../../core/kernel/problem-error.ts";
import type { ConflictChange } from "../../replica/api.ts";
import type { RowKey } from "../../storage/store.ts";
import { mustBeReadable } from "../consistency/readiness.ts";
import type { Context } from "../context.ts";
import { checkBucket, checkKey } from "../keys.ts";
import type { Router } from "../router/router.ts";
import { RawJson, type View } from "../values/json.ts";
import { type EventFilter, eventsOf, type Listener, MergedEvents, StreamCount } from "./events.ts";
import { type ConflictQuery, conflictsPage, filterOf, joinCounts, summaryOf, summaryView } from "./listing.ts";
import { type MergedPage, mergedPage } from "./merged-pages.ts";
import type { Outcome } from "./open-conflict.ts";
import { type BulkResolution, type ResolveRequest, type Rule, settleByRule } from "./resolve.ts";
import { askAll, isLocal, lackingView, type Scope, scopeOf, shardOfConflict } from "./scope.ts";
import { COUNTS, EVENTS, EXPLAIN, GET, PAGE, RESOLVE, SETTLE, SETTLED, SIMULATE, UNDO } from "./shard-ops.ts";
import { addTallies, type Differences, NO_TALLIES, type SimulationRequest, totalsOf } from "./simulation.ts";
import type { UndoRequest } from "./undo.ts";

/** These writes take no idempotency key, so a second holder must not get them. */
const NO_REPEAT = { mayRepeat: false };

/** Records with concurrent values: finding, explaining and settling them. Answers about all buckets name the shards (`missing`) and the
 *  homes (`elsewhere`) that they lack. */
export class Conflicts {
  readonly #router: Router;
  readonly #streams = new StreamCount();

  constructor(router: Router) {
    this.#router = router;
    router.serve(PAGE);
    router.serve(COUNTS);
    router.serve(SETTLE);
    router.serve(EVENTS);
    router.serve(SIMULATE);
  }

  /** True if no home has conflicts of this bucket, or else of any bucket. Each ready node can then answer alone. */
  areEverywhere(bucket?: string): boolean {
    return isLocal(scopeOf(this.#router, bucket));
  }

  /** One page, by bucket and key or the oldest first. */
  async list(context: Context, query: ConflictQuery = {}): Promise<View> {
    const scope = this.#scopeFor(context, "read", query);
    if (!isLocal(scope)) {
      const { items, cursor, missing } = await this.#mergedPage(context, query, scope);
      return { conflicts: items.map(({ json }) => new RawJson(json)), cursor, ...lackingView(scope, missing) };
    }
    const local = this.#router.everywhere;
    await mustBeReadable(local);
    const { rows, cursor } = await conflictsPage(local, context, query);
    return { conflicts: rows.map(({ row, facts, openedMs }) => summaryView(local, row, facts, openedMs)), cursor };
  }

  /** Counts the open conflicts, by bucket and by the regions in which their values were written. */
  async summary(context: Context): Promise<View> {
    const scope = this.#scopeFor(context, "read", {});
    const missing = new Set<string>();
    const answers = await askAll(scope, missing, (shard) => this.#router.one(shard, COUNTS, context, null));
    const counts = answers.map(({ said }) => said);
    const view = summaryOf((isLocal(scope) && counts[0]) || joinCounts(counts));
    const complete = view.complete && missing.size + scope.elsewhere.length === 0;
    return { ...view, complete, ...lackingView(scope, missing) };
  }

  /** One conflict, with the value before it and the proposal that follows from that. */
  async get(context: Context, id: string): Promise<View> {
    context.caller.mustAnyRecord("read");
    return this.#router.one(shardOfConflict(this.#router, id), GET, context, id);
  }

  /** The write that settled a conflict, and the values that it removed. */
  async settled(context: Context, id: string): Promise<View> {
    context.caller.mustAnyRecord("read");
    return this.#router.one(shardOfConflict(this.#router, id), SETTLED, context, id);
  }

  async resolve(context: Context, request: ResolveRequest): Promise<Outcome> {
    context.caller.mustAnyRecord("resolve");
    return this.#router.one(shardOfConflict(this.#router, request.id), RESOLVE, context, request, NO_REPEAT);
  }

  /** Brings back the values that were removed when a conflict was settled. */
  async undo(context: Context, request: UndoRequest): Promise<Outcome> {
    context.caller.mustAnyRecord("resolve");
    return this.#router.one(shardOfConflict(this.#router, request.id), UNDO, context, request, NO_REPEAT);
  }

  /** Settles one page of the conflicts that the query selects, by one rule. */
  async resolveAll(context: Context, query: ConflictQuery, terms: Omit<Rule, "reason">): Promise<View> {
    const scope = this.#scopeFor(context, "resolve", query);
    const rule: Rule = { ...terms, reason: context.reason };
    const dryRun = rule.isDryRun || undefined;
    if (isLocal(scope)) {
      const local = this.#router.everywhere;
      await mustBeReadable(local);
      const { rows, cursor } = await conflictsPage(local, context, query);
      const open = rows.map(({ row, facts }) => ({ row, facts, id: facts.conflict ?? "" }));
      return { dryRun, ...(await settleByRule(local, context, open, rule)), cursor };
    }
    this.#mustBeAllowed(context, scope);
    const { items, cursor, missing } = await this.#mergedPage(context, query, scope);
    // Other shards may have written already, so one that is away now doesn't fail the call.
    const listed = { shards: [...new Set(items.map(({ shard }) => shard))], isWhole: false };
    // A shard that has settled its conflicts, and has missed their level, is not away.
    const unmet: ProblemError[] = [];
    const noteUnmet = (error: unknown): BulkResolution => {
      if (!(error instanceof ProblemError && error.slug === "level-not-met")) throw error;
      unmet.push(error);
      return { settled: [], left: [] };
    };
    const all = await askAll(listed, missing, (shard) => {
      const ids = items.flatMap((item) => (item.shard === shard ? [item.id] : []));
      return this.#router.one(shard, SETTLE, context, { query, rule, ids }, NO_REPEAT).catch(noteUnmet);
    });
    if (unmet[0]) throw unmet[0];
    const [settled, left] = [all.flatMap(({ said }) => said.settled), all.flatMap(({ said }) => said.left)];
    return { dryRun, settled, left, cursor, ...lackingView(scope, missing) };
  }

  /** Why a key shows what it shows, at one of its holders. */
  async explain(context: Context, key: RowKey): Promise<View> {
    checkKey(key.key, this.#router.everywhere.config.limits.keyBytes);
    context.caller.mustRecord("read", checkBucket(key.bucket), key.key);
    return this.#router.one(this.#router.shardOf(key), EXPLAIN, context, key);
  }

  /** What a policy would change, without setting it. Each shard tries it on its own conflicts and journal, and the tallies add up. */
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

  /** The number of conflicts, then each one that opens, changes or is settled. Refuses at once, but subscribes only when the result is
   *  called, which returns the function that ends the subscription. `context.caller` is read for each event, since rights may change. */
  watch(context: Context, filter: EventFilter = {}): (listener: Listener) => () => void {
    const scope = this.#scopeFor(context, "read", filter);
    this.#mustBeAllowed(context, scope);
    this.#streams.mustHaveRoom();
    const source = isLocal(scope) && eventsOf(this.#router.everywhere, context, filter);
    return (listener) => {
      const leave = this.#streams.add();
      const stop = source ? source(listener).stop : this.#watchShards(context, filter, listener);
      return () => {
        stop();
        leave();
      };
    };
  }

  /** A change as the events of a node show it. Null if the conflict stays open, or the caller may not read its key. */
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
        // Another node knows only the rights that the caller had at the beginning.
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

  /** Throws if the caller lacks the right, or the filter is wrong. */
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
