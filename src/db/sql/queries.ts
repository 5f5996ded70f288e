import { InputError } from "../../kernel/assert.ts";
import { areSame } from "../../kernel/key-ranges.ts";
import type { ReplicaApi } from "../../replica/api.ts";
import { Pace } from "../../runtime/async/pace.ts";
import { pollUntil } from "../../runtime/async/timeout.ts";
import type { Env, Timer } from "../../runtime/env/env.ts";
import { Semaphore } from "../../storage/mutex.ts";
import { joinLate } from "../consistency/staleness.ts";
import { type LiveEvent, type LiveQuery, type Query, type QueryResult, TableMissing, type TableStatus } from "./api.ts";
import type { Engine, EngineQuery } from "./backend.ts";
import { CONCURRENT_RERUNS, LiveQueryLimits } from "./live-query-limits.ts";
import { rowsSeen, sees, seesProgress } from "./row-security.ts";
import { readStatement } from "./statement.ts";
import type { TableMaterializer } from "./table-state.ts";
import { Tables, type TablesParts } from "./tables.ts";

// Runs statements and live queries on the local materialized tables.

export interface QueriesParts extends TablesParts {
  readonly env: TablesParts["env"] & Pick<Env, "account">;
  readonly engine: Engine | null;
}

/** How long a subscription pauses after its statement, as a multiple of the time that the statement took. Under load all
 *  subscriptions run less often. */
const PAUSE_FACTOR = 1;
/** When partitions arrive as snapshots, one half of an atomic batch may arrive before the other. A live result then
 *  stays unchanged for at most this time; after that its reader is sent to another node. */
const READY_TIMEOUT_MS = 4_000;
const READY_POLL_MS = 100;

/** SQL over this node's tables. */
export class Queries {
  readonly #tables: Tables;
  readonly #engine: Engine | null;
  readonly #env: Pick<Env, "clock" | "timers">;
  readonly #readiness: ReplicaApi["readiness"];
  readonly #limits: LiveQueryLimits;
  readonly #turns = new Semaphore(CONCURRENT_RERUNS);
  readonly #pace: Pace;
  #lastLive = 0;

  constructor({ engine, ...parts }: QueriesParts) {
    this.#tables = new Tables(parts);
    this.#engine = engine;
    this.#env = parts.env;
    this.#limits = new LiveQueryLimits(parts.env.account);
    this.#pace = new Pace(parts.env);
    this.#readiness = parts.replica.readiness;
    if (engine) engine.onDamage = (table) => this.#tables.damaged(table);
  }

  tables(): readonly TableStatus[] {
    return this.#tables.statuses;
  }

  async run(query: Query): Promise<QueryResult> {
    return this.#whenCurrent(query, async (late) => {
      const result = await this.#withEngine(query, (engine, request) => engine.run(request));
      return query.bound ? { ...result, late } : result;
    });
  }

  /** Calls `run` when the tables meet the query's bound and session. Only SQLite can tell a table from a column, so this waits for every
   *  table whose name is a word of the statement. */
  async #whenCurrent<T>(query: Query, run: (late: readonly string[]) => Promise<T>): Promise<T> {
    const words = query.bound || query.session ? readStatement(query.sql, query.params).words : null;
    const reached = new Map<TableMaterializer, readonly string[]>();
    // Another version of a table may take over meanwhile, so `run` begins in the same turn as the last check.
    for (;;) {
      await this.#untilReady(query);
      const named = words ? this.#tables.answering.filter(({ table }) => words.has(table.table)) : [];
      const left = named.filter((materializer) => !reached.has(materializer) && sees(query.reads, materializer.table));
      if (left.length === 0) return run(joinLate([...reached.values()]));
      await Promise.all(left.map(async (table) => reached.set(table, await this.#reach(table, query))));
    }
  }

  /** Returns the owners that the bound has left out. */
  async #reach(materializer: TableMaterializer, { bound, session }: Query): Promise<readonly string[]> {
    try {
      const [late = []] = await Promise.all([
        bound && materializer.reach(bound),
        session && materializer.reachSession(session),
      ]);
      return late;
    } catch (error) {
      const { table } = materializer.table;
      const isReplaced = this.#tables.answering.some((other) => other !== materializer && other.table.table === table);
      if (isReplaced) return [];
      throw error;
    }
  }

  subscribe(query: Query): Promise<LiveQuery> {
    return this.#whenCurrent(query, () => this.#subscribe(query));
  }

  async #subscribe(query: Query): Promise<LiveQuery> {
    const { words } = readStatement(query.sql, query.params);
    const leave = this.#limits.take(query, this.tables());
    const id = ++this.#lastLive;
    let followed: readonly (EngineQuery["tables"][number] & { readonly stop: () => void })[] = [];
    const follow = (tables: EngineQuery["tables"], wake: () => void): void => {
      const previous = followed;
      const named = tables.filter(({ table }) => words.has(table));
      // A caller may have thousands of ranges, and they seldom change from one run to the next.
      followed = named.map(
        (entry) =>
          previous.find(({ table, ranges }) => table === entry.table && areSame(ranges, entry.ranges)) ?? {
            ...entry,
            stop: this.#tables.onRows(entry.table, entry.ranges, wake),
          },
      );
      for (const entry of previous) if (!followed.includes(entry)) entry.stop();
    };
    const live = new Live({
      env: this.#env,
      isReady: () => this.#readiness.check(true).ready && !this.#awaitsTable(query),
      // The rows that this run can see are those whose changes cause the next one.
      execute: (wake) =>
        this.#withEngine(query, (engine, request) => {
          follow(request.tables, wake);
          return engine.follow(request, id);
        }),
      turns: this.#turns,
      inTurn: (wake) => (this.#limits.isCrowded ? this.#pace.addOrRun(wake) : wake()),
      waitsFor: (error) => !(error instanceof TableMissing && this.#tables.hasHome(error.table)),
      subscribe: (wake) => this.#tables.onChange((table) => words.has(table) && wake()),
      onEnd: () => {
        leave();
        follow([], () => {});
        this.#engine?.forget(id);
      },
    });
    await live.begin();
    return live;
  }

  /** Refuses at once if the replica is not ready. A table needs a moment longer than its replica, so this waits for the tables. */
  async #untilReady(query: Query): Promise<void> {
    const isWhole = (): boolean => this.#readiness.check(true).ready;
    const areCaughtUp = isWhole() && (await pollUntil(this.#env, () => !this.#awaitsTable(query), READY_TIMEOUT_MS));
    if (!areCaughtUp || !isWhole()) throw catchingUp();
  }

  #awaitsTable({ sql, params }: Query): boolean {
    const names = this.#tables.catchingUp;
    if (names.length === 0) return false;
    const { words } = readStatement(sql, params);
    return names.some((name) => words.has(name));
  }

  async stop(): Promise<void> {
    this.#engine?.stop();
    await this.#tables.stop();
  }

  async #withEngine<T>(
    { sql, params, reads }: Query,
    execute: (engine: Engine, request: EngineQuery) => Promise<T>,
  ): Promise<T> {
    if (!this.#engine) throw new InputError("no-queries", "this node runs no statements");
    const tables = this.#tables.ready
      .filter((table) => sees(reads, table))
      .map((table) => ({ ...table, ranges: rowsSeen(reads, table) }));
    try {
      const result = await execute(this.#engine, { sql, params, tables });
      // The statement runs elsewhere, and may have seen rows that were written after the check.
      if (this.#awaitsTable({ sql, params, reads })) throw catchingUp();
      return result;
    } catch (error) {
      const missing = error instanceof InputError ? /^no such table: (?:\w+\.)?(\w+)$/.exec(error.message)?.[1] : null;
      if (!(error instanceof InputError) || !missing) throw error;
      const name = missing.toLowerCase();
      const kept = this.tables().find((entry) => entry.table === name && sees(reads, entry));
      if (!kept) throw new TableMissing(error.slug, error.message, name);
      if (kept.problem !== null && this.#tables.hasHome(name))
        throw new TableMissing("table-waits", `${name} can't be kept up to date: ${kept.problem}`, name);
      const progress = seesProgress(reads, kept) ? ` (${kept.done} of about ${kept.total} records)` : "";
      throw new TableMissing("table-building", `${name} is being built${progress}: try again`, name);
    }
  }
}

function catchingUp(): InputError {
  return new InputError("catching-up", "this node has old data and is catching up: use another node, or try again");
}

interface LiveParts {
  readonly env: Pick<Env, "clock" | "timers">;
  /** True if this node has no partly received atomic batch. */
  readonly isReady: () => boolean;
  readonly execute: (wake: () => void) => ReturnType<Engine["follow"]>;
  readonly turns: Semaphore;
  /** Calls `wake` now, or in a later turn of the event loop if many are woken. */
  readonly inTurn: (wake: () => void) => void;
  /** False if another node may have the table that is being built here. */
  readonly waitsFor: (error: InputError) => boolean;
  readonly subscribe: (wake: () => void) => () => void;
  readonly onEnd: () => void;
}

/** Runs the statement again when rows that it can see have changed and the reader wants more. A slow reader gets several changes as one. */
class Live implements LiveQuery {
  readonly #parts: LiveParts;
  readonly #unsubscribe: () => void;
  #first: LiveEvent | null = null;
  #hasChanged = false;
  #pausedUntilMs = 0;
  #ended = false;
  #wake: (() => void) | null = null;
  readonly #onChange = (): void => {
    if (this.#hasChanged) return;
    this.#hasChanged = true;
    if (this.#wake) this.#parts.inTurn(this.#wake);
  };

  constructor(parts: LiveParts) {
    this.#parts = parts;
    this.#unsubscribe = parts.subscribe(this.#onChange);
  }

  async begin(): Promise<void> {
    try {
      this.#first = await this.#execute();
    } catch (error) {
      this.end();
      throw error;
    }
  }

  async next(): Promise<LiveEvent | null> {
    const first = this.#first;
    this.#first = null;
    if (first) return first;
    while (!this.#ended) {
      if (!this.#hasChanged) await this.#waitForWake(null);
      const restMs = this.#pausedUntilMs - this.#parts.env.clock.monotonicMs();
      if (restMs > 0) await this.#waitForWake(restMs);
      await this.#waitUntilReady();
      if (this.#ended) break;
      const event = await this.#rerun();
      if (event) return event;
    }
    return null;
  }

  end(): void {
    if (this.#ended) return;
    this.#ended = true;
    this.#unsubscribe();
    this.#wake?.();
    this.#parts.onEnd();
  }

  async #waitUntilReady(): Promise<void> {
    const { clock } = this.#parts.env;
    for (const untilMs = clock.monotonicMs() + READY_TIMEOUT_MS; !this.#ended && !this.#parts.isReady();) {
      if (clock.monotonicMs() >= untilMs) {
        this.end();
        throw catchingUp();
      }
      await this.#waitForWake(READY_POLL_MS);
    }
  }

  /** Null if the result hasn't changed. */
  async #rerun(): Promise<LiveEvent | null> {
    const { clock } = this.#parts.env;
    const startedMs = clock.monotonicMs();
    try {
      return await this.#parts.turns.run(() => this.#execute());
    } catch (error) {
      if (error instanceof InputError && error.slug === "table-building" && this.#parts.waitsFor(error)) return null;
      this.end();
      throw error;
    } finally {
      const endedMs = clock.monotonicMs();
      this.#pausedUntilMs = endedMs + PAUSE_FACTOR * (endedMs - startedMs);
    }
  }

  async #execute(): Promise<LiveEvent | null> {
    if (this.#ended) return null;
    this.#hasChanged = false;
    const result = await this.#parts.execute(this.#onChange);
    if ("columns" in result) return { kind: "snapshot", ...result };
    return result.changes.length > 0 ? { kind: "changes", changes: result.changes } : null;
  }

  /** Waits for a change. With `afterMs` it waits that long instead, unless the query ends before. */
  async #waitForWake(afterMs: number | null): Promise<void> {
    let timer: Timer | null = null;
    await new Promise<void>((resolve) => {
      if (afterMs !== null) timer = this.#parts.env.timers.after(afterMs, resolve);
      this.#wake = () => (afterMs === null || this.#ended) && resolve();
    });
    (timer as Timer | null)?.cancel();
    this.#wake = null;
  }
}
