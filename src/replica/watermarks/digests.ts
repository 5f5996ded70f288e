import type { ActorId, NodeId } from "../../core/kernel/ids.ts";
import { addDigests, digestOfText, type RunTable } from "../rows/run-table.ts";
import type { ReplicaSet } from "../types/replica-set.ts";

// Digests of the entries for which a watermark has no seqs. Those runs are over, so all nodes soon have the same of them, and a receiver
// only compares. Each digest includes the names of the owners: two nodes that disagree on those may each count on the other's third.

export class PastDigests {
  readonly #runs: RunTable;
  readonly #owners: ReplicaSet;
  #ofOwners: number | null = null;
  #ofFormer: number | null = null;
  /** By owner: the digest of its present run's name. */
  readonly #names = new Map<NodeId, { readonly actor: ActorId; readonly digest: number }>();

  constructor(runs: RunTable, owners: ReplicaSet) {
    this.#runs = runs;
    this.#owners = owners;
    owners.onChange(() => {
      this.#ofOwners = null;
      this.#ofFormer = null;
      this.#names.clear();
    });
  }

  /** To be called after a commit, with the nodes that wrote it. */
  committed(writers: ReadonlySet<NodeId>): void {
    for (const node of writers) if (!this.#owners.regions.has(node)) this.#ofFormer = null;
  }

  /** The names of the owners. */
  get ofOwners(): number {
    this.#ofOwners ??= digestOfText([...this.#owners.regions.keys()].sort().join());
    return this.#ofOwners;
  }

  /** What an owner speaks for besides its present run: its earlier runs, and all nodes that are no owners, since nobody else does. */
  own(node: NodeId, present: ActorId): number {
    return addDigests(this.#former(), this.#earlier(node, present));
  }

  /** All entries but those of the owners' present runs, and which runs these are. Null if an owner's present run is unknown. One node may
   *  hold the last entries of another's lost disk, and only this digest shows that. */
  past(presentOf: (node: NodeId) => ActorId | undefined): number | null {
    let digest = this.#former();
    for (const { id } of this.#owners.all) {
      const present = presentOf(id);
      if (!present) return null;
      digest = addDigests(digest, addDigests(this.#earlier(id, present), this.#name(id, present)));
    }
    return digest;
  }

  #earlier(node: NodeId, present: ActorId | null): number {
    return this.#runs.writers.get(node)?.digestWithout(present) ?? 0;
  }

  #name(node: NodeId, actor: ActorId): number {
    const known = this.#names.get(node);
    if (known?.actor === actor) return known.digest;
    const digest = digestOfText(actor);
    this.#names.set(node, { actor, digest });
    return digest;
  }

  #former(): number {
    this.#ofFormer ??= [...this.#runs.writers.keys()]
      .filter((node) => !this.#owners.regions.has(node))
      .reduce((sum, node) => addDigests(sum, this.#earlier(node, null)), this.ofOwners);
    return this.#ofFormer;
  }
}
