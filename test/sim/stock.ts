import type { Dot, IdempotencyKey, Row, SlotOp } from "../../crdt/index.ts";
import { OutOfBounds } from "../../crdt/index.ts";
import { project } from "../../src/core/conflicts/projection.ts";
import { InputError, present } from "../../src/kernel/assert.ts";
import { type Rng, seededRng } from "../../src/kernel/rng.ts";
import { Unavailable } from "../../src/replica/api.ts";
import type { StoreImage } from "../../src/storage/memory/store.ts";
import { ReplicaCluster, write } from "../replica/cluster.ts";
import { pick } from "./workload.ts";

const NAMES = ["eu", "us", "ap"] as const;
type Name = (typeof NAMES)[number];
const KEY = "tickets";
const BUSY_MS = 8_000;
const FAULTS = ["cut", "kill", "rollback", "emptied"] as const;
type Fault = (typeof FAULTS)[number];

export interface StockResult {
  /** What is wrong; empty when all is well. */
  readonly violations: readonly string[];
  readonly faults: readonly Fault[];
  /** All that there was to sell, and what is left when the nodes are connected again and none sells any more. */
  readonly stock: number;
  readonly left: number;
  /** Some disk went back or was emptied: what it held then is sold by nobody. */
  readonly isForgotten: boolean;
}

/** One seed: three nodes sell from one counter, and put something back now and then, while its faults come and go. Clients whose answers
 *  are lost repeat their requests, mostly at another node. Replicas alone: seeds of whole nodes cost six times as much. */
export async function sellStock(seed: number): Promise<StockResult> {
  const sale = new Sale(seed);
  await sale.kernel.run(() => sale.go());
  return sale.result();
}

/** What one request asked for, once or several times. */
interface Change {
  readonly by: number;
  /** Of each answer. Null where the node died before that. */
  readonly dots: readonly (Dot | null)[];
}

type Answer = "refused" | "failed" | { readonly dot: Dot | null };

class Sale extends ReplicaCluster {
  readonly #rng: Rng;
  readonly #faults: readonly Fault[];
  readonly #images = new Map<Name, StoreImage>();
  readonly #violations: string[] = [];
  readonly #changes: Change[] = [];
  readonly #onDeath = new Map<Name, Set<(nothing: null) => void>>(NAMES.map((name) => [name, new Set()]));
  readonly #first: number;
  #left = 0;
  #isForgotten = false;
  #named = 0;

  constructor(seed: number) {
    const rng = seededRng(seed + 0x570c);
    super(seed, NAMES, { syncIntervalMs: 500 * 2 ** rng.below(4) });
    this.tuning = { layout: { partitionBits: 0, leafBits: 1 }, heartbeatMs: 2_000 };
    this.#rng = rng;
    this.#first = 20 + rng.below(60);
    this.#faults = FAULTS.filter((fault) => rng.below(fault === "cut" ? 8 : 3) < (fault === "cut" ? 7 : 1));
  }

  async go(): Promise<void> {
    await this.startAll();
    await this.#open();
    await this.converged();
    const untilMs = this.kernel.nowMs + BUSY_MS;
    await Promise.all([...NAMES.map((name) => this.#trade(name, untilMs)), this.#trouble(untilMs)]);
    await this.converged();
    await this.#look();
    const areLinked = (): boolean =>
      NAMES.every((name) =>
        this.at(name)
          .status()
          .peers.every(({ link }) => link === "up"),
      );
    await this.until(areLinked, "connected");
    for (const name of NAMES) await this.#sellOut(name);
    await this.converged();
    this.#left = await this.#look();
  }

  result(): StockResult {
    const { stock } = this.#sums();
    const [left, isForgotten] = [this.#left, this.#isForgotten];
    return { violations: [...this.#violations, ...this.failures], faults: this.#faults, stock, left, isForgotten };
  }

  // ---- selling

  /** Half of the sales are begun twice. */
  async #open(): Promise<void> {
    const isRepeated = this.#rng.below(2) === 0;
    const mark = isRepeated ? this.#nextMark() : undefined;
    if (isRepeated) this.kernel.cut("eu", "us");
    for (const name of isRepeated ? (["eu", "us"] as const) : (["eu"] as const))
      await this.#operate(name, { op: "bound", value: BigInt(this.#first), min: 0n, max: null }, mark);
    this.kernel.heal();
  }

  #nextMark(): IdempotencyKey {
    const id = new Uint8Array(16);
    new DataView(id.buffer).setUint32(0, ++this.#named);
    return { id, body: new Uint8Array(8) };
  }

  async #trade(name: Name, untilMs: number): Promise<void> {
    const rng = this.#rng.fork();
    while (this.kernel.nowMs < untilMs) {
      await this.kernel.sleep(20 + rng.below(600));
      const by = rng.below(8) === 0 ? 1 + rng.below(6) : -1 - rng.below(3);
      if (rng.below(2) === 0) await this.#change(name, by);
      else await this.#insist(name, by, rng);
    }
  }

  /** Names the request, and repeats it until an answer arrives. */
  async #insist(first: Name, by: number, rng: Rng): Promise<void> {
    const mark = this.#nextMark();
    const dots: (Dot | null)[] = [];
    for (let [name, isLost] = [first, true]; isLost; name = rng.below(4) === 0 ? name : pick(NAMES, rng)) {
      const answer = await this.#ask(name, by, mark);
      if (typeof answer === "object") dots.push(answer.dot);
      isLost = rng.below(2) === 0;
      if (isLost) await this.kernel.sleep(rng.below(200));
    }
    if (dots.length > 0) this.#changes.push({ by, dots });
  }

  /** Until it was refused twice: what others hold may still have been under way. */
  async #sellOut(name: Name): Promise<void> {
    for (let refusals = 0; refusals < 2;) if ((await this.#change(name, -1)) === "refused") refusals += 1;
  }

  async #change(name: Name, by: number): Promise<Answer> {
    const answer = await this.#ask(name, by);
    if (typeof answer === "object") this.#changes.push({ by, dots: [answer.dot] });
    return answer;
  }

  async #ask(name: Name, by: number, mark?: IdempotencyKey): Promise<Answer> {
    const { node } = present(this.members.get(name), "all were started");
    if (!node.alive) return "failed";
    try {
      return { dot: await this.#operate(name, { op: "increment", by: BigInt(by) }, mark) };
    } catch (error) {
      if (error instanceof OutOfBounds) return "refused";
      if (error instanceof Unavailable || error instanceof InputError) return "failed";
      throw error;
    }
  }

  /** Null when it died meanwhile. */
  async #operate(name: Name, slot: SlotOp, mark?: IdempotencyKey): Promise<Dot | null> {
    const guard = ({ cells }: { readonly cells: ReadonlyMap<unknown, unknown> }): void => {
      // A disk that went back to before the counter was begun: its node would begin one without bounds.
      if (cells.size === 0 && slot.op === "increment") throw new InputError("precondition-failed", "no such record");
    };
    const death = new Promise<null>((resolve) => {
      this.#onDeath.get(name)?.add(resolve);
    });
    const request = write(KEY, [{ path: [], slot }], { guard, ...(mark && { idempotencyKey: mark }) });
    const result = await Promise.race([this.at(name).write(request), death]);
    if (!result) return null;
    this.#valueIn(result.row);
    return present(result.dots.at(-1), "it changes something");
  }

  #valueIn(row: Row): number {
    const shown = project(row);
    const value = shown?.type === "counter" ? Number(shown.value) : Number.NaN;
    if (!(value >= 0)) this.#violations.push(`a node showed ${value}`);
    return value;
  }

  // ---- trouble

  async #trouble(untilMs: number): Promise<void> {
    const rng = this.#rng.fork();
    while (this.kernel.nowMs < untilMs && this.#faults.length > 0) {
      await this.kernel.sleep(rng.below(1_500));
      const name = pick(NAMES, rng);
      const fault = pick(this.#faults, rng);
      if (fault === "cut") await this.#cut(name, rng);
      else await this.#restart(name, fault, rng);
    }
    this.kernel.heal();
  }

  async #cut(name: Name, rng: Rng): Promise<void> {
    const others = NAMES.filter((other) => other !== name && rng.below(4) > 0);
    for (const other of others) this.kernel.cut(name, other, { oneWay: rng.below(5) === 0 });
    await this.kernel.sleep(200 + rng.below(4_000));
    // Sometimes it goes on, and the next trouble meets a node that is cut off.
    if (rng.below(3) > 0) this.kernel.heal();
  }

  async #restart(name: Name, fault: Exclude<Fault, "cut">, rng: Rng): Promise<void> {
    const { node } = present(this.members.get(name), "all were started");
    const [old, image] = [this.#images.get(name), node.disk.snapshot("/data")];
    if (image) this.#images.set(name, image);
    node.crash();
    for (const tell of this.#onDeath.get(name) ?? []) tell(null);
    this.#onDeath.get(name)?.clear();
    if (fault === "rollback" && old) node.disk.restore("/data", old);
    if (fault === "emptied") node.disk.empty("/data");
    this.#isForgotten ||= fault === "emptied" || (fault === "rollback" && old !== undefined);
    await this.kernel.sleep(20 + rng.below(1_000));
    const { replica } = await this.start(name);
    if (fault !== "emptied") return;
    // As the control plane has it (src/cluster/control-plane/ownership.ts). Two at once could lose all there is.
    this.kernel.heal();
    replica.owners.notServing = "its data directory was emptied";
    await this.until(() => replica.isCaughtUp(), `${name} has its copy`);
    replica.owners.notServing = null;
  }

  // ---- looking

  /** All show the same, which is what there was less what was sold, as far as any disk knows. */
  async #look(): Promise<number> {
    const reads = await Promise.all(NAMES.map((name) => this.at(name).read({ bucket: "test", key: KEY })));
    const shown = reads.map(({ row }) => this.#valueIn(row));
    const { stock, sold, unanswered } = this.#sums();
    const [value = 0] = shown;
    if (shown.some((other) => other !== value)) this.#violations.push(`the nodes show ${shown.join(", ")}`);
    if (sold > stock) this.#violations.push(`${sold} of ${stock} were sold`);
    if (!this.#isForgotten && Math.abs(stock - sold - value) > unanswered)
      this.#violations.push(`${value} are left, not ${stock - sold}`);
    return value;
  }

  #sums(): { readonly stock: number; readonly sold: number; readonly unanswered: number } {
    const [known] = this.at(NAMES[0]).written();
    let [stock, sold, unanswered] = [this.#first, 0, 0];
    for (const { by, dots } of this.#changes) {
      const isKnown = dots.some((dot) => dot && known?.covers(dot));
      if (!isKnown && dots.includes(null)) unanswered += Math.abs(by);
      if (by > 0) stock += by;
      else if (isKnown) sold -= by;
    }
    return { stock, sold, unanswered };
  }
}
