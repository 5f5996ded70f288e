import { countersToMerge, type Op, type Row } from "../../../crdt/index.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { RowKey, Store } from "../../storage/store.ts";
import { recordOfAuxRow } from "../rows/aux-rows.ts";
import { rowId } from "../rows/row-ids.ts";
import { IDLE_MS, type NextRound, POLL_MS, RETRY_MS, Rounds } from "../stability/rounds.ts";
import type { ClientWrite } from "../types/records.ts";
import type { ReplicaSet } from "../types/replica-set.ts";
import { ignoreTransient, isTransient } from "../types/transient-errors.ts";
import type { Pipeline } from "../write/pipeline.ts";
import { mergeBucket } from "./merge-index.ts";

// Merges this node's shares of bounded counters in the background (crdt/escrow/escrow-merge.ts). A round reads the records,
// waits until they are stable, and takes one step in each record. The step's commit queues the record again.

/** The most records in one round, and in the queue. More: fewer rounds; fewer: less memory. */
const ROUND_MAX = 5_000;
/** How many records are written together. More: fewer commits; fewer: clients' writes wait less. */
const STEP = 50;

const MERGING = { author: "starling", reason: "a node merges its shares of a counter" };

export interface ShareMergerOptions {
  readonly env: Env;
  readonly owners: ReplicaSet;
  readonly pipeline: Pipeline;
  readonly store: Pick<Store, "scanKeys">;
}

export class ShareMerger {
  readonly #options: ShareMergerOptions;
  readonly #rounds: Rounds;
  /** The records that have changed since their last round. */
  readonly #queue = new Map<string, RowKey>();
  /** True if the index may have records that aren't queued. */
  #needsScan = false;
  /** The last key that the scan in progress has read. */
  #scanned: string | undefined;

  constructor(options: ShareMergerOptions) {
    this.#options = options;
    this.#rounds = new Rounds(options, () => this.#begin());
  }

  /** Looks for the work that earlier runs have left. */
  resume(): void {
    this.#needsScan = true;
    this.#rounds.wake();
  }

  stop(): void {
    this.#rounds.stop();
  }

  committed(record: RowKey, row: Row): void {
    if (countersToMerge(row, this.#options.owners.self).length === 0) return;
    this.#enqueue(record);
    this.#rounds.wake();
  }

  #enqueue({ bucket, key }: RowKey): void {
    if (this.#queue.size < ROUND_MAX) this.#queue.set(rowId({ bucket, key }), { bucket, key });
    else this.#needsScan = true;
  }

  async #begin(): Promise<NextRound> {
    const { owners, pipeline } = this.#options;
    if (this.#queue.size === 0 && !this.#needsScan && this.#scanned === undefined) return IDLE_MS;
    if (!pipeline.runs.isCaughtUp()) return POLL_MS;
    const records = new Map((await this.#scanPage()).map((record) => [rowId(record), record]));
    for (const [id, record] of this.#queue) records.set(id, record);
    this.#queue.clear();
    const requests: ClientWrite[] = [];
    for (const record of records.values()) {
      if (this.#rounds.isStopped) break;
      const row = await pipeline.rows.read(record).catch(ignoreTransient);
      const counters = row ? countersToMerge(row, owners.self) : [];
      const ops = counters.map((stable): Op => ({ path: stable[0].path, slot: { op: "merge", stable } }));
      if (ops.length > 0) requests.push({ ...record, ops, seen: "blind", ...MERGING });
    }
    if (requests.length === 0) return POLL_MS;
    return async () => ((await this.#write(requests)) ? POLL_MS : RETRY_MS);
  }

  async #scanPage(): Promise<RowKey[]> {
    const after = this.#scanned;
    if (after === undefined && !this.#needsScan) return [];
    const page = { bucket: mergeBucket, prefix: "", limit: ROUND_MAX, maxBytes: 2 ** 22 };
    const rows = await this.#options.store.scanKeys({ ...page, ...(after !== undefined && { after }) });
    if (after === undefined) this.#needsScan = false;
    this.#scanned = rows.at(-1)?.key;
    return rows.map((row) => recordOfAuxRow(row).record);
  }

  /** Resolves with false if a write must be tried again. */
  async #write(requests: readonly ClientWrite[]): Promise<boolean> {
    let isDone = true;
    for (const part of this.#options.pipeline.stepsOf(requests, STEP)) {
      if (this.#rounds.isStopped) break;
      const results = await this.#options.pipeline.writeInBackground(part).catch(ignoreTransient);
      const refused = part.filter((_, i) => !results || isTransient(results[i]));
      for (const request of refused) this.#enqueue(request);
      isDone &&= refused.length === 0;
    }
    return isDone;
  }
}
