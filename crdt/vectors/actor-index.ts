import { compareText } from "../../src/kernel/bytes.ts";
import { type ActorId, type NodeId, nodeOfActor, startOfActor } from "../../src/kernel/ids.ts";
import { hashOfActor } from "./vector-digest.ts";

// The names of all runs that the vectors of one replica mention, stored once.

/** How many results of `runsOfOthers` are kept. Nodes disagree on the owners only for a moment. */
const OTHERS_MAX = 4;

/** Gives each actor a number, under which vectors store its seq (settled.ts). The index only grows. That it has an
 *  actor says nothing about any vector, and the numbers differ between nodes. */
export class ActorIndex {
  readonly #actors: ActorId[] = [];
  readonly #numbers = new Map<ActorId, number>();
  readonly #starts: number[] = [];
  /** Two numbers for each actor. */
  #hashes = new Uint32Array(16);
  readonly #byNode = new Map<NodeId, number[]>();
  readonly #byName: number[] = [];
  readonly #others = new Map<string, { readonly runs: number[]; checked: number }>();

  get size(): number {
    return this.#actors.length;
  }

  numberOf(actor: ActorId): number | undefined {
    return this.#numbers.get(actor);
  }

  actorAt(number: number): ActorId {
    return this.#actors[number] as ActorId;
  }

  startAt(number: number): number {
    return this.#starts[number] as number;
  }

  /** One half of the actor's `hashOfActor`. */
  hashAt(number: number, half: 0 | 1): number {
    return this.#hashes[2 * number + half] as number;
  }

  /** Returns the actor's number, which is the next one if the actor is new. */
  add(actor: ActorId): number {
    const known = this.#numbers.get(actor);
    if (known !== undefined) return known;
    const number = this.#actors.push(actor) - 1;
    this.#numbers.set(actor, number);
    this.#starts.push(startOfActor(actor));
    if (2 * number === this.#hashes.length) {
      const grown = new Uint32Array(4 * number);
      grown.set(this.#hashes);
      this.#hashes = grown;
    }
    this.#hashes.set(hashOfActor(actor), 2 * number);
    const node = nodeOfActor(actor);
    const runs = this.#byNode.get(node);
    if (runs) this.#insert(runs, number);
    else this.#byNode.set(node, [number]);
    return number;
  }

  /** Adds actors in order of their starts. Vectors of different times then differ only in the last numbers. */
  addAll(actors: Iterable<ActorId>): void {
    const unknown: [number, ActorId][] = [];
    for (const actor of actors) if (!this.#numbers.has(actor)) unknown.push([startOfActor(actor), actor]);
    for (const [, actor] of unknown.sort((a, b) => a[0] - b[0])) this.add(actor);
  }

  #insert(runs: number[], number: number): void {
    const startMs = this.startAt(number);
    runs.splice(runs.findLastIndex((other) => this.startAt(other) <= startMs) + 1, 0, number);
  }

  nodes(): Iterable<NodeId> {
    return this.#byNode.keys();
  }

  /** The numbers of a node's runs, in order of their starts. */
  runsOf(node: string): readonly number[] {
    return this.#byNode.get(node as NodeId) ?? [];
  }

  /** The numbers of the runs of all nodes but these, in order of their starts. */
  runsOfOthers(nodes: readonly string[]): readonly number[] {
    const key = nodes.join();
    let others = this.#others.get(key);
    if (!others) {
      if (this.#others.size >= OTHERS_MAX) this.#others.clear();
      others = { runs: [], checked: 0 };
      this.#others.set(key, others);
    }
    if (others.checked === this.size) return others.runs;
    const named = new Set(nodes);
    for (; others.checked < this.size; others.checked++)
      if (!named.has(nodeOfActor(this.actorAt(others.checked)))) others.runs.push(others.checked);
    return others.runs.sort((a, b) => this.startAt(a) - this.startAt(b));
  }

  /** All numbers, in order of the actors' names. */
  byName(): readonly number[] {
    if (this.#byName.length === this.size) return this.#byName;
    while (this.#byName.length < this.size) this.#byName.push(this.#byName.length);
    return this.#byName.sort((a, b) => compareText(this.actorAt(a), this.actorAt(b)));
  }
}
