import { project } from "../../src/core/conflicts/projection.ts";
import { homeOf } from "../../src/core/metadata/homes.ts";
import type { Ask, Asker } from "./asker.ts";
import { CREWS } from "./checkers/rules.ts";
import { opsPath, PROMISED } from "./customer.ts";
import { pick } from "./workload.ts";

/** Persons join and leave these. */
export const CHANGING: readonly string[] = ["red", "blue"];
/** Has its founder from the beginning, and never anybody else. */
export const LASTING = "green";
const FOUNDER = "ada";
const CHANGE_MS = 1_200;
const READ_MS = 1_000;

const edit = (path: string, op: string, name: string): Ask => ({
  method: "POST",
  path,
  body: { ops: [{ op, elements: [name] }] },
});

/** What may have been true at a node while it answered a request. */
export interface Possible {
  /** Each list of crews that the person may have been in. */
  readonly crews: readonly (readonly string[])[];
  /** Whether the request's record was there. */
  readonly isPresent: readonly boolean[];
}

/** The sets that say who is in which team, and what the judge knows of them at a node. */
export class Crews {
  readonly #asker: Asker;
  #isFounded = false;

  constructor(asker: Asker) {
    this.#asker = asker;
  }

  async prepare(): Promise<void> {
    const { nodes, rng } = this.#asker;
    const body = { ops: [{ op: "add", elements: [FOUNDER] }] };
    const path = `${opsPath(CREWS + LASTING)}?w=all`;
    this.#isFounded = (await this.#asker.once(pick(nodes, rng), { method: "POST", path, body }))?.status === 200;
  }

  /** Invites and removes these persons at random nodes, with all rights. */
  async change(names: readonly string[], untilMs: number): Promise<void> {
    const { cluster, rng } = this.#asker;
    while (cluster.kernel.nowMs < untilMs) {
      const [path, name] = [opsPath(CREWS + pick(CHANGING, rng)), pick(names, rng)];
      const op = pick(["add", "add", "remove", "add twice"], rng);
      if (op === "add twice") await this.#addTwiceAndRemove(path, name);
      else await this.#asker.once(pick(this.#asker.nodes, rng), edit(path, op, name));
      await cluster.kernel.sleep(1 + rng.below(CHANGE_MS));
    }
  }

  /** Two nodes take the same request, and one removes its own copy. Readers then don't see the other copy, though the row has it. */
  async #addTwiceAndRemove(path: string, name: string): Promise<void> {
    const { cluster, nodes, rng } = this.#asker;
    const [one, other] = [pick(nodes, rng), pick(nodes, rng)];
    const adding = { ...edit(path, "add", name), headers: { "idempotency-key": `crew-${cluster.kernel.nowMs}` } };
    await Promise.all([
      this.#asker.once(one, adding).then(() => this.#asker.once(one, edit(path, "remove", name))),
      this.#asker.once(other, adding),
    ]);
  }

  /** The crews that a node shows a person in. */
  async of(node: string, name: string): Promise<string[]> {
    const listed = await this.#asker.cluster.getJson(node, `/v1/kv/${PROMISED}?prefix=${CREWS}&values`);
    const { items } = listed as { items: { key: string; value: string[] }[] };
    return items.filter(({ value }) => value.includes(name)).map(({ key }) => key.slice(CREWS.length));
  }

  /** Call it before a request, and its result after the answer. Where the node has the bucket itself, and nothing changes meanwhile, the
   *  judge knows exactly what holds. A mirror of a home may be any time behind, so there it knows only the crew that never changes. */
  async watch(node: string, name: string, key: string): Promise<() => Possible> {
    const { cluster } = this.#asker;
    const { running } = cluster.member(node);
    const isHere = (): boolean => {
      const state = running?.plane.state;
      return (
        cluster.member(node).running === running && !!state && !homeOf(state, PROMISED) && !state.moves.has(PROMISED)
      );
    };
    if (!running || !isHere()) return () => this.#anything(name);
    const changed = new Set<string>();
    const stop = running.replica.subscribe((event) => {
      if (event.kind === "committed" && event.key.bucket === PROMISED) changed.add(event.key.key);
    });
    const names = [...CHANGING, LASTING];
    const keys = [key, ...names.map((crew) => CREWS + crew)];
    const reading = Promise.all(keys.map((one) => running.replica.read({ bucket: PROMISED, key: one })));
    // The promises of a process that is killed never resolve.
    const found = await Promise.race([reading.catch(() => null), cluster.kernel.sleep(READ_MS)]);
    return () => {
      stop();
      const anything = this.#anything(name);
      if (!found || !isHere()) return anything;
      const [own, ...sets] = found.map(({ row }) => project(row));
      const crews = names.filter((_, at) => {
        const set = sets[at];
        return set?.type === "set" && set.elements.includes(name);
      });
      return {
        crews: keys.slice(1).some((one) => changed.has(one)) ? anything.crews : [crews],
        isPresent: changed.has(key) ? anything.isPresent : [own !== null],
      };
    };
  }

  /** False once a disk has lost the write that added the founder, because a mirror may have read that disk. */
  #isFounderKnown(): boolean {
    const { replicas, cluster } = this.#asker;
    const [write] = replicas.writesOf({ bucket: PROMISED, key: CREWS + LASTING });
    if (!this.#isFounded || !write) return false;
    const isExcused = (node: string): boolean =>
      replicas.excuses.forLostCopy("team-member-unknown", write, node, cluster.kernel.nowMs);
    return ![...write.lostAt.keys()].some(isExcused);
  }

  #anything(name: string): Possible {
    const lasting = name !== FOUNDER ? [[]] : this.#isFounderKnown() ? [[LASTING]] : [[LASTING], []];
    const changing = [[], ...CHANGING.map((crew) => [crew]), CHANGING];
    return { crews: lasting.flatMap((one) => changing.map((some) => [...one, ...some])), isPresent: [true, false] };
  }
}
