import type { Level } from "../../../db/api.ts";
import type { RowKey } from "../../../storage/store.ts";
import { s3Error } from "../wire/errors.ts";
import type { ShardStorage } from "./shard-storage.ts";

export const QUORUM: Level = { among: "owners", amount: "majority" };
const ASK_MS = 3_000;

export function tryAgain(why: string): Error {
  return s3Error("SlowDown", `a write of a key with conditions can't be decided now, because ${why}: try again`);
}

/** What locks need from more than half of the nodes. Any two majorities share a node, whoever is thought to be up. */
export class Quorum {
  readonly #storage: ShardStorage;

  constructor(storage: ShardStorage) {
    this.#storage = storage;
  }

  /** Fetches what a majority has of these records, or of all. Throws 503. */
  async mustJoin(keys: readonly RowKey[] | null): Promise<void> {
    if ((await this.#storage.records.join(QUORUM, keys, ASK_MS)).length > 0)
      throw tryAgain("a majority of the nodes can't be reached");
  }

  /** Waits until a majority has all records that this node has now. Throws 503. */
  async mustHaveAll(): Promise<void> {
    if (!(await this.#storage.records.spreadAll(QUORUM, ASK_MS)))
      throw tryAgain("a majority of the nodes hasn't confirmed this node's earlier writes");
  }

  /** Gathers here what a majority has, and what a client may have written at other live nodes. Then it gives a majority the bytes of
   *  this node's last uploads. These are no must, because a reader who can't get them is told so. Throws 503. */
  async mustGather(bucket: string): Promise<void> {
    await Promise.all([this.mustJoin(null), this.#storage.catchUp("everywhere", null)]);
    await this.#storage.spreadUploads(bucket, QUORUM, ASK_MS);
  }
}
