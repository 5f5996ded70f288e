import type { VersionVector } from "../../../crdt/index.ts";
import { toHex } from "../../kernel/bytes.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import type { ClientWrite, PartitionSeen, ReplicaApi, WriteResult } from "../../replica/api.ts";
import { StoreFailedError, Unavailable } from "../../replica/api.ts";
import { HoldsPlaces } from "../../replica/escrow/hold.ts";
import { sleep } from "../../runtime/async/sleep.ts";
import type { RowKey } from "../../storage/store.ts";
import type { DatabaseDeps } from "../deps.ts";
import { joinSeen } from "../tokens/join-seen.ts";
import { wroteOf } from "./write-position.ts";

/** The records to delete: all keys of a bucket that begin with the prefix. */
export interface DeletionScope {
  readonly bucket: string;
  readonly prefix: string;
}

export interface Deletion extends DeletionScope {
  readonly id: string;
  readonly state: "running" | "done" | "failed" | "cancelled";
  readonly startedMs: number;
  readonly finishedMs: number | null;
  readonly deleted: number;
  readonly problems: readonly string[];
}

/** Size of a page of records that are deleted together. A larger page needs fewer commits; behind a smaller one other writes wait
 *  less. */
const PAGE = { limit: 200, maxBytes: 2 ** 20 };
/** Deletions that one node runs at a time. Each one reads a bucket. */
const RUNNING_MAX = 4;
export const REMEMBERED = 32;
/** If the node can't write now, it retries a page after 0.1 s, 0.2 s … 6.4 s. */
const RETRIES = 7;
const RETRY_MS = 100;

/** Deletes many records page by page with ordinary writes, while other writes continue. A deletion removes only what this node had
 *  when the deletion began: whatever is written meanwhile, here or elsewhere, stays. */
export class Deletions {
  readonly #replica: ReplicaApi;
  readonly #env: DatabaseDeps["env"];
  readonly #deletions = new Map<string, Deletion>();

  constructor({ replica, env }: Pick<DatabaseDeps, "replica" | "env">) {
    this.#replica = replica;
    this.#env = env;
  }

  find(id: string): Deletion | undefined {
    return this.#deletions.get(id);
  }

  /** Counts the records that a deletion would remove. */
  async count(scope: DeletionScope): Promise<number> {
    let records = 0;
    for await (const rows of this.#pages(scope)) records += rows.length;
    return records;
  }

  /** Throws ProblemError `too-many-operations`. */
  mustHaveRoom(): void {
    const running = [...this.#deletions.values()].filter(({ state }) => state === "running");
    if (running.length >= RUNNING_MAX)
      throw new ProblemError(
        "too-many-operations",
        `${RUNNING_MAX} deletions are already running at this node: wait for one to finish`,
      );
  }

  /** Throws ProblemError `too-many-operations`.
   *  @param confirm rejects if the writes are not durable enough. It is called once, after the last page, so that a network partition
   *  doesn't slow down each page */
  start(
    scope: DeletionScope,
    by: Pick<ClientWrite, "author" | "reason" | "requestId">,
    confirm: (wrote: readonly PartitionSeen[]) => Promise<void>,
  ): Deletion {
    this.mustHaveRoom();
    const id = `delete-${toHex(this.#env.secretBytes(8))}`;
    const { bucket, prefix } = scope;
    const startedMs = this.#env.clock.wallMs();
    this.#store({ id, bucket, prefix, state: "running", startedMs, finishedMs: null, deleted: 0, problems: [] });
    void this.#run(id, scope, by)
      .then(confirm)
      .then(
        () => this.#end(id, "done"),
        (error: unknown) => {
          this.#end(id, "failed", error instanceof Error ? error.message : String(error));
          // These errors explain themselves. Any other error is unexpected, so its details are logged.
          const isKnown =
            error instanceof Unavailable || error instanceof StoreFailedError || error instanceof ProblemError;
          if (!isKnown) this.#env.log.error("http.deletion-failed", { id, failure: String(error) });
        },
      );
    return this.#deletions.get(id) as Deletion;
  }

  /** Stops a deletion. The records that it has deleted stay deleted. */
  cancel(id: string): void {
    this.#end(id, "cancelled");
  }

  #store(deletion: Deletion): void {
    this.#deletions.set(deletion.id, deletion);
    for (const { id, state } of this.#deletions.values())
      if (this.#deletions.size > REMEMBERED && state !== "running") this.#deletions.delete(id);
  }

  #end(id: string, state: Deletion["state"], problem?: string): void {
    const deletion = this.#deletions.get(id);
    if (deletion?.state !== "running") return;
    const finishedMs = this.#env.clock.wallMs();
    this.#store({ ...deletion, state, finishedMs, problems: problem === undefined ? [] : [problem] });
  }

  async #run(
    id: string,
    scope: DeletionScope,
    by: Pick<ClientWrite, "author" | "reason" | "requestId">,
  ): Promise<readonly PartitionSeen[]> {
    let wrote: readonly PartitionSeen[] = [];
    const vectorsAtStart = new Map(
      this.#replica.status().partitions.map((status) => [status.partition, status.vector.copy()]),
    );
    const { clock } = this.#env;
    for await (const rows of this.#pages(scope)) {
      if (this.find(id)?.state !== "running") return [];
      const startedMs = clock.monotonicMs();
      const requests = rows.flatMap(({ bucket, key, partition }): ClientWrite[] => {
        const vector = vectorsAtStart.get(partition);
        return vector ? [deleting({ bucket, key }, vector, by)] : [];
      });
      const deleted = await this.#write(requests);
      wrote = joinSeen([...wrote, ...deleted.map(wroteOf)]);
      const now = this.find(id);
      if (now) this.#store({ ...now, deleted: now.deleted + deleted.length });
      // A pause as long as the work leaves half of the time to other requests.
      await this.#pause(clock.monotonicMs() - startedMs);
    }
    return wrote;
  }

  async *#pages({ bucket, prefix }: DeletionScope): AsyncGenerator<Awaited<ReturnType<ReplicaApi["scan"]>>["rows"]> {
    for (let after: RowKey | null | undefined; after !== null;) {
      const range = { bucket, prefix, ...PAGE, withRemainders: true };
      const page = await this.#replica.scan(after ? { ...range, after: after.key } : range);
      // A scan finds nothing of a bucket that has moved away, and the deletion would seem to be done.
      if (!this.#replica.owners.isListed({ bucket }))
        throw new Unavailable("moved", `bucket ${bucket} has moved to another home: delete again`);
      if (page.rows.length > 0) yield page.rows;
      after = page.next;
    }
  }

  /** Returns the writes that have deleted a record. */
  async #write(requests: readonly ClientWrite[]): Promise<WriteResult[]> {
    const deleted: WriteResult[] = [];
    let left = requests;
    for (let attempt = 0; left.length > 0; attempt++) {
      if (attempt > 0) await this.#pause(RETRY_MS * 2 ** (attempt - 1));
      const results = await this.#replica.writeAll(left).catch((error: unknown) => {
        if (!(error instanceof Unavailable)) throw error;
        return left.map(() => error);
      });
      // Holds are skipped: they disappear by themselves once their amount is given back.
      const refused = results.filter((result) => result instanceof Error && !(result instanceof HoldsPlaces));
      const [fatal] = refused.filter((error) => !(error instanceof Unavailable) || attempt === RETRIES);
      for (const result of results) if (!(result instanceof Error) && result.dots.length > 0) deleted.push(result);
      if (fatal) throw fatal;
      left = left.filter((_, i) => results[i] instanceof Error && !(results[i] instanceof HoldsPlaces));
    }
    return deleted;
  }

  #pause(ms: number): Promise<void> {
    return sleep(this.#env.timers, Math.max(1, Math.ceil(ms)));
  }
}

function deleting(
  key: RowKey,
  vector: VersionVector,
  by: Pick<ClientWrite, "author" | "reason" | "requestId">,
): ClientWrite {
  return { ...key, ...by, ops: [{ path: [], removeAll: true }], seen: { vector }, coversRemainder: true };
}
