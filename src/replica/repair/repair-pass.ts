import { toHex } from "../../kernel/bytes.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { Store } from "../../storage/store.ts";
import type { Partition } from "../rows/partitions.ts";
import type { OutboundPeer } from "../sync/outbound-peer.ts";
import type { RepairProgress } from "../types/status.ts";
import { isTransient } from "../types/transient-errors.ts";
import type { LogRepair } from "./log-repair.ts";
import type { MerkleRepair } from "./merkle-repair.ts";

// A full repair on an operator's request, with its progress.

export interface RepairPassOptions {
  readonly env: Env;
  readonly partitions: readonly Partition[];
  readonly repair: MerkleRepair;
  readonly logRepair: LogRepair;
  readonly store: Pick<Store, "checks">;
  readonly peers: readonly OutboundPeer[];
  readonly heal: (partition: number, leaves: readonly number[]) => Promise<void>;
}

const MAX_PROBLEMS = 100;

/** One pass of `POST /cluster/repair`: a check of the indexes and the log, the leaf check over all partitions, damaged
 *  leaves healed from peers, then a round of anti-entropy (vectors, and Merkle where sums differ) with every owner. */
export class RepairPass {
  readonly #options: RepairPassOptions;
  readonly #id: string;
  readonly #startedMs: number;
  readonly #repairedBefore: number;
  #state: RepairProgress["state"] = "running";
  #finishedMs: number | null = null;
  #partitionsDone = 0;
  #damaged = 0;
  #healed = 0;
  readonly #problems: string[] = [];

  constructor(options: RepairPassOptions) {
    this.#options = options;
    const { rng, clock } = options.env;
    this.#id = `repair-${toHex(Uint8Array.from({ length: 8 }, () => rng.below(256)))}`;
    this.#startedMs = clock.wallMs();
    this.#repairedBefore = options.repair.repairedRows;
  }

  /** Never rejects: problems are part of the progress. */
  async start(): Promise<void> {
    try {
      // The indexes first: rows that they hide would count as lost.
      await this.#options.store.checks.indexes();
      await this.#options.logRepair.run();
      for (const p of this.#options.partitions) await this.#checkPartition(p);
      for (const peer of this.#options.peers) {
        await peer.sync(true);
        if (!peer.isUp) this.#problem(`${peer.node} could not be reached: compared with the others only`);
      }
      this.#state = this.#problems.length > 0 ? "failed" : "done";
    } catch (error) {
      if (!isTransient(error)) throw error;
      this.#problem(error.message);
      this.#state = "failed";
    }
    this.#finishedMs = this.#options.env.clock.wallMs();
  }

  async #checkPartition(p: Partition): Promise<void> {
    const damaged = await this.#options.repair.scrub(p.id);
    this.#damaged += damaged.length;
    if (damaged.length > 0) await this.#options.heal(p.id, damaged);
    const left = damaged.filter((leaf) => p.damaged.has(leaf));
    this.#healed += damaged.length - left.length;
    if (left.length > 0)
      this.#problem(
        `partition ${p.id}: for ${left.length} damaged leaves, no owner has an intact copy at a suitable vector; \`starling repair --accept --dry-run\` says what is lost`,
      );
    this.#partitionsDone += 1;
  }

  #problem(text: string): void {
    if (this.#problems.length < MAX_PROBLEMS) this.#problems.push(text);
  }

  progress(): RepairProgress {
    return {
      id: this.#id,
      state: this.#state,
      startedMs: this.#startedMs,
      finishedMs: this.#finishedMs,
      partitionsDone: this.#partitionsDone,
      partitionsTotal: this.#options.partitions.length,
      damagedLeaves: this.#damaged,
      healedLeaves: this.#healed,
      repairedRows: this.#options.repair.repairedRows - this.#repairedBefore,
      problems: [...this.#problems],
    };
  }
}

/** The repairs of a whole replica: one runs at a time, and the last one is remembered. */
export class Repairs {
  readonly #options: () => RepairPassOptions;
  #pass: RepairPass | null = null;

  constructor(options: () => RepairPassOptions) {
    this.#options = options;
  }

  /** From now on, a repair follows each rebuild of an index. */
  watchIndexes(onRebuilt: () => void): void {
    const { store, env } = this.#options();
    store.checks.onReindexed((table) => {
      env.log.error("storage.index-rebuilt", { table });
      onRebuilt();
      this.begin();
    });
  }

  /** Begins a repair, unless one is running. */
  begin(): RepairProgress {
    if (this.#pass?.progress().state === "running") return this.#pass.progress();
    this.#pass = new RepairPass(this.#options());
    void this.#pass.start();
    return this.#pass.progress();
  }

  progress(): RepairProgress | null {
    return this.#pass?.progress() ?? null;
  }
}
