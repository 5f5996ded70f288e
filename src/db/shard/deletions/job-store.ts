import type { Op, Row } from "../../../../crdt/index.ts";
import { holdersOf, type Shard, shardsOfBucket } from "../../../cluster/placement/shard-map.ts";
import { nodesOf } from "../../../core/metadata/homes.ts";
import type { ClientWrite, Page, WriteResult } from "../../../replica/api.ts";
import type { RowKey } from "../../../storage/store.ts";
import type { DatabaseDeps } from "../../deps.ts";
import { assign, type Definition, type End, type Job, jobIn, KEPT_MS } from "./job-record.ts";

export interface JobDeps extends Pick<DatabaseDeps, "replica" | "env" | "plane" | "config"> {
  readonly shard: Shard;
}

const PAGE = { limit: 100, maxBytes: 2 ** 20 };

/** Reads and writes the records of deletion jobs in one shard, and relates them to the cluster's current state. */
export class JobStore {
  readonly #deps: JobDeps;

  constructor(deps: JobDeps) {
    this.#deps = deps;
  }

  async read(key: RowKey): Promise<Job | null> {
    return jobIn((await this.#deps.replica.read(key)).row);
  }

  async *list(range: { readonly bucket: string; readonly prefix: string }): AsyncGenerator<Page["rows"][number]> {
    for (let after: RowKey | null | undefined; after !== null;) {
      const page = await this.#deps.replica.scan({ ...range, ...PAGE, ...(after && { after: after.key }) }, true);
      yield* page.rows;
      after = page.next;
    }
  }

  write({ bucket, key }: RowKey, ops: readonly Op[], more: Partial<ClientWrite> = {}): Promise<WriteResult> {
    // With `settles`, a nearly full disk accepts the write. A deletion is how users free space.
    return this.#deps.replica.write({ bucket, key, ops, author: "starling", seen: "blind", settles: true, ...more });
  }

  end(key: RowKey, state: End["state"], problem?: string): Promise<WriteResult> {
    const { replica, env } = this.#deps;
    const end = { state, atMs: env.clock.wallMs(), ...(problem !== undefined && { problem }) };
    return this.write(key, [assign.end(replica.node, end)], { life: { ttlMs: KEPT_MS } });
  }

  /** Fields that were written concurrently with a job's end outlive the rest of its record. */
  async removeIfLeftOver(key: RowKey, row: Row): Promise<void> {
    const cells = [...row.cells.values()];
    const expiredMs = this.#deps.env.clock.wallMs() - KEPT_MS;
    if (cells.every(({ stamp }) => stamp.hlc.ms < expiredMs) && !jobIn(row))
      await this.write(key, [{ path: [], removeAll: true }], { seen: { dots: cells.map(({ dot }) => dot) } });
  }

  owners(): string[] {
    return this.#deps.replica.owners.all.map(({ id }) => id).sort();
  }

  /** The owners, and former holders that may have writes which no owner has. */
  writers(): string[] {
    const { plane, shard } = this.#deps;
    const holders = plane.state && holdersOf(plane.state, shard);
    const coming = holders?.change?.kind === "coming" ? holders.change.node : null;
    return [...new Set([...this.owners(), ...(holders ? nodesOf(holders) : []).filter((node) => node !== coming)])];
  }

  silentOwners(): string[] {
    return this.#deps.replica.heard().flatMap(({ node, isSilent }) => (isSilent ? [node] : []));
  }

  /** False while a move copies the bucket to this shard, or clears it from here. */
  serves(bucket: string): boolean {
    const { plane, shard } = this.#deps;
    return !plane.state || shardsOfBucket(plane.state, bucket).some(({ number }) => number === shard.number);
  }

  originOf(bucket: string): Definition["origin"] {
    const { config, plane, shard } = this.#deps;
    const move = plane.state?.endedMoves?.findLast((ended) => ended.bucket === bucket && ended.outcome === "done");
    return { cluster: config.cluster.id, shard: shard.number, lastMove: move?.since ?? 0 };
  }

  /** Why the job can't continue. A move gives values new dots, and a restored cluster has other nodes, so the cutoffs mean nothing there. */
  whyVoid({ origin, scope: { bucket } }: Job): string | undefined {
    const now = this.originOf(bucket);
    if (now.cluster !== origin.cluster)
      return "the cluster was restored from a backup of an unfinished job: delete again";
    if (now.shard !== origin.shard || now.lastMove > origin.lastMove)
      return `bucket ${bucket} was moved or resharded before the job had finished: delete again`;
    return undefined;
  }
}
