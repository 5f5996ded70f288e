import type { DiskState, Written } from "./disk-state.ts";
import { isCovered, newDisk } from "./disk-state.ts";

/** The disks of one replica: those that are there, and those that have gone. */
export class Disks {
  readonly #written: ReadonlyMap<string, Written>;
  readonly #here = new Map<string, DiskState>();
  readonly #gone = new Map<string, DiskState>();
  /** Of a shard: each set of holders that some node has believed in, and since when. Empty for the data that every node holds. */
  readonly #holders = new Map<string, { readonly nodes: readonly string[]; readonly sinceMs: number }>();
  /** Holders that were taken out of the table without handing over. */
  readonly givenUp = new Set<string>();

  constructor(written: ReadonlyMap<string, Written>) {
    this.#written = written;
  }

  of(node: string): DiskState {
    const known = this.#here.get(node) ?? this.#gone.get(node);
    if (known) return known;
    const disk = newDisk();
    for (const write of this.#written.values()) disk.missing.add(write);
    this.#here.set(node, disk);
    return disk;
  }

  /** The nodes whose disks are there. */
  get nodes(): string[] {
    return [...this.#here.keys()];
  }

  /** Also those whose disks have gone. */
  get ever(): string[] {
    return [...this.#here.keys(), ...this.#gone.keys()];
  }

  has(node: string): boolean {
    return this.#here.has(node);
  }

  /** To be called for a write that no disk has had before. */
  lack(write: Written): void {
    for (const disk of [...this.#here.values(), ...this.#gone.values()]) disk.missing.add(write);
  }

  leave(node: string): void {
    this.#gone.set(node, this.of(node));
    this.#here.delete(node);
  }

  /** A node may get a shard again that it has left. */
  arrive(node: string): void {
    this.#here.set(node, this.of(node));
    this.#gone.delete(node);
  }

  /** Makes a change, and marks the writes as lost that no disk has afterwards. */
  losing(change: () => void): void {
    const covered = this.#coveredAnywhere();
    change();
    const still = this.#coveredAnywhere();
    for (const write of covered) if (!still.has(write)) write.lost = true;
  }

  #coveredAnywhere(): Set<Written> {
    const covered = new Set<Written>();
    for (const write of this.#written.values())
      for (const { vectors } of this.#here.values()) if (isCovered(vectors, write)) covered.add(write);
    return covered;
  }

  heldBy(nodes: readonly string[], sinceMs: number): void {
    if (nodes.length > 0 && !this.#holders.has(String(nodes))) this.#holders.set(String(nodes), { nodes, sinceMs });
  }

  /** Had every owner this by then? A session token need not carry it. */
  isEverywhere({ everAt }: Written, atMs: number): boolean {
    const has = (node: string): boolean => (everAt.get(node) ?? Number.POSITIVE_INFINITY) <= atMs;
    if (this.#holders.size === 0) return this.nodes.every(has);
    return [...this.#holders.values()].some(({ nodes, sinceMs }) => sinceMs <= atMs && nodes.every(has));
  }

  /** False if this node may have been the only owner at some time. */
  hasOthers(node: string): boolean {
    return this.#holders.size === 0 ? this.#here.size > 1 : !this.#holders.has(node);
  }
}
