import type { Row } from "../../../crdt/index.ts";
import { CELL_BYTES } from "../../replica/rows/cell-weight.ts";
import { Semaphore } from "../../storage/mutex.ts";
import type { LocalShard } from "../local-shard.ts";
import { queueTooLong, READ_QUEUE_MS } from "../request-budget.ts";

// Limits how many records are loaded at once. Each may have megabytes, and pipelines of many clients ask for thousands.
// A record's size shows only afterwards. So on a small node, the recent records decide: after a large one, only as many
// are loaded at once as would fit at the largest size.

/** For each shard. */
const LOADS_MAX = 32;
/** A record exists as it was stored, and decoded. */
const COPIES = 2;
/** Thousands of clients may each read a cached record in one turn of the event loop. Above this size, that would take seconds. */
const LARGE_BYTES = 2 ** 15;
/** What a load and its caller hold while they wait for their turn. */
const WAITING_BYTES = 3 * 2 ** 10;
/** After this many small records in a row, a node expects no large one. */
const SMALL_LOADS = 1_000;

interface Loaded {
  readonly row: Row;
}

const ofShards = new WeakMap<LocalShard["replica"], Semaphore>();
const ofNodes = new WeakMap<LocalShard["env"]["account"], LargeLoads>();

/** Runs `load` when it is its turn, or resolves with null if it is no longer wanted then. Rejects with Unavailable after READ_QUEUE_MS. */
export function inTurn<T extends Loaded>(
  local: LocalShard,
  load: () => Promise<T>,
  isWanted: () => boolean,
): Promise<T | null> {
  const { account, clock } = local.env;
  const loadIfWanted = (): Promise<T | null> => (isWanted() ? load() : Promise.resolve(null));
  const turns = ofShards.getOrInsertComputed(local.replica, () => new Semaphore(LOADS_MAX));
  const fitting = Math.floor(account.bytesMaxOf("requests") / (COPIES * local.config.limits.rowBytes));
  if (fitting >= LOADS_MAX) return turns.run(loadIfWanted);
  const large = ofNodes.getOrInsertComputed(account, () => new LargeLoads(local.env, Math.max(1, fitting)));
  const untilMs = clock.monotonicMs() + READ_QUEUE_MS;
  const waiting = account.claim("requests");
  waiting.resize(WAITING_BYTES);
  return turns.run(() => {
    waiting.release();
    return large.run(loadIfWanted, isWanted, untilMs);
  });
}

class LargeLoads {
  readonly #env: LocalShard["env"];
  readonly #turns: Semaphore;
  /** The size of the last large record, and the number of loads since. */
  #bytes = 0;
  #since = 0;

  constructor(env: LocalShard["env"], count: number) {
    this.#env = env;
    this.#turns = new Semaphore(count);
  }

  run<T extends Loaded>(load: () => Promise<T | null>, isWanted: () => boolean, untilMs: number): Promise<T | null> {
    if (this.#since >= SMALL_LOADS) return load().then(this.#note);
    return this.#turns.run(async () => (isWanted() ? this.#runAsLarge(load, untilMs) : null));
  }

  async #runAsLarge<T extends Loaded>(load: () => Promise<T | null>, untilMs: number): Promise<T | null> {
    if (this.#bytes > 0 && this.#env.clock.monotonicMs() > untilMs) throw queueTooLong();
    const claim = this.#env.account.claim("requests");
    try {
      // A record in memory is loaded without any I/O, so a long queue would otherwise block the event loop.
      if (this.#bytes > 0 && this.#since === 0) await new Promise<void>((resolve) => this.#env.timers.soon(resolve));
      claim.resize(COPIES * this.#bytes);
      return this.#note(await load());
    } finally {
      claim.release();
    }
  }

  readonly #note = <T extends Loaded>(loaded: T | null): T | null => {
    const bytes = loaded ? sizeOf(loaded.row) : 0;
    if (bytes >= LARGE_BYTES) [this.#bytes, this.#since] = [bytes, 0];
    else if (loaded) this.#since += 1;
    return loaded;
  };
}

/** About the memory of a row. The bytes of very many values are left out, because to add them up would take long. */
function sizeOf({ cells }: Row): number {
  let bytes = CELL_BYTES * cells.size;
  if (bytes < LARGE_BYTES)
    for (const { content } of cells.values()) if ("bytes" in content) bytes += content.bytes.length;
  return bytes;
}
