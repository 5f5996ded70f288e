import { InputError } from "../../core/kernel/assert.ts";
import { areSame } from "../../core/kernel/key-ranges.ts";
import type { ReplicaApi } from "../../replica/api.ts";
import { Pace } from "../../runtime/async/pace.ts";
import type { Env, Timer } from "../../runtime/env/env.ts";
import { Semaphore } from "../../storage/mutex.ts";
import { joinLate } from "../consistency/staleness.ts";
import {
  type LiveEvent,
  type LiveQuery,
  type Query,
  type QueryResult,
  TableMissing,
  type TableStatus,
  type TimedBound,
} from "./api.ts";
import type { Engine, EngineQuery } from "./backend.ts";
import { CONCURRENT_RERUNS, LiveQueryLimits } from "./live-query-limits.ts";
import { rowsSeen, sees, seesProgress } from "./row-security.ts";
import { readStatement } from "./statement.ts";
import type { TableMaterializer } from "./table-state.ts";
import { Tables, type TablesParts } from "./tables.ts";

// Runs statements and live queries on the local materialized tables.

export interface QueriesParts extends TablesParts {
  readonly replica: TablesParts["replica"] & Pick<ReplicaApi, "readiness">;
  readonly engine: Engine | null;
}

/** How long a subscription rests after its statement, as a multiple of the time that the statement took. Under load all
 *  subscriptions run less often. */
const REST = 1;
/** When partitions are copied, one half of an atomic batch may arrive before the other. A live result then stays unchanged for at
 *  most this time; after that its reader is sent to another node. */
const WHOLE_WITHIN_MS = 4_000;
const LOOK_EVERY_MS = 100;

/** SQL over this node's tables. */
export class Queries {
  readonly #tables: Tables;
  readonly #engine: Engine | null;
  readonly #env: Pick<Env, "clock" | "timers">;
  readonly #readiness: ReplicaApi["readiness"];
  readonly #room = new LiveQueryLimits();
  readonly #turns = new Semaphore(CONCURRENT_RERUNS);
  readonly #pace: Pace;
  #lastLive = 0;

  constructor({ engine, ...parts }: QueriesParts) {
    this.#tables = new Tables(parts);
    this.#engine = engine;
    this.#env = parts.env;
    this.#pace = new Pace(parts.env);
    this.#readiness = parts.replica.readiness;
    if (engine) engine.onDamage = (table) => this.#tables.damaged(table);
  }

  tables(): readonly TableStatus[] {
    return this.#tables.statuses;
  }

  async run(query: Query): Promise<QueryResult> {
    this.#mustBeReady();
    const run = (): Promise<QueryResult> => this.#asking(query, (engine, ask) => engine.run(ask));
    return query.bound ? this.#runBounded(query, query.bound, run) : run();
  }

  /** Only SQLite can tell a table from a column, so each table counts whose name is a word of the statement. */
  async #runBounded(query: Query, bound: TimedBound, run: () => Promise<QueryResult>): Promise<QueryResult> {
    const { words } = readStatement(query.sql, query.params);
    const reached = new Map<TableMaterializer, readonly string[]>();
    // Another version of a table may take over meanwhile.
    for (;;) {
      const named = this.#tables.answering.filter(({ table }) => words.has(table.table) && sees(query.reads, table));
      const left = named.filter((one) => !reached.has(one));
      if (left.length === 0) break;
      await Promise.all(left.map(async (one) => reached.set(one, await one.reach(bound))));
    }
    this.#mustBeReady();
    return { ...(await run()), late: joinLate([...reached.values()]) };
  }

  async subscribe(query: Query): Promise<LiveQuery> {
    const { words } = readStatement(query.sql, query.params);
    this.#mustBeReady();
    const leave = this.#room.take(query, this.tables());
    const id = ++this.#lastLive;
    let followed: readonly (EngineQuery["tables"][number] & { readonly stop: () => void })[] = [];
    const follow = (tables: EngineQuery["tables"], wake: () => void): void => {
      const before = followed;
      const named = tables.filter(({ table }) => words.has(table));
      // A caller may have thousands of ranges, and they seldom change from one run to the next.
      followed = named.map(
        (one) =>
          before.find(({ table, ranges }) => table === one.table && areSame(ranges, one.ranges)) ?? {
            ...one,
            stop: this.#tables.onRows(one.table, one.ranges, wake),
          },
      );
      for (const one of before) if (!followed.includes(one)) one.stop();
    };
    const live = new Live({
      env: this.#env,
      isReady: () => this.#readiness.check(true).ready,
      // The rows that this run can see are those whose changes cause the next one.
      ask: (wake) =>
        this.#asking(query, (engine, ask) => {
          follow(ask.tables, wake);
          return engine.follow(ask, id);
        }),
      turns: this.#turns,
      inTurn: (wake) => (this.#room.isCrowded ? this.#pace.addOrRun(wake) : wake()),
      waitsFor: (error) => !(error instanceof TableMissing && this.#tables.hasHome(error.table)),
      hear: (wake) => this.#tables.onChange((table) => words.has(table) && wake()),
      onEnd: () => {
        leave();
        follow([], () => {});
        this.#engine?.forget(id);
      },
    });
    await live.begin();
    return live;
  }

  #mustBeReady(): void {
    if (!this.#readiness.check(true).ready) throw catchingUp();
  }

  async stop(): Promise<void> {
    this.#engine?.stop();
    await this.#tables.stop();
  }

  async #asking<T>({ sql, params, reads }: Query, ask: (engine: Engine, about: EngineQuery) => Promise<T>): Promise<T> {
    if (!this.#engine) throw new InputError("no-queries", "this node runs no statements");
    const tables = this.#tables.ready
      .filter((table) => sees(reads, table))
      .map((table) => ({ ...table, ranges: rowsSeen(reads, table) }));
    try {
      return await ask(this.#engine, { sql, params, tables });
    } catch (error) {
      const missing = error instanceof InputError ? /^no such table: (?:\w+\.)?(\w+)$/.exec(error.message)?.[1] : null;
      if (!(error instanceof InputError) || !missing) throw error;
      const name = missing.toLowerCase();
      const kept = this.tables().find((one) => one.table === name && sees(reads, one));
      if (!kept) throw new TableMissing(error.slug, error.message, name);
      if (kept.problem !== null && this.#tables.hasHome(name))
        throw new TableMissing("table-waits", `${name} can't be kept up to date: ${kept.problem}`, name);
      const progress = seesProgress(reads, kept) ? ` (${kept.done} of about ${kept.total} records)` : "";
      throw new TableMissing("table-building", `${name} is being built${progress}: try again`, name);
    }
  }
}

function catchingUp(): InputError {
  return new InputError("catching-up", "this node has old data and is catching up: ask another one, or try again");
}

interface LiveParts {
  readonly env: Pick<Env, "clock" | "timers">;
  /** True if this node has every atomic batch as a whole. */
  readonly isReady: () => boolean;
  readonly ask: (wake: () => void) => ReturnType<Engine["follow"]>;
  readonly turns: Semaphore;
  /** Calls `wake` now, or in a later turn of the event loop if many are woken. */
  readonly inTurn: (wake: () => void) => void;
  /** False if another node may have the table that is being built here. */
  readonly waitsFor: (error: InputError) => boolean;
  readonly hear: (wake: () => void) => () => void;
  readonly onEnd: () => void;
}

/** Runs the statement again when rows that it can see have changed and the reader wants more. A slow reader gets several changes as one. */
class Live implements LiveQuery {
  readonly #o: LiveParts;
  readonly #stopHearing: () => void;
  #first: LiveEvent | null = null;
  #hasChanged = false;
  #restsUntilMs = 0;
  #ended = false;
  #wake: (() => void) | null = null;
  readonly #hear = (): void => {
    if (this.#hasChanged) return;
    this.#hasChanged = true;
    if (this.#wake) this.#o.inTurn(this.#wake);
  };

  constructor(parts: LiveParts) {
    this.#o = parts;
    this.#stopHearing = parts.hear(this.#hear);
  }

  async begin(): Promise<void> {
    try {
      this.#first = await this.#ask();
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
      if (!this.#hasChanged) await this.#woken(null);
      const restMs = this.#restsUntilMs - this.#o.env.clock.monotonicMs();
      if (restMs > 0) await this.#woken(restMs);
      await this.#whole();
      if (this.#ended) break;
      const event = await this.#again();
      if (event) return event;
    }
    return null;
  }

  end(): void {
    if (this.#ended) return;
    this.#ended = true;
    this.#stopHearing();
    this.#wake?.();
    this.#o.onEnd();
  }

  async #whole(): Promise<void> {
    const { clock } = this.#o.env;
    for (const untilMs = clock.monotonicMs() + WHOLE_WITHIN_MS; !this.#ended && !this.#o.isReady(); ) {
      if (clock.monotonicMs() >= untilMs) {
        this.end();
        throw catchingUp();
      }
      await this.#woken(LOOK_EVERY_MS);
    }
  }

  /** Null if the result hasn't changed. */
  async #again(): Promise<LiveEvent | null> {
    const { clock } = this.#o.env;
    const startedMs = clock.monotonicMs();
    try {
      return await this.#o.turns.run(() => this.#ask());
    } catch (error) {
      if (error instanceof InputError && error.slug === "table-building" && this.#o.waitsFor(error)) return null;
      this.end();
      throw error;
    } finally {
      const endedMs = clock.monotonicMs();
      this.#restsUntilMs = endedMs + REST * (endedMs - startedMs);
    }
  }

  async #ask(): Promise<LiveEvent | null> {
    if (this.#ended) return null;
    this.#hasChanged = false;
    const told = await this.#o.ask(this.#hear);
    if ("columns" in told) return { kind: "snapshot", ...told };
    return told.changes.length > 0 ? { kind: "changes", changes: told.changes } : null;
  }

  /** Waits for a change. With `afterMs` it waits that long instead, unless the query ends before. */
  async #woken(afterMs: number | null): Promise<void> {
    let timer: Timer | null = null;
    await new Promise<void>((resolve) => {
      if (afterMs !== null) timer = this.#o.env.timers.after(afterMs, resolve);
      this.#wake = () => (afterMs === null || this.#ended) && resolve();
    });
    (timer as Timer | null)?.cancel();
    this.#wake = null;
  }
}
