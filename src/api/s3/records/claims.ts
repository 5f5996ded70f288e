import type { Cell, Op } from "../../../../crdt/index.ts";
import { type Change, ignoreTransient, REMOVE_ALL } from "../../../db/api.ts";
import { toHex, utf8 } from "../../../kernel/bytes.ts";
import { sleep } from "../../../runtime/async/sleep.ts";
import { OWN_KEYS } from "../../../storage/blobs/manifest.ts";
import type { RowKey } from "../../../storage/store.ts";
import { KeyedSemaphore } from "./keyed-semaphore.ts";
import { type Quorum, tryAgain } from "./quorum.ts";
import type { ShardStorage } from "./shard-storage.ts";

/** A claim that a node has observed for this long is assumed to belong to a dead node. With a longer time, a crash blocks the key for
 *  longer. With a shorter time, a slow node and its successor write at the same time, and their clients get 409. */
const CLAIM_MS = 10_000;
/** How long a request waits for its turn. */
const WAIT_MS = 20_000;
const POLL_INTERVAL_MS = 20;

const idOf = ({ path }: Cell): string => path[0] ?? "";
const claimOf = (id: string): Op[] => [{ path: [id], slot: { op: "enable" } }];

/** A best-effort lock on a key, which lets nodes take turns with the help of any majority. A node writes its claim to a majority, and then
 *  reads the claims of a majority: if two nodes claim at once, at least one sees the other. The younger claim yields, as in the one-bit
 *  algorithm of Burns and Lamport.
 *
 *  A node that stalls may lose its claim without knowing. So claims only make collisions rare, and the caller must still detect them. */
export class Claims {
  readonly #storage: ShardStorage;
  readonly #majority: Quorum;
  /** Queues this node's requests, so that only one at a time claims a key. */
  readonly #queues = new KeyedSemaphore(1);

  constructor(storage: ShardStorage, majority: Quorum) {
    this.#storage = storage;
    this.#majority = majority;
  }

  /** Runs the work while this node holds the key's claim, and after a majority has received this node's earlier writes. Throws 503.
   *  @param mustContinue rejects if the claim is no longer needed */
  async holding<T>(key: RowKey, mustContinue: () => Promise<unknown>, work: () => Promise<T>): Promise<T> {
    const { clock, sha256 } = this.#storage.parts.env;
    const name = toHex(sha256(utf8(key.key))) + this.#storage.router.hashTagOf(key);
    const place = { bucket: key.bucket, key: `${OWN_KEYS}s3/claims/${name}` };
    const [id, untilMs] = [this.#storage.newId(), clock.monotonicMs() + WAIT_MS];
    return this.#queues.run(`${key.bucket}/${key.key}`, async () => {
      try {
        await this.#win({ key, place, id, untilMs }, mustContinue);
        return await work();
      } finally {
        await this.#withdraw(place, id).catch(ignoreTransient);
      }
    });
  }

  async #win({ key, place, id, untilMs }: Contender, mustContinue: () => Promise<unknown>): Promise<void> {
    const { clock, timers } = this.#storage.parts.env;
    const firstSeenMs = new Map<string, number>();
    for (;;) {
      await mustContinue();
      const claims = await this.#liveClaims(place, firstSeenMs);
      const [isClaimed, rivals] = [claims.includes(id), claims.filter((claim) => claim !== id)];
      if (isClaimed && rivals.length === 0) return;
      if (clock.monotonicMs() >= untilMs) throw tryAgain("other conditional writes of this key came first");
      if (rivals.length === 0) {
        await this.#write({ ...place, ops: claimOf(id), life: null });
        await this.#majority.mustHaveAll();
      } else {
        if (isClaimed && rivals.some((rival) => rival < id)) await this.#withdraw(place, id);
        await sleep(timers, POLL_INTERVAL_MS);
      }
      await this.#majority.mustJoin([place, key]);
    }
  }

  /** Removes expired claims, and returns the rest. It uses only this node's monotonic clock, because the clocks of nodes differ. */
  async #liveClaims(place: RowKey, firstSeenMs: Map<string, number>): Promise<string[]> {
    const cells = [...(await this.#storage.records.read(place)).cells.values()];
    const nowMs = this.#storage.parts.env.clock.monotonicMs();
    const expired = cells.filter(({ dot }) => {
      const name = `${dot.actor}:${dot.seq}`;
      const sinceMs = firstSeenMs.get(name) ?? nowMs;
      firstSeenMs.set(name, sinceMs);
      return nowMs - sinceMs >= CLAIM_MS;
    });
    if (expired.length > 0)
      await this.#write({ ...place, ops: REMOVE_ALL, seen: { dots: expired.map(({ dot }) => dot) } });
    return cells.filter((cell) => !expired.includes(cell)).map(idOf);
  }

  #withdraw(place: RowKey, id: string): Promise<unknown> {
    return this.#write({ ...place, ops: [{ path: [id], removeAll: true }] });
  }

  /** A full bucket or disk accepts a claim, as it accepts a conflict resolution: the guarded write may be a delete that frees space. */
  #write(change: Change): Promise<unknown> {
    return this.#storage.records.commit(null, [{ ...change, settles: true }]);
  }
}

interface Contender {
  readonly key: RowKey;
  /** The record that has the key's claims. */
  readonly place: RowKey;
  /** Sorts by the request's arrival time. */
  readonly id: string;
  /** By the monotonic clock. */
  readonly untilMs: number;
}
