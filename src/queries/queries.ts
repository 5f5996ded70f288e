import { InputError } from "../kernel/assert.ts";
import type { ReplicaApi } from "../replication/api.ts";
import type { Timer, World } from "../world/world.ts";
import { type LiveEvent, type LiveQuery, type Query, type QueryResult, TableMissing, type TableStatus } from "./api.ts";
import type { Engine } from "./machine.ts";
import { readStatement } from "./statement.ts";
import { Tables, type TablesParts } from "./tables.ts";

export interface QueriesParts extends TablesParts {
  readonly replica: TablesParts["replica"] & Pick<ReplicaApi, "readiness">;
  readonly engine: Engine | null;
}

/** Subscriptions that a node serves. More would allow more live screens; each one runs its statement again after every change of
 *  its tables. */
export const LIVE_MAX = 100;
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
  readonly #world: Pick<World, "clock" | "timers">;
  readonly #readiness: ReplicaApi["readiness"];
  #live = 0;
  #lastLive = 0;

  constructor({ engine, ...parts }: QueriesParts) {
    this.#tables = new Tables(parts);
    this.#engine = engine;
    this.#world = parts.world;
    this.#readiness = parts.replica.readiness;
    if (engine) engine.onDamage = (table) => this.#tables.damaged(table);
  }

  tables(): readonly TableStatus[] {
    return this.#tables.statuses;
  }

  async run(query: Query): Promise<QueryResult> {
    this.#mustBeReady();
    return this.#asking(query, (engine, ask) => engine.run(ask));
  }

  async subscribe(query: Query): Promise<LiveQuery> {
    const { words } = readStatement(query.sql, query.params);
    this.#mustBeReady();
    if (this.#live >= LIVE_MAX) throw tooManyLive();
    const id = ++this.#lastLive;
    this.#live += 1;
    const live = new Live({
      world: this.#world,
      isReady: () => this.#readiness.check(true).ready,
      ask: () => this.#asking(query, (engine, ask) => engine.follow(ask, id)),
      waitsFor: (error) => !(error instanceof TableMissing && this.#tables.hasHome(error.table)),
      hear: (wake) => this.#tables.onChange((table) => words.has(table) && wake()),
      onEnd: () => {
        this.#live -= 1;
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

  async #asking<T>(
    { sql, params, mayRead }: Query,
    ask: (engine: Engine, about: Parameters<Engine["run"]>[0]) => Promise<T>,
  ): Promise<T> {
    if (!this.#engine) throw new InputError("no-queries", "this node runs no statements");
    const tables = this.#tables.ready.filter(({ declaration }) => mayRead(declaration.bucket));
    try {
      return await ask(this.#engine, { sql, params, tables });
    } catch (error) {
      const missing = error instanceof InputError ? /^no such table: (?:\w+\.)?(\w+)$/.exec(error.message)?.[1] : null;
      if (!(error instanceof InputError) || !missing) throw error;
      const name = missing.toLowerCase();
      const kept = this.tables().find(({ table, declaration }) => table === name && mayRead(declaration.bucket));
      if (!kept) throw new TableMissing(error.slug, error.message, name);
      if (kept.problem !== null && this.#tables.hasHome(name))
        throw new TableMissing("table-waits", `${name} can't be kept up to date: ${kept.problem}`, name);
      const progress = `${kept.done} of about ${kept.total} records`;
      throw new TableMissing("table-building", `${name} is being built (${progress}): try again`, name);
    }
  }
}

export function tooManyLive(): InputError {
  return new InputError("too-many-streams", `this node serves at most ${LIVE_MAX} live queries`);
}

function catchingUp(): InputError {
  return new InputError("catching-up", "this node has old data and is catching up: ask another one, or try again");
}

interface LiveParts {
  readonly world: Pick<World, "clock" | "timers">;
  /** True if this node has every atomic batch as a whole. */
  readonly isReady: () => boolean;
  readonly ask: () => ReturnType<Engine["follow"]>;
  /** False if another node may have the table that is being built here. */
  readonly waitsFor: (error: InputError) => boolean;
  readonly hear: (wake: () => void) => () => void;
  readonly onEnd: () => void;
}

/** Runs the statement again when its tables have changed and the reader wants more. A slow reader gets several changes as one. */
class Live implements LiveQuery {
  readonly #o: LiveParts;
  readonly #stopHearing: () => void;
  #first: LiveEvent | null = null;
  #hasChanged = false;
  #restsUntilMs = 0;
  #ended = false;
  #wake: (() => void) | null = null;

  constructor(parts: LiveParts) {
    this.#o = parts;
    this.#stopHearing = parts.hear(() => {
      this.#hasChanged = true;
      this.#wake?.();
    });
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
      const restMs = this.#restsUntilMs - this.#o.world.clock.monotonicMs();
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
    const { clock } = this.#o.world;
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
    const { clock } = this.#o.world;
    const startedMs = clock.monotonicMs();
    try {
      return await this.#ask();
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
    this.#hasChanged = false;
    const told = await this.#o.ask();
    if ("columns" in told) return { kind: "snapshot", ...told };
    return told.changes.length > 0 ? { kind: "changes", changes: told.changes } : null;
  }

  /** Waits for a change. With `afterMs` it waits that long instead, unless the query ends before. */
  async #woken(afterMs: number | null): Promise<void> {
    let timer: Timer | null = null;
    await new Promise<void>((resolve) => {
      if (afterMs !== null) timer = this.#o.world.timers.after(afterMs, resolve);
      this.#wake = () => (afterMs === null || this.#ended) && resolve();
    });
    (timer as Timer | null)?.cancel();
    this.#wake = null;
  }
}
