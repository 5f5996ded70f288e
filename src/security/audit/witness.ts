import type { Head } from "./line.ts";

// Witnessing of other nodes' audit logs. A hash chain alone can't show that its end was cut off.

/** Most nodes that are remembered. If there are more, the one that was heard least recently is forgotten. */
const NODES_MAX = 256;
/** Most heads that are remembered of each node. The longest alone isn't enough: a log that lost its end grows again, and its
 *  longest head would soon be one of the new lines. */
const HEADS_MAX = 16;

/** Remembers the heads that other nodes reported of their logs. */
export class Witness {
  readonly #heads = new Map<string, readonly Head[]>();
  /** Hashes of the heads that are already in this node's log. */
  readonly #written = new Map<string, string>();

  /** Remembers a head. The longest one is always kept, because a log that is shorter than before has lost its end. */
  hear(node: string, { line, hash }: Head): void {
    const known = this.#heads.get(node) ?? [];
    this.#heads.delete(node);
    const all = line === 0 || known.some((head) => head.hash === hash) ? known : [...known, { line, hash }];
    const longest = longestOf(all);
    const gone = all.length > HEADS_MAX ? all.find((head) => head !== longest) : undefined;
    this.#heads.set(
      node,
      all.filter((head) => head !== gone),
    );
    const [oldest] = this.#heads.keys();
    if (oldest === undefined || this.#heads.size <= NODES_MAX) return;
    this.#heads.delete(oldest);
    this.#written.delete(oldest);
  }

  headsOf(node: string): readonly Head[] {
    return this.#heads.get(node) ?? [];
  }

  /** Returns the latest head of each node that isn't written down yet. The caller writes them down. */
  takeNews(): { readonly node: string; readonly line: number; readonly hash: string }[] {
    return [...this.#heads].flatMap(([node, heads]) => {
      const last = heads.at(-1);
      if (last === undefined || this.#written.get(node) === last.hash) return [];
      this.#written.set(node, last.hash);
      return [{ node, ...last }];
    });
  }
}

function longestOf(heads: readonly Head[]): Head | undefined {
  return heads.reduce<Head | undefined>(
    (longest, head) => (longest && longest.line > head.line ? longest : head),
    undefined,
  );
}
