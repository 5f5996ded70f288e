import { type IdempotencyKey, NoBounds, OutOfBounds, type SlotOp } from "../../crdt/index.ts";
import { project } from "../../src/core/conflicts/projection.ts";
import { InputError, present } from "../../src/kernel/assert.ts";
import { type Rng, seededRng } from "../../src/kernel/rng.ts";
import { type ClientWrite, Unavailable, type WriteResult } from "../../src/replica/api.ts";
import type { StoreImage } from "../../src/storage/memory/store.ts";
import { ReplicaCluster, write } from "../replica/cluster.ts";
import { pick } from "./workload.ts";

// Several nodes create the same stocks and sell from them, through network partitions, crashes and the loss of one disk.
// The oracle knows only what clients sent and got: confirmed sales never exceed one initial stock and all deliveries.

const NAMES = ["eu", "us", "ap", "af", "sa"];
const KEYS = ["a", "b", "c"];
const BUSY_MS = 6_000;

export interface OpeningResult {
  readonly violations: readonly string[];
  /** How many stocks were created at several nodes. */
  readonly createdTwice: number;
  readonly sold: number;
  /** How many shares were reclaimed after the loss of the disk. */
  readonly reclaimed: number;
}

interface Ledger {
  /** The initial values of the creations that may have been applied. */
  readonly initial: number[];
  /** Deliveries that may have been applied. */
  delivered: number;
  /** Sales that a second disk has confirmed. */
  sold: number;
  /** True if a node died during a request, or a write was not confirmed. */
  isInDoubt: boolean;
}

export async function createAndSell(seed: number): Promise<OpeningResult> {
  const rng = seededRng(seed + 0x09e7);
  const market = new Market(seed, NAMES.slice(0, pick([2, 3, 3, 3, 4, 5], rng)), rng);
  return market.kernel.run(() => market.run());
}

class Market extends ReplicaCluster {
  readonly #names: readonly string[];
  readonly #rng: Rng;
  readonly #ledgers = new Map(
    KEYS.map((key): [string, Ledger] => [key, { initial: [], delivered: 0, sold: 0, isInDoubt: false }]),
  );
  readonly #deaths = new Map<string, Set<(nothing: null) => void>>();
  #hasLostDisk = false;

  constructor(seed: number, names: readonly string[], rng: Rng) {
    super(seed, names, { syncIntervalMs: 1_000 });
    this.tuning = { layout: { partitionBits: 0, leafBits: 1 }, heartbeatMs: 2_000 };
    this.#names = names;
    this.#rng = rng;
  }

  async run(): Promise<OpeningResult> {
    await this.startAll();
    await this.kernel.sleep(500);
    const untilMs = this.kernel.nowMs + BUSY_MS;
    const traders = KEYS.flatMap((key) => {
      const startMs = this.#rng.below(BUSY_MS / 2);
      return this.#names.map((name) => this.#trade(name, key, startMs, untilMs));
    });
    await Promise.all([...traders, this.#trouble(untilMs)]);
    // A link that a partition has broken may time out only after the heal. The command is then refused, and repeated.
    const reclaimed = await this.#reclaim().catch((error: unknown) => {
      if (error instanceof Unavailable) return this.#reclaim();
      throw error;
    });
    const violations: string[] = [];
    for (const key of KEYS) violations.push(...(await this.#sellOutAndCheck(key)));
    const ledgers = [...this.#ledgers.values()];
    return {
      violations: [...violations, ...this.failures],
      createdTwice: ledgers.filter(({ initial }) => initial.length > 1).length,
      sold: ledgers.reduce((sum, { sold }) => sum + sold, 0),
      reclaimed,
    };
  }

  /** Resolves with the number of reclaimed shares. */
  async #reclaim(): Promise<number> {
    const isLinked = (name: string): boolean =>
      this.at(name).connectivity() === "full" && this.at(name).bucketTransfer.selling() !== null;
    await this.until(() => this.#names.every(isLinked), "linked");
    await this.converged();
    return (await this.at("eu").stock.reclaim(false)).count;
  }

  // ---- clients

  async #trade(name: string, key: string, startMs: number, untilMs: number): Promise<void> {
    const rng = this.#rng.fork();
    await this.kernel.sleep(startMs + rng.below(pick([5, 100, 2_000], rng)));
    while (this.kernel.nowMs < untilMs) {
      const isMissing = (await this.#count(name, key, rng.below(8) === 0 ? 1 : -1 - rng.below(5))) === "missing";
      if (isMissing) await this.#create(name, key, rng);
      await this.kernel.sleep(rng.below(isMissing ? 50 : 1_500));
    }
  }

  /** Some creations are retries of one request, some have keys of their own, and some have no key. */
  async #create(name: string, key: string, rng: Rng): Promise<void> {
    const kind = rng.below(3);
    const value = kind === 0 ? 10 : 8 + rng.below(5);
    const terms = kind === 2 ? {} : { idempotencyKey: keyOf(kind === 0 ? 0 : 1 + rng.below(2 ** 30)) };
    const result = await this.#write(name, key, { op: "bound", value: BigInt(value), min: 0n, max: null }, terms);
    if (!(result instanceof Error)) this.#ledgerOf(key).initial.push(value);
  }

  async #count(name: string, key: string, by: number): Promise<"done" | "missing" | "failed"> {
    const ledger = this.#ledgerOf(key);
    const result = await this.#write(name, key, { op: "increment", by: BigInt(by), needsBounds: true });
    if (result instanceof Error) return result instanceof NoBounds ? "missing" : "failed";
    if (by > 0) ledger.delivered += by;
    const isConfirmed = result !== null && (await this.#unlessDead(name, this.#reachesSecondDisk(name, result)));
    if (isConfirmed && by < 0) ledger.sold -= by;
    ledger.isInDoubt ||= !isConfirmed;
    return isConfirmed ? "done" : "failed";
  }

  /** Like `w=2`, but by a look at the other nodes. */
  async #reachesSecondDisk(name: string, { dots }: WriteResult): Promise<boolean> {
    const others = this.#names.filter((other) => other !== name);
    for (let tries = 0; tries < 10; tries++) {
      await this.kernel.sleep(100);
      if (others.some((other) => dots.every((dot) => this.at(other).written()[0]?.covers(dot)))) return true;
    }
    return false;
  }

  /** Null if the node died meanwhile. */
  async #write(
    name: string,
    key: string,
    slot: SlotOp,
    terms: Partial<ClientWrite> = {},
  ): Promise<WriteResult | Error | null> {
    if (!this.members.get(name)?.node.alive) return new Unavailable("not-serving", "the node is down");
    return this.#unlessDead(name, this.at(name).write(write(key, [{ path: [], slot }], terms))).catch(
      (error: unknown) => {
        if (error instanceof InputError || error instanceof Unavailable) return error;
        throw error;
      },
    );
  }

  #unlessDead<T>(name: string, work: Promise<T>): Promise<T | null> {
    const waiting = this.#deaths.get(name) ?? new Set();
    this.#deaths.set(name, waiting);
    return Promise.race([work, new Promise<null>((resolve) => void waiting.add(resolve))]);
  }

  #ledgerOf(key: string): Ledger {
    return present(this.#ledgers.get(key), "each key has a ledger");
  }

  // ---- faults

  async #trouble(untilMs: number): Promise<void> {
    const rng = this.#rng.fork();
    const victim = pick(this.#names, rng);
    let image: StoreImage | undefined;
    while (this.kernel.nowMs < untilMs) {
      if (rng.below(2) === 0) image ??= this.members.get(victim)?.node.disk.snapshot("/data");
      const fault = rng.below(8);
      if (fault < 4) this.#cut(rng);
      else if (fault === 4) await this.#restart(pick(this.#names, rng), rng);
      else if (fault < 7 && !this.#hasLostDisk) await this.#restart(victim, rng, image ?? "empty");
      await this.kernel.sleep(rng.below(2_000));
      if (rng.below(2) === 0) this.kernel.heal();
    }
    this.kernel.heal();
  }

  /** Separates two groups of nodes. Sometimes a link between them stays. */
  #cut(rng: Rng): void {
    const group = this.#names.filter(() => rng.below(2) === 0);
    for (const inside of group)
      for (const outside of this.#names)
        if (!group.includes(outside) && rng.below(6) > 0) this.kernel.cut(inside, outside);
  }

  async #restart(name: string, rng: Rng, disk?: StoreImage | "empty"): Promise<void> {
    const { node } = present(this.members.get(name), "all were started");
    node.crash();
    for (const tell of this.#deaths.get(name) ?? []) tell(null);
    this.#deaths.delete(name);
    if (disk === "empty") node.disk.empty("/data");
    else if (disk) node.disk.restore("/data", disk);
    this.#hasLostDisk ||= disk !== undefined;
    await this.kernel.sleep(20 + rng.below(300));
    await this.start(name);
  }

  // ---- the oracle

  async #shownAt(name: string, key: string): Promise<number> {
    const shown = project((await this.at(name).read({ bucket: "test", key })).row);
    return shown?.type === "counter" ? Number(shown.value) : 0;
  }

  /** Sells all that the counter shows, and then tries to sell more at each node. */
  async #sellOutAndCheck(key: string): Promise<string[]> {
    const ledger = this.#ledgerOf(key);
    await this.converged();
    const seller = pick(this.#names, this.#rng);
    const shown = await this.#shownAt(seller, key);
    let isSoldOut = shown === 0;
    for (let tries = 0; tries < 3 && !isSoldOut; tries++)
      isSoldOut = (await this.#count(seller, key, -shown)) === "done";
    const extra = await Promise.all(
      this.#names.map((name) => this.#write(name, key, { op: "increment", by: -1n, needsBounds: true })),
    );
    const { initial, delivered, sold, isInDoubt } = ledger;
    const story = `${key}: ${sold} were sold, of one of the stocks [${initial}] and ${delivered} deliveries`;
    const problems = [
      sold > Math.max(0, ...initial) + delivered && "oversold",
      !isSoldOut && `the last ${shown} can't be sold`,
      isSoldOut &&
        !extra.every((result) => result instanceof OutOfBounds || result instanceof NoBounds) &&
        "a sale from an empty stock was not refused",
      !isInDoubt &&
        !this.#hasLostDisk &&
        initial.length > 0 &&
        !initial.includes(sold - delivered) &&
        "that is no initial stock",
    ];
    return problems.flatMap((problem) => (problem ? `${story}: ${problem}` : []));
  }
}

function keyOf(number: number): IdempotencyKey {
  const id = new Uint8Array(16);
  new DataView(id.buffer).setUint32(0, number);
  return { id, body: new Uint8Array(8) };
}
