import type { Cell, Op } from "../../../../crdt/index.ts";
import { toHex, utf8 } from "../../../core/kernel/bytes.ts";
import { type Change, ignoreTransient, REMOVE_ALL } from "../../../db/api.ts";
import { sleep } from "../../../runtime/async/sleep.ts";
import { OWN_KEYS } from "../../../storage/blobs/manifest.ts";
import type { RowKey } from "../../../storage/store.ts";
import { KeyedSemaphore } from "./keyed-semaphore.ts";
import { type Quorum, tryAgain } from "./quorum.ts";
import type { ShardStorage } from "./shard-storage.ts";

/** A claim that a node has watched for so long is taken for that of a dead node. Longer: a crash holds up its key for longer; shorter:
 *  a slow node and the next one write at the same time, and their clients get 409. */
const CLAIM_MS = 10_000;
/** How long a request waits for its turn. */
const WAIT_MS = 20_000;
const LOOK_EVERY_MS = 20;

const idOf = ({ path }: Cell): string => path[0] ?? "";
const claimOf = (id: string): Op[] => [{ path: [id], slot: { op: "enable" } }];

/** Lets the nodes take turns at a key, with the help of any majority. A node puts its claim on a majority, and then reads the claims of a
 *  majority: of two that claim at once, at least one sees the other. The younger claim gives way, as in the one-bit algorithm of Burns
 *  and Lamport. Claims are records, so nodes of earlier versions count for these majorities.
 *
 *  A node that stalls may lose its claim without knowing. So turns only make collisions rare, and the caller must still detect them. */
export class Claims {
  readonly #storage: ShardStorage;
  readonly #majority: Quorum;
  /** The requests of this node, of which one at a time claims a key. */
  readonly #queues = new KeyedSemaphore(1);

  constructor(storage: ShardStorage, majority: Quorum) {
    this.#storage = storage;
    this.#majority = majority;
  }

  /** Runs the work in the key's turn, when a majority has all that this node had before. Throws 503.
   *  @param mustGoOn rejects if the turn isn't needed any more */
  async holding<T>(key: RowKey, mustGoOn: () => Promise<unknown>, work: () => Promise<T>): Promise<T> {
    const { clock, sha256 } = this.#storage.parts.env;
    const name = toHex(sha256(utf8(key.key))) + this.#storage.router.hashTagOf(key);
    const place = { bucket: key.bucket, key: `${OWN_KEYS}s3/claims/${name}` };
    const [id, untilMs] = [this.#storage.newId(), clock.monotonicMs() + WAIT_MS];
    return this.#queues.run(`${key.bucket}/${key.key}`, async () => {
      try {
        await this.#win({ key, place, id, untilMs }, mustGoOn);
        return await work();
      } finally {
        await this.#withdraw(place, id).catch(ignoreTransient);
      }
    });
  }

  async #win({ key, place, id, untilMs }: Contender, mustGoOn: () => Promise<unknown>): Promise<void> {
    const { clock, timers } = this.#storage.parts.env;
    const firstSeenMs = new Map<string, number>();
    for (;;) {
      await mustGoOn();
      const claims = await this.#liveClaims(place, firstSeenMs);
      const [isClaimed, rivals] = [claims.includes(id), claims.filter((one) => one !== id)];
      if (isClaimed && rivals.length === 0) return;
      if (clock.monotonicMs() >= untilMs) throw tryAgain("other conditional writes of this key came first");
      if (rivals.length === 0) {
        await this.#write({ ...place, ops: claimOf(id), life: null });
        await this.#majority.mustHaveAll();
      } else {
        if (isClaimed && rivals.some((rival) => rival < id)) await this.#withdraw(place, id);
        await sleep(timers, LOOK_EVERY_MS);
      }
      await this.#majority.mustJoin([place, key]);
    }
  }

  /** Removes the claims whose time is over. Only this node's monotonic clock counts, because the clocks of nodes differ. */
  async #liveClaims(place: RowKey, firstSeenMs: Map<string, number>): Promise<string[]> {
    const cells = [...(await this.#storage.records.read(place)).cells.values()];
    const nowMs = this.#storage.parts.env.clock.monotonicMs();
    const over = cells.filter(({ dot }) => {
      const name = `${dot.actor}:${dot.seq}`;
      const sinceMs = firstSeenMs.get(name) ?? nowMs;
      firstSeenMs.set(name, sinceMs);
      return nowMs - sinceMs >= CLAIM_MS;
    });
    if (over.length > 0) await this.#write({ ...place, ops: REMOVE_ALL, seen: { dots: over.map(({ dot }) => dot) } });
    return cells.filter((cell) => !over.includes(cell)).map(idOf);
  }

  #withdraw(place: RowKey, id: string): Promise<unknown> {
    return this.#write({ ...place, ops: [{ path: [id], removeAll: true }] });
  }

  /** A full bucket or disk takes a claim as it takes the settling of a conflict: the write in its turn may be a delete that makes room. */
  #write(change: Change): Promise<unknown> {
    return this.#storage.records.commit(null, [{ ...change, settles: true }]);
  }
}

interface Contender {
  readonly key: RowKey;
  /** The record that has the key's claims. */
  readonly place: RowKey;
  /** Sorts by the time at which the request came. */
  readonly id: string;
  /** By the monotonic clock. */
  readonly untilMs: number;
}
