import type { VersionVector } from "../../../crdt/index.ts";
import type { Env, Timer } from "../../runtime/env/env.ts";
import { expanded } from "./abbreviated-actors.ts";
import type { PartitionSeen } from "./records.ts";
import { Unavailable } from "./unavailable.ts";

// Condition variables with timeouts, for requests that wait for replication.

interface Waiter {
  readonly partitions: readonly number[];
  readonly isMet: () => boolean;
  readonly done: (isSo: boolean) => void;
  readonly timer: Timer;
}

/** The most requests that may wait for the same kind of condition; further requests are refused. */
const MAX_WAITERS = 10_000;

/** Requests that wait until a condition on some partitions holds. It is checked when one of these partitions has
 *  changed. */
export class Waiters {
  readonly #timers: Env["timers"];
  readonly #waiters = new Set<Waiter>();
  readonly #byPartition = new Map<number, Set<Waiter>>();

  constructor({ timers }: Pick<Env, "timers">) {
    this.#timers = timers;
  }

  get isFull(): boolean {
    return this.#waiters.size >= MAX_WAITERS;
  }

  /** Resolves with true as soon as `isSo` holds, and with false after `timeoutMs`. If too many requests wait, it
   *  resolves at once. */
  until(partitions: readonly number[], isSo: () => boolean, timeoutMs: number): Promise<boolean> {
    const holdsNow = isSo();
    if (holdsNow || timeoutMs <= 0 || this.isFull) return Promise.resolve(holdsNow);
    return new Promise((done) => {
      const timer = this.#timers.after(timeoutMs, () => this.#end(waiter, isSo()));
      const waiter: Waiter = { partitions, isMet: isSo, done, timer };
      this.#waiters.add(waiter);
      for (const partition of partitions) {
        const waiting = this.#byPartition.get(partition);
        if (waiting) waiting.add(waiter);
        else this.#byPartition.set(partition, new Set([waiter]));
      }
    });
  }

  #end(waiter: Waiter, isSo: boolean): void {
    waiter.timer.cancel();
    this.#waiters.delete(waiter);
    for (const partition of waiter.partitions) this.#byPartition.get(partition)?.delete(waiter);
    waiter.done(isSo);
  }

  check(partition: number): void {
    for (const waiter of this.#byPartition.get(partition) ?? []) if (waiter.isMet()) this.#end(waiter, true);
  }

  stop(): void {
    for (const waiter of this.#waiters) this.#end(waiter, waiter.isMet());
  }
}

/** Requests that wait until this node's vectors reach given vectors. They are checked after each commit. */
export class VectorWaiters {
  readonly #vectorOf: (partition: number) => VersionVector;
  readonly #waiters: Waiters;

  constructor(env: Pick<Env, "timers">, vectorOf: (partition: number) => VersionVector) {
    this.#waiters = new Waiters(env);
    this.#vectorOf = vectorOf;
  }

  /** Resolves with what is missing: [] as soon as everything is here, or what is still missing after `timeoutMs`. */
  async wait(seen: readonly PartitionSeen[], timeoutMs: number): Promise<PartitionSeen[]> {
    const missing = this.#missing(seen);
    if (missing.length === 0 || timeoutMs <= 0) return missing;
    if (this.#waiters.isFull)
      throw new Unavailable("overloaded", "too many requests wait for replication here; try again shortly");
    const partitions = missing.map(({ partition }) => partition);
    await this.#waiters.until(partitions, () => this.#missing(missing).length === 0, timeoutMs);
    return this.#missing(seen);
  }

  #missing(seen: readonly PartitionSeen[]): PartitionSeen[] {
    return seen.filter(({ partition, vector }) => {
      const local = this.#vectorOf(partition);
      return !local.reaches(vector) && !local.reaches(expanded(vector, local));
    });
  }

  /** To be called after a commit that touched these partitions. */
  check(partitions: readonly number[]): void {
    for (const partition of partitions) this.#waiters.check(partition);
  }

  stop(): void {
    this.#waiters.stop();
  }
}
