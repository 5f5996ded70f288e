import type { ActorId, NodeId } from "../../kernel/ids.ts";
import { addDigests, digestOfText, type RunTable } from "../rows/run-table.ts";
import type { ReplicaSet } from "../types/replica-set.ts";

// Digests of the entries for which a watermark has no seqs. Their runs have ended, so all nodes soon have the same
// entries, and a receiver only compares digests. Each digest includes the owners' names: two nodes that disagree on the
// owners might each expect the other to cover a third node. watermarks.ts explains watermarks, with an example.

export class PastDigests {
  readonly #runs: RunTable;
  readonly #owners: ReplicaSet;
  #ofOwners: number | null = null;
  #ofFormer: number | null = null;
  /** By owner: the digest of its current run's name. */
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

  /** The digest of the owners' names. */
  get ofOwners(): number {
    this.#ofOwners ??= digestOfText([...this.#owners.regions.keys()].sort().join());
    return this.#ofOwners;
  }

  /** What an owner vouches for besides its current run: its earlier runs, and the runs of all non-owners, which no
   *  other node covers. */
  own(node: NodeId, present: ActorId): number {
    return addDigests(this.#former(), this.#earlier(node, present));
  }

  /** Covers all entries except those of the owners' current runs, and the names of those runs. Null if an owner's
   *  current run is unknown. One node may hold the last entries from another's lost disk, and only this digest reveals
   *  that. */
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
    return this.#runs.digestWithout(node, present);
  }

  #name(node: NodeId, actor: ActorId): number {
    const known = this.#names.get(node);
    if (known?.actor === actor) return known.digest;
    const digest = digestOfText(actor);
    this.#names.set(node, { actor, digest });
    return digest;
  }

  #former(): number {
    this.#ofFormer ??= this.#runs.writers
      .filter((node) => !this.#owners.regions.has(node))
      .reduce((sum, node) => addDigests(sum, this.#earlier(node, null)), this.ofOwners);
    return this.#ofFormer;
  }
}
