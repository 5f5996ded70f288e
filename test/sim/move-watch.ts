import type { ControlPlane } from "../../src/cluster/control-plane/control-plane.ts";
import { serving } from "../../src/cluster/placement/migration/homes.ts";
import { homeOf } from "../../src/core/metadata/homes.ts";
import type { Move } from "../../src/core/metadata/moves.ts";
import type { ControlState } from "../../src/core/metadata/state.ts";
import type { RowKey } from "../../src/storage/store.ts";
import { valuesText } from "./checkers/carried.ts";
import { type DiskState, isCovered, type Written } from "./checkers/disk-state.ts";
import { keyId, type Violations } from "./checkers/history.ts";
import type { Stay } from "./checkers/moved.ts";
import type { Replicas, SimReplica } from "./replicas.ts";
import { TALLY } from "./tally.ts";
import { BUCKET } from "./workload.ts";

/** Follows the moves of the clients' bucket as the first node hears of them, and judges each switch by what the disks have then. */
export class MoveWatch {
  readonly stays: Stay[];
  /** The move under way. */
  move: Move | undefined;
  /** The newest one that any node has had. */
  state: ControlState | null = null;
  finished = 0;
  onMove: (move: Move) => void = () => {};
  readonly #replicas: Replicas;
  readonly #violations: Violations;
  readonly #nowMs: () => number;
  #version = 0;
  /** The version of the last switch. If Raft loses the end of a move with a voter's disk, the move is back in the phase after it. */
  #switchedAt = 0;
  /** The writes that were lost before the move began, and before the bucket closed. */
  #lost = { atBegin: new Set<Written>(), atClosing: new Set<Written>() };
  /** How often each disk had gone back when the bucket closed. */
  #setbacks = new Map<DiskState, number>();

  constructor(replicas: Replicas, violations: Violations, nowMs: () => number) {
    this.#replicas = replicas;
    this.#violations = violations;
    this.#nowMs = nowMs;
    this.stays = [{ home: this.home, sinceMs: 0 }];
  }

  get home(): string {
    return this.#replicas.homeOf(BUCKET);
  }

  started(plane: ControlPlane): void {
    plane.onChange(() => this.#follow(plane.state));
    this.#follow(plane.state);
  }

  #follow(state: ControlState | null): void {
    if (!state || state.version <= this.#version) return;
    const [before, move] = [this.move, state.moves.get(BUCKET)];
    [this.#version, this.move] = [state.version, move];
    if (before?.phase === "clearing" && before.since !== move?.since) this.finished += 1;
    this.state = state;
    // A bucket that has no record yet follows the prefixes of a home that is resharded.
    const to = homeOf(state, BUCKET)?.home;
    if (!move && state.sharding?.resharding && to && to !== this.home) {
      this.#lost.atBegin = new Set();
      this.#noteClosing();
      this.#switch(state, { from: this.home, to, phaseSince: state.version });
    }
    if (!move) return;
    if (move.since !== before?.since) this.#lost.atBegin = this.#lostNow();
    if (move.phaseSince !== before?.phaseSince) {
      if (move.phase === "closing") this.#noteClosing();
      if (move.phase === "clearing" && move.phaseSince !== this.#switchedAt) this.#switch(state, move);
    }
    this.onMove(move);
  }

  #lostNow(): Set<Written> {
    return new Set(this.#replicas.all.flatMap(({ ledger }) => [...ledger.written.values()].filter(({ lost }) => lost)));
  }

  #noteClosing(): void {
    this.#lost.atClosing = this.#lostNow();
    const disks = this.#replicas.all.flatMap(({ ledger }) => ledger.disks.nodes.map((node) => ledger.disk(node)));
    this.#setbacks = new Map(disks.map((disk) => [disk, disk.setbacks]));
  }

  #switch(state: ControlState, { from, to, phaseSince }: Pick<Move, "from" | "to" | "phaseSince">): void {
    this.#switchedAt = phaseSince;
    // Cells alone don't say that two nodes took one request of the tally. The tally's sum is judged in the end.
    for (const key of this.#replicas.keysOf(BUCKET).filter(({ key }) => key !== TALLY.key))
      this.#compare(state, key, this.#replicas.in(from, key), this.#replicas.in(to, key));
    this.stays.push({ home: to, sinceMs: this.#nowMs() });
    this.#replicas.moved(BUCKET, to);
  }

  /** Each holder of the new home has the values that all disks of the old home have together, and no disk of the new home has a write
   *  that would change them. */
  #compare(state: ControlState, key: RowKey, old: SimReplica, next: SimReplica): void {
    const id = keyId(key);
    const lossIn = ({ ledger }: SimReplica, before: ReadonlySet<Written>): Written | undefined =>
      (ledger.byKey.get(id) ?? []).find((write) => write.lost && !before.has(write));
    // The mover may have read a write before it was lost. And nobody can notice a loss after the last round.
    const lost = lossIn(old, this.#lost.atBegin) ?? lossIn(next, this.#lost.atClosing);
    const textAt = ({ ledger }: SimReplica, nodes: readonly string[]): string => {
      const isThere = (write: Written): boolean => nodes.some((node) => isCovered(ledger.disk(node).vectors, write));
      return valuesText((ledger.byKey.get(id) ?? []).filter(isThere));
    };
    const isSteady = (node: string): boolean =>
      next.ledger.hasDisk(node) && this.#setbacks.get(next.ledger.disk(node)) === next.ledger.disk(node).setbacks;
    const wanted = textAt(old, old.ledger.disks.nodes);
    const holders = serving(state, next.shard).filter(isSteady);
    for (const nodes of [...holders.map((node) => [node]), next.ledger.disks.nodes.filter(isSteady)]) {
      const found = textAt(next, nodes);
      if (found === wanted || holders.length === 0 || this.#violations.excuses.forLost("move-differs", lost)) continue;
      const where = `${next.shard.name} at ${nodes.join(" and ")}`;
      this.#violations.add(
        "moves carry all, and no more",
        `${id}: ${where} has ${found}; ${old.shard.name} has ${wanted}`,
      );
    }
  }
}
