import {
  type Cell,
  cellsMetBy,
  decodeRow,
  EMPTY_ROW,
  foldIn,
  foldIntentsIn,
  garbageIn,
  namesOf,
  type Op,
  type Row,
} from "../../../crdt/index.ts";
import { InputError, present } from "../../../src/kernel/assert.ts";
import { type ClientWrite, Unavailable } from "../../../src/replica/api.ts";
import type { StoreImage } from "../../../src/storage/memory/image.ts";
import { type Member, ReplicaCluster, write } from "../../replica/cluster.ts";
import { EVERYONE } from "../links.ts";
import { DATA_DIR, heardLog } from "../observed.ts";
import { bitsIn, type Path, Twin, TwinDiffers } from "./twin.ts";

// Random schedules for the folding of counters, on real replicas without gossip and HTTP. The line has no lag, and two sums are enough for
// a fold. Nodes end their runs at different times, so some still count when a seal arrives. In odd seeds, one disk is away for a while.

const REMOVALS = ["blind", "device", "device", "context", "dots"] as const;

/** What a client has read. */
interface View {
  readonly twin: Twin;
  readonly row: Row;
}

class Schedule {
  readonly counts = new Map<string, number>();
  readonly steps: string[] = [];
  readonly #cluster: ReplicaCluster;
  readonly #nodes: readonly string[];
  readonly #twins = [new Twin("counter", [[]]), new Twin("map", [["a"], ["b"]])];
  readonly #views: View[] = [];
  readonly #folds = new Set<string>();
  #state: number;
  #requests = 0;
  #hasDuplicates = false;

  constructor(seed: number) {
    this.#state = Math.imul(seed, 0x9e3779b1);
    this.#nodes = ["eu", "us", "ap"].slice(0, 2 + this.#below(2));
    this.#cluster = new ReplicaCluster(seed, this.#nodes);
    this.#cluster.envOf = (env) => ({
      ...env,
      log: heardLog(env.log, ({ event, fields }) => {
        const twin = this.#twins.find(({ key }) => event === "counter.counts-ignored" && key === fields.key);
        if (twin) twin.logged |= BigInt(String(fields.atMost).replace("-", ""));
      }),
    });
  }

  #below(bound: number): number {
    this.#state = (this.#state + 0x6d2b79f5) | 0;
    let hash = Math.imul(this.#state ^ (this.#state >>> 15), this.#state | 1);
    hash ^= hash + Math.imul(hash ^ (hash >>> 7), hash | 61);
    return ((hash ^ (hash >>> 14)) >>> 0) % bound;
  }

  #any<T>(list: readonly T[]): T {
    return list[this.#below(list.length)] as T;
  }

  #count(what: string): void {
    this.counts.set(what, (this.counts.get(what) ?? 0) + 1);
  }

  #note(step: string): void {
    this.steps.push(`${Math.round(this.#cluster.kernel.nowMs)} ${step}`);
  }

  #member(node: string): Member {
    return present(this.#cluster.members.get(node), "it was started");
  }

  async #start(node: string): Promise<void> {
    const laterRuns = this.#any([1, 1, 2, 1_000]);
    const folding = { lagMs: 0, leastSums: 2, laterRuns: () => (node === "eu" ? 1 : laterRuns) };
    this.#cluster.tuning = { layout: { partitionBits: 1, leafBits: 1 }, folding };
    await this.#cluster.start(node);
  }

  /** Returns the disk as the old process has left it. */
  async #restart(node: string, image?: StoreImage): Promise<StoreImage> {
    const machine = this.#member(node).node;
    machine.crash("machine");
    const left = present(machine.disk.snapshot(DATA_DIR), "it has a store");
    if (image) machine.disk.restore(DATA_DIR, image);
    await this.#start(node);
    return left;
  }

  async #stored(node: string, { key }: Twin): Promise<Row> {
    const [read] = await this.#member(node).store.readRows([{ bucket: "test", key }], Infinity);
    return read?.body ? decodeRow(read.body) : EMPTY_ROW;
  }

  async #view(node: string, twin: Twin): Promise<View> {
    const { row } = await this.#cluster.at(node).read({ bucket: "test", key: twin.key });
    bitsIn(row.cells.values());
    for (const { content } of row.cells.values()) {
      const fold = foldIn(content);
      if (fold) this.#folds.add(`${fold.actor} ${fold.base}`);
    }
    return { twin, row };
  }

  async #increment(node: string, twin: Twin, alsoAt?: string): Promise<bigint> {
    const path = this.#any(twin.paths);
    const by = twin.nextAmount(path, this.#below(4) === 0 ? -1n : 1n);
    if (by === null) return 0n;
    const mark = { id: new Uint8Array(16).fill(++this.#requests), body: new Uint8Array(8).fill(1) };
    const request = write(twin.key, [{ path, slot: { op: "increment", by } }], alsoAt ? { idempotencyKey: mark } : {});
    const bit = by < 0n ? -by : by;
    for (const at of alsoAt ? [node, alsoAt] : [node]) {
      this.#note(`${at} counts ${bit.toString(4)} in ${twin.key} ${path}`);
      try {
        await this.#cluster.at(at).write(request);
        twin.acknowledged |= bit;
      } catch (error) {
        if (!alsoAt || !(error instanceof Unavailable || error instanceof InputError)) throw error;
      }
    }
    return bit;
  }

  #removalAt(path: Path, how: (typeof REMOVALS)[number]): Op {
    // Only the delete of a whole record is exact with any context.
    const kind = how === "context" ? 0 : this.#below(3);
    return kind === 0
      ? { path: [], removeAll: true }
      : kind === 1
        ? { path, removeAll: true }
        : { path, slot: { op: "reset" } };
  }

  #claimOf(how: (typeof REMOVALS)[number], op: Op, row: Row): Partial<ClientWrite> {
    const cells = [...row.cells.values()];
    const dots = cells.map(({ dot }) => dot);
    if (how === "blind") return {};
    if (how === "dots") return { seen: { dots } };
    if (how === "context") return { seen: { dots, names: { ...namesOf(cells), ids: [] } } };
    const naming = { op, names: namesOf(cellsMetBy(op, row)), absent: "hide-lasting" } as const;
    return { seen: { dots: [] }, named: { id: ++this.#requests, namings: [naming] } };
  }

  async #remove(node: string, { twin, row }: View, how = this.#any(REMOVALS)): Promise<void> {
    const op = this.#removalAt(this.#any(twin.paths), how);
    let [found, stored] = [row, row];
    const guard: ClientWrite["guard"] = (shown, _alike, _ends, asStored = shown) => {
      [found, stored] = [shown, asStored];
    };
    const request = write(twin.key, [op], { ...this.#claimOf(how, op, row), guard });
    const result = await this.#cluster
      .at(node)
      .write(request)
      .catch((error: unknown) => error as Error);
    const saw = bitsIn(cellsMetBy(op, how === "blind" ? found : row));
    const foldsOf = (cells: readonly Cell[]): Cell[] => cells.filter(({ content }) => foldIn(content));
    const folded = bitsIn(foldsOf(cellsMetBy(op, found)));
    const isSealed = foldIntentsIn(stored).length > 0;
    this.#note(
      `${node} ${how} ${JSON.stringify(op)} in ${twin.key}, saw ${saw.toString(4)}: ${result instanceof Error ? "refused" : "done"}`,
    );
    if (result instanceof Error) {
      if (!result.message.includes("folded") || how === "blind") throw result;
      const isExact = how !== "dots" && twin.paths.length === 1 && !isSealed && !stored.copies && twin.away === 0n;
      // A view that has counts from before the line besides these is refused too, because another removal has taken those.
      if (isExact && (folded & ~saw) === 0n && (saw & (twin.removed | twin.missed)) === 0n && !this.#hasDuplicates)
        throw new TwinDiffers("a removal that saw exactly the folded counts was refused");
      return this.#count("removals refused");
    }
    const isAcross = (folded & saw & ~bitsIn(foldsOf(cellsMetBy(op, row)))) !== 0n && how !== "blind";
    this.#count(isAcross ? "removals across a fold" : isSealed ? "removals at a seal" : "other removals");
    const left = bitsIn(cellsMetBy(op, result.row)) & saw;
    if (left & folded) throw new TwinDiffers("a removal has left folded counts that it saw");
    if (how !== "dots") twin.removed |= saw;
    else {
      twin.removed |= saw & bitsIn(cellsMetBy(op, found)) & ~left;
      twin.missed |= saw;
    }
  }

  async #step(): Promise<void> {
    const { kernel } = this.#cluster;
    const [node, other, twin] = [this.#any(this.#nodes), this.#any(this.#nodes), this.#any(this.#twins)];
    const view = await this.#view(node, twin);
    const isSealed = foldIntentsIn(await this.#stored(node, twin)).length > 0;
    // A seal lasts for a few seconds only, so more happens then.
    const roll = isSealed && this.#below(2) === 0 ? 55 + this.#below(45) : this.#below(100);
    if (roll < 62) await this.#increment(node, twin);
    else if (roll < 72) this.#views.push(view);
    else if (roll < 82) {
      const [earlier = view] = this.#views.splice(this.#below(this.#views.length + 1), 1);
      await this.#remove(node, earlier);
    } else if (roll < 85 && node !== other) {
      this.#hasDuplicates = true;
      await this.#increment(node, twin, other);
    } else if (roll < 88) {
      this.#note(`${node} restarts`);
      await this.#restart(node);
    } else if (roll < 92 && node !== other) {
      this.#note(`${node} can't reach ${other}`);
      kernel.cut(node, other);
    } else {
      this.#note("all links work");
      kernel.heal();
    }
    await kernel.sleep(this.#any([0, 0, 30, 300, 1_000, 2_500]));
  }

  async #converge(): Promise<void> {
    this.#cluster.kernel.heal();
    await this.#cluster.converged();
  }

  /** The node takes writes that no other node gets, and continues without them. Returns the disk that has them. */
  async #strand(node: string): Promise<StoreImage> {
    await this.#converge();
    this.#note(`${node} is cut off, and will lose its next writes`);
    this.#cluster.kernel.cut(node, EVERYONE);
    const before = await this.#restart(node);
    for (const twin of this.#twins) {
      twin.away = twin.acknowledged;
      if (this.#below(3) === 0) await this.#remove(node, await this.#view(node, twin), "blind");
      twin.late |= await this.#increment(node, twin);
      twin.away |= twin.late;
    }
    const away = await this.#restart(node, before);
    await this.#converge();
    return away;
  }

  async #run(losesDisk: boolean): Promise<void> {
    for (const node of this.#nodes) await this.#start(node);
    const [steps, node] = [30 + this.#below(30), this.#any(this.#nodes)];
    let away: StoreImage | undefined;
    for (let step = 0; step < steps; step++) {
      if (losesDisk && step === steps >> 1) away = await this.#strand(node);
      await this.#step();
    }
    await this.#converge();
    if (away) {
      this.#note(`the disk of ${node} returns`);
      await this.#restart(node, away);
    }
    for (let waitedMs = 0; await this.#isBusy(); waitedMs += 2_000) {
      if (waitedMs > 300_000) throw new TwinDiffers("a seal or an ignored sum stays");
      await this.#cluster.kernel.sleep(2_000);
    }
    for (const twin of this.#twins) {
      const views: View[] = [];
      for (const at of this.#nodes) views.push(await this.#view(at, twin));
      for (const limit of new Set(views.flatMap(({ row }) => twin.compare(row)))) this.#count(limit);
    }
    if (this.#cluster.failures.length > 0) throw new Error(this.#cluster.failures.join("\n"));
    this.counts.set("folds", this.#folds.size);
  }

  async #isBusy(): Promise<boolean> {
    await this.#cluster.converged();
    for (const twin of this.#twins) if (garbageIn(await this.#stored("eu", twin)).folding.length > 0) return true;
    return false;
  }

  run(losesDisk: boolean): Promise<void> {
    return this.#cluster.kernel.run(() => this.#run(losesDisk));
  }
}

/** Returns how often each kind of event has happened. The message of an error has the steps. */
export async function runSchedule(seed: number): Promise<ReadonlyMap<string, number>> {
  const schedule = new Schedule(seed);
  try {
    await schedule.run(seed % 2 === 1);
  } catch (cause) {
    throw new Error(`seed ${seed}: ${(cause as Error).message}\n${schedule.steps.join("\n")}`, { cause });
  }
  return schedule.counts;
}
