import {
  type Add,
  type BackOp,
  cellsMetBy,
  counter,
  type Dot,
  decodeRow,
  dotKey,
  EMPTY_ROW,
  encodeRow,
  foldIn,
  isOfCounter,
  namesOf,
  type Op,
  onceOf,
  planFoldIntents,
  planFolds,
  planRecord,
  type Row,
  samePath,
  withoutHidden,
} from "../../crdt/index.ts";
import { stampOfPlan } from "../../crdt/replicas.test-kit.ts";
import type { RecordPlan } from "../../crdt/ttl/ttl-write.ts";
import { type ActorId, makeActorId, parseNodeId } from "../../src/kernel/ids.ts";
import type { ClientWrite } from "../../src/replica/api.ts";
import { planExactly } from "../../src/replica/write/exact-plan.ts";

// One row, changed by the planners of the write path and of the collector, without a replica.

type Path = readonly string[];

export interface Change extends Pick<RecordPlan, "lifetimes"> {
  readonly actor: ActorId;
  readonly first: number;
  readonly adds: readonly Add[];
  readonly removes: readonly Dot[];
}

export const run = (node: string, startMs: number): ActorId =>
  makeActorId(parseNodeId(node), startMs, startMs * 0x9e37);
export const increment = (by: bigint, path: Path = []): Op => ({ path, slot: { op: "increment", by } });
export const RESET: Op = { path: [], slot: { op: "reset" } };
export const DELETE: Op = { path: [], removeAll: true };

const COLLECTOR = run("collector", 2 ** 42);
let seq = 1;

export class OneRow {
  row: Row;

  constructor(row: Row = EMPTY_ROW) {
    this.row = row;
  }

  get shown(): Row {
    return onceOf(this.row);
  }

  get folds(): number {
    return [...this.row.cells.values()].filter(({ content }) => foldIn(content)).length;
  }

  /** The same row at another node. */
  copy(): OneRow {
    return new OneRow(decodeRow(encodeRow(this.row)));
  }

  /** Null if there is no counter. */
  value(path: Path = []): bigint | null {
    const cells = [...this.shown.cells.values()].filter(
      (cell) => isOfCounter(cell.content) && samePath(cell.path, path),
    );
    return cells.length > 0 ? counter.show(cells) : null;
  }

  apply(...changes: readonly Change[]): void {
    const cells = new Map(this.row.cells);
    for (const change of changes) {
      const { actor, first, adds, removes } = change;
      const bare = { hlc: { ms: 1.8e12 + first, counter: 0 }, suspect: false, author: "tester" };
      const stamp = stampOfPlan(bare, change, { actor, seq: first });
      for (const dot of removes) cells.delete(dotKey(dot));
      for (const [at, add] of adds.entries()) {
        const dot = { actor, seq: first + at };
        cells.set(dotKey(dot), { ...add, dot, stamp });
      }
    }
    this.row = { ...this.row, cells };
  }

  add(actor: ActorId, { adds, removes, lifetimes = [] }: Omit<Change, "actor" | "first">): Change {
    const change = { actor, first: seq, adds, removes, lifetimes };
    seq += Math.max(1, adds.length);
    this.apply(change);
    return change;
  }

  write(actor: ActorId, op: Op | BackOp, more: Partial<ClientWrite> = {}): Change {
    const request: ClientWrite = { bucket: "b", key: "k", ops: [op], seen: "blind", author: "tester", ...more };
    const seen = request.seen === "blind" ? "blind" : "dots" in request.seen ? request.seen.dots : [];
    const wish = { nowMs: 0, ...(request.life && { endMs: 2e12 }) };
    const input = { request, stored: this.row, shown: () => this.shown, next: { actor, seq } };
    const plan = planExactly(input, request.ops, seen, (ops, known) =>
      planRecord(withoutHidden(this.row), ops, known, actor, wish),
    );
    return this.add(actor, plan);
  }

  /** What a device that shows the record now would say in an edit with this operation. */
  sight(op: Op): Partial<ClientWrite> {
    const namings = [{ op, names: namesOf(cellsMetBy(op, this.shown)), absent: "ignore" } as const];
    return { seen: { dots: [] }, named: { id: seq, namings } };
  }

  seal(cutoffMs: number, leastSums = 1, isStable: (dot: Dot) => boolean = () => true): Change {
    return this.add(COLLECTOR, {
      adds: planFoldIntents(this.row, { cutoffMs, leastSums }, isStable).adds,
      removes: [],
    });
  }

  fold(isStable: (dot: Dot) => boolean = () => true, actor: ActorId = COLLECTOR): Change[] {
    return planFolds(this.row, isStable).map(({ adds, removes }) =>
      this.add(actor, { adds, removes: removes.map(({ dot }) => dot) }),
    );
  }

  foldBefore(cutoffMs: number): void {
    this.seal(cutoffMs);
    this.fold();
  }
}
