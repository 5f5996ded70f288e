import { firstEndOf } from "../../crdt/index.ts";
import type { TableRow } from "../../src/db/sql/rows.ts";
import { seededRng } from "../../src/kernel/rng.ts";
import { Asker } from "./asker.ts";
import { Archivist } from "./backups.ts";
import { BoundedReads } from "./bounded-reads.ts";
import type { Violations } from "./checkers/history.ts";
import type { SimCluster } from "./cluster.ts";
import type { Customer } from "./customer.ts";
import { Devices } from "./devices.ts";
import { Carts, Lasting } from "./ending.ts";
import { FeedReaders } from "./feed-readers.ts";
import { EdgeClient } from "./followers.ts";
import { NamedWrites } from "./named-writes.ts";
import { Persons } from "./persons.ts";
import type { Fault } from "./plan.ts";
import { Quorums } from "./quorums.ts";
import type { Replicas } from "./replicas.ts";
import { Selling } from "./selling.ts";
import { Texts } from "./texts.ts";
import { Transfers } from "./transfers.ts";
import { Undoing } from "./undoing.ts";

/** What customers rely on, each on one promise. */
export const PROMISES = [
  "values",
  "counts",
  "patches",
  "transfers",
  "changes",
  "carts",
  "ends",
  "bounds",
  "quorums",
  "undo",
  "documents",
  "backups",
  "rules",
  "devices",
  "staleness",
  "followers",
] as const;
export type PromiseName = (typeof PROMISES)[number];

const MAKE: Readonly<Record<PromiseName, (asker: Asker, plan: Asked) => Customer>> = {
  values: (asker) => new NamedWrites(asker, ["order", "members"], 2),
  counts: (asker) => new NamedWrites(asker, ["visits"], 1),
  patches: (asker) => new NamedWrites(asker, ["sheet"], 1),
  transfers: (asker) => new Transfers(asker),
  changes: (asker, plan) => new FeedReaders(asker, 2, hasSoundClocks(plan)),
  carts: (asker, plan) => new Carts(asker, plan.historyMs > LONG_RUN_MS, hasSoundClocks(plan)),
  ends: (asker) => new Lasting(asker),
  bounds: (asker) => new Selling(asker),
  quorums: (asker) => new Quorums(asker),
  undo: (asker, plan) => new Undoing(asker, hasSoundClocks(plan)),
  documents: (asker) => new Texts(asker),
  backups: (asker) => new Archivist(asker),
  rules: (asker, plan) => new Persons(asker, hasSoundClocks(plan)),
  devices: (asker) => new Devices(asker),
  staleness: (asker) => new BoundedReads(asker),
  followers: (asker) => new EdgeClient(asker),
};

/** What a plan says of customers. */
interface Asked {
  readonly seed: number;
  readonly promises: readonly PromiseName[];
  readonly historyMs: number;
  readonly faults: ReadonlyMap<Fault, number>;
}

const hasSoundClocks = ({ faults }: Asked): boolean => !faults.has("clock") && !faults.has("wrong-clock");

/** No run's cuts last so long. */
const LONG_RUN_MS = 3_600_000;
/** Nodes are up, but may still be busy with what their disks lost. */
const PREPARE_MS = 30_000;
/** Longer than the last checks take. */
const SOON_MS = 5_000;
const QUIET_MS = 15_000;

/** All customers of a run. */
export class Customers {
  readonly #cluster: SimCluster;
  readonly #replicas: Replicas;
  readonly #askers: readonly Asker[];
  readonly #all: readonly Customer[];
  #working: Promise<unknown> = Promise.resolve();

  constructor(cluster: SimCluster, plan: Asked, replicas: Replicas, timeoutMs: number) {
    const { promises, seed } = plan;
    this.#cluster = cluster;
    this.#replicas = replicas;
    // Each has its own chance: a run without one of them is as before for the others' requests.
    this.#askers = promises.map((name) => {
      const rng = seededRng(seed + 0xc057 * (1 + PROMISES.indexOf(name)));
      return new Asker(cluster, replicas, rng, timeoutMs);
    });
    this.#all = promises.map((name, i) => MAKE[name](this.#askers[i] as Asker, plan));
  }

  async prepare(nowMs: number): Promise<void> {
    if (this.#all.length === 0) return;
    const isReady = (name: string): boolean => {
      const running = this.#cluster.member(name).running;
      return Boolean(running?.plane.state && running.replica.readiness.check().ready);
    };
    await this.#cluster.until(() => this.#cluster.names.every(isReady), PREPARE_MS, "all nodes answer");
    for (const asker of this.#askers) asker.untilMs = nowMs + PREPARE_MS;
    await Promise.all(this.#all.map((customer) => customer.prepare?.()));
    for (const asker of this.#askers) asker.untilMs = Number.POSITIVE_INFINITY;
  }

  start(untilMs: number): void {
    this.#working = Promise.all(this.#all.map((customer) => customer.work(untilMs)));
  }

  sawTable(node: string, rows: ReadonlyMap<string, TableRow>): void {
    for (const customer of this.#all) customer.sawTable?.(node, rows);
  }

  /** All nodes are up: whatever has no answer yet gets one, until then. */
  async end(untilMs: number): Promise<void> {
    for (const asker of this.#askers) asker.untilMs = untilMs;
    await this.#working;
  }

  /** Waits for most of the records that have ended to be removed: so that little changes by itself later. A node whose clock was
   *  wrong may look late. */
  async quiet(): Promise<void> {
    const { names } = this.#cluster;
    const hasEnded = (name: string): boolean => {
      const nowMs = this.#cluster.member(name).node?.clock.wallMs() ?? 0;
      const here = this.#replicas.all.filter(({ ledger }) => ledger.hasDisk(name));
      return here
        .flatMap(({ ledger }) => [...ledger.disk(name).rows.values()])
        .some((row) => (firstEndOf(row) ?? Number.POSITIVE_INFINITY) < nowMs + SOON_MS);
    };
    const { kernel } = this.#cluster;
    for (const untilMs = kernel.nowMs + QUIET_MS; names.some(hasEnded) && kernel.nowMs < untilMs;)
      await kernel.sleep(200);
  }

  async check(violations: Violations): Promise<void> {
    for (const customer of this.#all) await customer.check(violations);
  }
}
