import { nodeOfActor } from "../../../src/kernel/ids.ts";
import type { Commit } from "../../../src/storage/store.ts";
import type { DurableCommit } from "../observed.ts";

/** The commits whose processes have not been told of them. An entry may leave its node as soon as it is on the disk (I1), so a peer
 *  with a fast disk may report it before its author does. */
export class UnreportedCommits {
  readonly #written: ReadonlyMap<string, unknown>;
  readonly #underWay = new Map<string, DurableCommit | undefined>();
  readonly #returned = new WeakSet<Commit>();

  /** @param written the known entries, by name */
  constructor(written: ReadonlyMap<string, unknown>) {
    this.#written = written;
  }

  set(node: string, durable: DurableCommit | undefined): void {
    this.#underWay.set(node, durable);
  }

  /** Returns the durable commits from which a reported commit has its entries, and then that commit. Each is returned once. */
  upTo(node: string, commit: Commit): [node: string, commit: Commit][] {
    this.#underWay.delete(node);
    const all: [string, Commit][] = [];
    for (const { partition, actor, first } of commit.log) {
      const author = nodeOfActor(actor);
      const durable = !this.#written.has(`${partition}/${actor}:${first}`) && this.#underWay.get(author)?.();
      if (!durable) continue;
      this.#underWay.delete(author);
      this.#returned.add(durable);
      all.push([author, durable]);
    }
    return this.#returned.delete(commit) ? all : [...all, [node, commit]];
  }
}
