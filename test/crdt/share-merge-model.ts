// A model of nodes that sell from one counter with bounds while they restart, lose their disks' latest writes, and merge their shares.
// The CRDT code is real. Fencing, stability and receipts are reduced to their rules.

import { expect } from "vitest";
import type { Cell, Dot, Entry, Held, Row, ShareChange, Side, SlotOp } from "../../crdt/index.ts";
import {
  applyEntry,
  bounded,
  boundedIn,
  clientsPartOf,
  closeRow,
  countersToMerge,
  countingFor,
  decodeEntry,
  decodeRow,
  dotKey,
  EMPTY_ROW,
  emptyPartition,
  encodeEntry,
  encodeRow,
  hasCounterOf,
  includes,
  noteChanges,
  OutOfBounds,
  onceOf,
  openRow,
  planWrite,
  sharedBy,
  type VersionVector,
  withoutDuplicates,
  withWaiting,
} from "../../crdt/index.ts";
import { present } from "../../src/kernel/assert.ts";
import { toHex, utf8 } from "../../src/kernel/bytes.ts";
import {
  type ActorId,
  makeActorId,
  type NodeId,
  nodeOfActor,
  parseNodeId,
  startOfActor,
} from "../../src/kernel/ids.ts";
import type { Rng } from "../../src/kernel/rng.ts";

const idOf = (name: string): Uint8Array => utf8(name.padEnd(16));

const SIDES = ["down", "up"] as const;
const heldIn = (row: Row): readonly Held[] => boundedIn(row)[0]?.held ?? [];
const freeIn = (share: Held, side: Side): bigint =>
  share.waiting.reduce((free, rights) => free - rights[side], share[side] ?? 0n);

export class Disk {
  readonly state = emptyPartition();
  readonly log: Entry[] = [];
  readonly receipts = new Map<string, ShareChange[][]>();
  row: Row = EMPTY_ROW;
  /** Runs that started before this time are fenced. */
  since = 0;
  /** For each node, the log's length after the last duplicate that took rights from it which no longer waited. */
  readonly revokedAt = new Map<NodeId, number>();

  apply(entry: Entry): void {
    const isDuplicate = entry.request && this.receipts.has(toHex(entry.request.id));
    const before = isDuplicate ? heldIn(this.row) : [];
    const row = openRow(this.row);
    applyEntry(this.state, row, entry);
    this.log.push(entry);
    if (entry.request) {
      const changes = entry.adds.flatMap(({ content }, i): ShareChange[] => {
        const added = entry.alike?.shared?.[i];
        if (content.kind !== "share" || !added) return [];
        return [
          { share: content.name ?? { actor: entry.actor, seq: entry.first + i }, version: content.version, ...added },
        ];
      });
      const copies = [...(this.receipts.get(toHex(entry.request.id)) ?? []), changes];
      this.receipts.set(toHex(entry.request.id), copies);
      if (copies.length > 1) noteChanges(row, copies);
    }
    this.row = closeRow(row);
    for (const share of before) {
      const after = heldIn(this.row).find(({ name }) => dotKey(name) === dotKey(share.name));
      const isRevoked = after && SIDES.some((side) => freeIn(after, side) < freeIn(share, side));
      if (isRevoked && share.node !== nodeOfActor(entry.actor)) this.revokedAt.set(share.node, this.log.length);
    }
  }
}

/** One run of a node. */
export class Run {
  readonly node: NodeId;
  readonly actor: ActorId;
  readonly disk: Disk;
  readonly shownAtStart = new Map<NodeId, VersionVector>();
  /** What each other node had when this one had all of it. */
  readonly caughtUpWith = new Map<NodeId, VersionVector>();
  /** Requests for transfers that this run has received. It may answer each of them at any time, and again. */
  readonly asked: SlotOp[] = [];
  isCaughtUp = false;
  #round: { readonly stable: readonly Cell[]; readonly vector: VersionVector } | null = null;

  constructor(node: NodeId, startMs: number, disk: Disk) {
    this.node = node;
    this.actor = makeActorId(node, 1_700_000_000_000 + startMs, startMs);
    this.disk = disk;
  }

  get held(): readonly Held[] {
    return heldIn(this.disk.row);
  }

  get cells(): Cell[] {
    return [...onceOf(this.disk.row).cells.values()];
  }

  readonly mayCountFor = (run: ActorId): boolean =>
    run === this.actor || (nodeOfActor(run) === this.node && this.isCaughtUp && startOfActor(run) >= this.disk.since);

  #haveAll(has: (vector: VersionVector) => boolean): boolean {
    return this.caughtUpWith.size === NODES.length - 1 && [...this.caughtUpWith.values()].every(has);
  }

  /** Returns false if nothing was written. Throws OutOfBounds. */
  write(slot: SlotOp, name?: string): boolean {
    const { row, state, receipts } = this.disk;
    if (name !== undefined && receipts.has(toHex(idOf(name)))) return false;
    const isHeard = (dot: Dot): boolean => this.#haveAll((vector) => vector.covers(dot));
    const ops = countingFor(row, [{ path: [], slot }], this.mayCountFor, isHeard);
    const { adds, removes } = planWrite(withoutDuplicates(row), ops, "blind", this.actor);
    if (adds.length + removes.length === 0) return false;
    const [shared, first] = [sharedBy(row, adds), state.vector.seq(this.actor) + 1];
    const stamp = { hlc: { ms: first, counter: 0 }, author: "a", suspect: false };
    const entry = { actor: this.actor, first, bucket: "b", key: "k", adds, removes, stamp };
    const named = name !== undefined && {
      request: { id: idOf(name), body: utf8("12345678") },
      adds: withWaiting(adds, shared),
      alike: { hasSameValues: true, counted: [], shared },
    };
    this.disk.apply(decodeEntry(encodeEntry({ ...entry, ...named })));
    return true;
  }

  /** @param only the one run whose entries arrive, so that an effect may arrive before its cause */
  hear({ node, disk: theirs }: Run, only?: ActorId): void {
    const { disk } = this;
    if (!this.shownAtStart.has(node)) this.shownAtStart.set(node, theirs.state.vector.copy());
    for (const entry of theirs.log) {
      if (includes(disk.state.vector, entry) || (only && entry.actor !== only)) continue;
      if (nodeOfActor(entry.actor) === this.node) disk.since = Math.max(disk.since, startOfActor(entry.actor) + 1);
      disk.apply(entry);
    }
    if (!only) this.caughtUpWith.set(node, theirs.state.vector.copy());
    const hasOwnOf = (shown: VersionVector): boolean =>
      shown.entries().every(([run, seq]) => nodeOfActor(run) !== this.node || disk.state.vector.seq(run) >= seq);
    this.isCaughtUp ||= this.shownAtStart.size === NODES.length - 1 && [...this.shownAtStart.values()].every(hasOwnOf);
  }

  /** Ends the round of merging if all owners have caught up, and begins the next one. Returns true if it wrote. */
  merge(): boolean {
    const round = this.#round;
    if (!this.isCaughtUp || (round && !this.#haveAll((vector) => vector.reaches(round.vector)))) return false;
    const fenced = (): string[] =>
      this.held.flatMap(({ run, name }) => (this.mayCountFor(run) ? [] : dotKey(name))).sort();
    const before = [clientsPartOf(this.cells), fenced()];
    const hasWritten = round !== null && this.write({ op: "merge", stable: round.stable });
    if (hasWritten)
      expect([clientsPartOf(this.cells), fenced()], "a merge keeps the revision and fenced shares").toEqual(before);
    const [stable] = countersToMerge(this.disk.row, this.node);
    this.#round = stable ? { stable, vector: this.disk.state.vector.copy() } : null;
    return hasWritten;
  }
}

const NODES = ["a", "b", "c"].map(parseNodeId);
const FIRST = 60n;

export class MergingShop {
  readonly runs = NODES.map((node, i) => new Run(node, i, new Disk()));
  readonly #rng: Rng;
  readonly #max: bigint | null;
  readonly #requests: { readonly name: string; readonly slot: SlotOp }[] = [];
  /** All shares that have existed. A hold may name any of them. */
  readonly #names = new Map<string, Dot>();
  #starts = NODES.length;
  #away: NodeId | null = null;
  /** What was delivered minus what was sold, with each request counted once. */
  stock = FIRST;
  /** All rollbacks, and those that were shortened to keep a duplicate. */
  readonly rollbacks = { all: 0, shortened: 0 };

  constructor(rng: Rng) {
    this.#rng = rng;
    this.#max = rng.below(2) === 0 ? null : FIRST + 10n;
    this.#any().write({ op: "bound", value: FIRST, min: 0n, max: this.#max, id: 7 });
    this.#meet();
  }

  get merged(): number {
    return this.#names.size - this.#any().held.length;
  }

  step(mayRollBack: boolean): void {
    const [here, other, kind] = [this.#any(), this.#any(), this.#rng.below(40)];
    const isLinked = here !== other && here.node !== this.#away && other.node !== this.#away;
    if (kind < 6) this.#count(here);
    else if (kind < 8) this.#retry(here);
    else if (kind < 12) isLinked && this.#ask(here, other, BigInt(this.#rng.below(6)));
    else if (kind < 15) this.#answer(here, 3);
    else if (kind < 17) this.#restart(here, here.disk);
    else if (kind < 18) mayRollBack && this.#rollBack(here);
    else if (kind < 19) this.#away = this.#rng.below(3) === 0 ? here.node : null;
    else if (kind < 21) isLinked && here.hear(other, this.#pick(other.disk.log).actor);
    else if (kind < 28) isLinked && here.hear(other);
    else if (kind < 32) this.#away === null && this.#meet();
    else for (const run of kind < 36 ? [here] : this.runs) run.merge();
    for (const { name } of here.held) this.#names.set(dotKey(name), name);
    expect(this.stock, "nothing is oversold").toBeGreaterThanOrEqual(0n);
    if (this.#max !== null) expect(this.stock).toBeLessThanOrEqual(this.#max);
  }

  /** Lets all nodes finish, and checks that nothing is lost or left over. */
  finish(): void {
    for (let round = 0, quiet = 0; round < 4 || quiet < 2; round++) {
      expect(round, "merging ends").toBeLessThan(15);
      this.#meet();
      if (round < 3) this.#answer(this.#any(), 3);
      quiet = this.runs.filter((run) => run.merge()).length > 0 ? 0 : quiet + 1;
    }
    const { disk, held, cells } = this.#any();
    expect(new Set(this.runs.map((run) => toHex(encodeRow(decodeRow(encodeRow(run.disk.row)))))).size).toBe(1);
    expect(bounded.show(cells), "nothing is lost").toEqual({ value: this.stock, min: 0n, max: this.#max });
    expect(clientsPartOf(cells)).toMatchObject({ value: this.stock, min: 0n, max: this.#max });
    for (const name of this.#names.values()) expect(hasCounterOf(disk.row, [], name), "a hold returns").toBe(true);
    const isFenced = ({ run }: Held): boolean => !this.runs.some(({ mayCountFor }) => mayCountFor(run));
    const fenced = held.filter(isFenced);
    if (fenced.length === 0) this.#checkSize(cells);
    this.#sellOut();
    // A debt stays while the share that pays it is fenced (crdt/escrow/escrow-debts.ts).
    const left = this.#any().held.filter((share) => isFenced(share) || (share.down ?? 0n) < 0n);
    const unsold = left.reduce((sum, { down }) => sum + (down ?? 0n), 0n);
    expect(this.stock, "all can be sold that isn't fenced").toBe(unsold);
    this.#any().write({ op: "inherit", shares: fenced.map(({ name }) => name), from: fenced.map(({ run }) => run) });
    this.#sellOut();
    expect(this.stock, "all can be sold once after a reclaim").toBe(0n);
  }

  #sellOut(): void {
    for (let round = 0; round < 2; round++) {
      for (const run of this.runs)
        while (this.#try(run, { op: "increment", by: -1n }))
          expect(--this.stock, "nothing is oversold").toBeGreaterThanOrEqual(0n);
      this.#meet();
    }
  }

  /** Each node keeps one share, and those with a duplicate that doesn't count. No share lists a merged one. */
  #checkSize(cells: readonly Cell[]): void {
    const shares = cells.flatMap(({ dot, content }) =>
      content.kind === "share" ? { ...content, name: content.name ?? dot } : [],
    );
    expect(shares.filter(({ uncounted }) => !uncounted).length).toBeLessThanOrEqual(NODES.length);
    const names = shares.map(({ name }) => dotKey(name));
    for (const move of shares.flatMap(({ moves }) => moves)) expect(names).toContain(dotKey(move.with));
  }

  #pick<T>(list: readonly T[]): T {
    return present(list[this.#rng.below(list.length)], "the list isn't empty");
  }

  #any(): Run {
    return this.#pick(this.runs);
  }

  #try(run: Run, slot: SlotOp, name?: string): boolean {
    try {
      return run.write(slot, name);
    } catch (error) {
      if (error instanceof OutOfBounds) return false;
      throw error;
    }
  }

  #count(here: Run): void {
    const by = BigInt(1 + this.#rng.below(5)) * (this.#rng.below(3) === 0 ? 1n : -1n);
    const request = { name: `n${this.#requests.length}`, slot: { op: "increment", by } } as const;
    const isNamed = this.#rng.below(3) > 0;
    if (!this.#try(here, request.slot, isNamed ? request.name : undefined)) return;
    this.stock += by;
    if (isNamed) this.#requests.push(request);
  }

  #retry(here: Run): void {
    for (const { slot, name } of this.#requests.slice(-1 - this.#rng.below(8)).slice(0, 3)) this.#try(here, slot, name);
  }

  /** The giver may answer much later, even after the asking run has ended. */
  #ask(here: Run, giver: Run, least: bigint): void {
    here.write({ op: "hold" });
    giver.hear(here);
    const own = here.held.filter(({ run, isClosed }) => here.mayCountFor(run) && !isClosed);
    const side = this.#max === null || this.#rng.below(3) > 0 ? "down" : "up";
    giver.asked.push({ op: "give", to: this.#pick(own).name, side, least, wished: 8n });
    if (this.#rng.below(2) === 0) this.#answer(giver, 1);
  }

  #answer(giver: Run, last: number): void {
    for (const slot of giver.asked.slice(-last))
      if (slot.op === "give" && giver.held.some(({ name }) => dotKey(name) === dotKey(slot.to))) giver.write(slot);
  }

  /** The new run counts at once, before it has heard from anyone. */
  #restart(run: Run, disk: Disk): void {
    const next = new Run(run.node, this.#starts++, disk);
    this.runs[this.runs.indexOf(run)] = next;
    if (this.#rng.below(2) === 0) next.write({ op: "hold" });
    else this.#count(next);
  }

  /** Loses only entries that another disk has, as if clients sold at `w=2`. Otherwise no node could know of the loss.
   *  It also keeps a duplicate that took free rights from this node after an earlier rollback of another node. Losing
   *  that one can sell a delivery twice, as docs/concepts/reliability.md says. */
  #rollBack(run: Run): void {
    const others = this.runs.filter((other) => other !== run);
    const { log, since, revokedAt } = run.disk;
    const lastOnlyHere = log.findLastIndex((entry) => !others.some(({ disk }) => includes(disk.state.vector, entry)));
    const disk = new Disk();
    disk.since = since;
    const drawn = Math.max(1, lastOnlyHere + 1, log.length - this.#rng.below(30));
    const kept = Math.max(drawn, revokedAt.get(run.node) ?? 0);
    this.rollbacks.all += 1;
    if (kept > drawn) this.rollbacks.shortened += 1;
    for (const entry of log.slice(0, kept)) disk.apply(entry);
    for (const other of others) {
      other.caughtUpWith.delete(run.node);
      if (!other.isCaughtUp) other.shownAtStart.clear();
    }
    this.#restart(run, disk);
  }

  #meet(): void {
    for (let round = 0; round < 2; round++)
      for (const a of this.runs) for (const b of this.runs) if (a !== b) a.hear(b);
  }
}
