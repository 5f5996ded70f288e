import { type Hashing, shardIn, shardsOf } from "../../../cluster/placement/shard-map.ts";
import type { Home } from "../../../core/metadata/homes.ts";
import { Signal } from "../../../runtime/async/signal.ts";
import type { Env } from "../../../runtime/env/env.ts";
import { joinLate } from "../../consistency/staleness.ts";
import type { TimedBound, TimedSession } from "../api.ts";
import { type KeptTable, TableDamaged, type TableFiles } from "../backend.ts";
import type { OnChange, TableMaterializer } from "../table-state.ts";
import { reasonOf } from "./feed.ts";
import { FeedProgress } from "./progress.ts";
import { ShardRows, type ShardRowsParts } from "./shard-rows.ts";
import { SharedFile } from "./shared-file.ts";

// A materialized view over a sharded bucket, so that a statement needs no distributed execution.

/** How often the table checks for better holders, and how long it waits after its file has failed. */
const CHECK_INTERVAL_MS = 1_000;

export interface HomeTableParts extends Pick<ShardRowsParts, "self" | "plane" | "shards" | "feeds"> {
  readonly env: Pick<Env, "clock" | "timers" | "log">;
  readonly hashing: Hashing;
  readonly files: TableFiles;
  readonly onChange: OnChange;
}

/** Maintains the complete table of a bucket in a home, from the feeds of all the home's shards. */
export class HomeTable implements TableMaterializer {
  readonly table: KeptTable;
  readonly #options: HomeTableParts;
  readonly #home: Readonly<Home> | undefined;
  readonly #ended: Promise<void>;
  #shards: readonly ShardRows[] = [];
  #file: SharedFile | null = null;
  #indexes: "missing" | "begun" | "made" = "missing";
  /** Why the file last failed. */
  #failure: string | null = null;
  #logged: string | null = null;
  #isDamaged = false;
  #isStopped = false;
  readonly #fileReleased = new Signal();

  /** @param home undefined if the home is gone already: the table is then about to be stopped */
  constructor(parts: HomeTableParts, table: KeptTable, home: Readonly<Home> | undefined) {
    this.#options = parts;
    this.table = table;
    this.#home = home;
    this.#ended = this.#maintain();
  }

  get isReady(): boolean {
    return this.#indexes === "made" && this.#shards.every(({ isReady }) => isReady);
  }

  get problem(): string | null {
    const [first, ...others] = this.#shards.flatMap(({ problem }) => problem ?? []);
    if (first === undefined) return this.#failure;
    return others.length === 0
      ? first
      : `${first}; ${others.length + 1} of its ${this.#shards.length} shards are waiting`;
  }

  get done(): number {
    return this.#sum("done");
  }

  get total(): number {
    return this.#sum("total");
  }

  get behind(): number {
    return this.#sum("behind");
  }

  #sum(figure: "done" | "total" | "behind"): number {
    return this.#shards.reduce((sum, { reported }) => sum + reported[figure], 0);
  }

  wake(): void {}

  async reach(bound: TimedBound): Promise<readonly string[]> {
    return joinLate(await Promise.all(this.#shards.map((shard) => shard.reach(bound))));
  }

  async reachSession(session: TimedSession): Promise<void> {
    await Promise.all(this.#shards.map((shard) => shard.reachSession(session)));
  }

  damage(): void {
    this.#fail(new TableDamaged("the table's file can't be read"));
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#releaseFile();
    await this.#ended;
  }

  async #maintain(): Promise<void> {
    while (this.#home && !this.#isStopped) {
      await this.#follow(this.#home).catch((error: unknown) => this.#fail(error));
      await this.#pause();
    }
  }

  /** Returns when the file has failed, or the table is stopped. */
  async #follow(home: Readonly<Home>): Promise<void> {
    const { files, hashing } = this.#options;
    const { table } = this;
    if (this.#isDamaged) await files.remove(table);
    this.#isDamaged = false;
    const opened = await files.open(table);
    const { bucket } = table.declaration;
    const file = new SharedFile(opened, (key) => shardIn(home, hashing, { bucket, key }).index);
    try {
      if (this.#isStopped) return;
      const all = shardsOf(home).map((shard) => ({ shard, progress: progressIn(opened.notes, shard.index) }));
      const onFailure = (error: unknown): void => this.#fail(error);
      const onChange = (keys?: readonly string[]): void => this.#changed(keys);
      const parts = { ...this.#options, table, file, onChange, onFailure };
      this.#file = file;
      this.#shards = all.map(({ shard, progress }) => new ShardRows(parts, shard, progress));
      while (this.#file === file) {
        await this.#pause();
        for (const shard of this.#shards) void shard.checkSource();
      }
    } finally {
      await file.close();
    }
  }

  #changed(keys?: readonly string[]): void {
    const file = this.#file;
    // Indexes are made once all rows are there, because updating them row by row takes three times as long.
    if (file && this.#indexes === "missing" && this.#shards.every(({ isConsistent }) => isConsistent)) {
      this.#indexes = "begun";
      void this.#index(file);
    }
    const { problem } = this;
    if (problem !== null && this.#logged === null)
      this.#options.env.log.warn("queries.table-waits", { table: this.table.table, problem });
    this.#logged = problem;
    this.#options.onChange(this, keys);
  }

  async #index(file: SharedFile): Promise<void> {
    const failed = await file.index().then(
      () => null,
      (error: unknown) => ({ error }),
    );
    if (this.#file !== file) return;
    if (failed) return this.#fail(failed.error);
    this.#indexes = "made";
    this.#failure = null;
    this.#changed();
  }

  /** Releases the file. The table later resumes from the notes in the file. */
  #fail(error: unknown): void {
    this.#isDamaged ||= error instanceof TableDamaged;
    this.#failure = error instanceof TableDamaged ? null : reasonOf(error);
    this.#releaseFile();
    this.#changed();
  }

  #releaseFile(): void {
    for (const shard of this.#shards) shard.stop();
    this.#shards = [];
    this.#file = null;
    this.#indexes = "missing";
    this.#fileReleased.notify();
  }

  async #pause(): Promise<void> {
    if (!this.#isStopped) await this.#fileReleased.waitAtMost(this.#options.env.timers, CHECK_INTERVAL_MS);
  }
}

function progressIn(notes: ReadonlyMap<string, string>, shard: number): FeedProgress {
  try {
    return new FeedProgress(shard, notes);
  } catch (error) {
    throw new TableDamaged(reasonOf(error));
  }
}
