import type { ActorId, NodeId } from "../../kernel/ids.ts";
import { makeActorId } from "../../kernel/ids.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { Commit } from "../../storage/store.ts";
import { countsSince } from "./own-actors.ts";

// A fresh actor id for each run of the process, so that no dot is ever used twice (I2).

/** The actor of this run's dots. It is made at the first write of the run, and starts above every start that was saved
 *  (docs/internals/data.md, Actors, dots and vectors). */
export class RunActor {
  readonly #env: Env;
  readonly #node: NodeId;
  readonly #onMade: (actor: ActorId) => void;
  #start: number;
  #actor: ActorId | null = null;
  #saved: ActorId | null = null;

  constructor(
    env: Env,
    node: NodeId,
    settings: ReadonlyMap<string, string>,
    onMade: (actor: ActorId) => void = () => {},
  ) {
    this.#env = env;
    this.#node = node;
    this.#onMade = onMade;
    this.#start = Math.max(Number(settings.get("actorStart") ?? 0), countsSince(settings));
  }

  get id(): ActorId {
    if (!this.#actor) {
      this.#start = Math.max(this.#start + 1, this.#env.clock.wallMs());
      this.#actor = makeActorId(this.#node, this.#start, this.#env.rng.u32());
      this.#onMade(this.#actor);
    }
    return this.#actor;
  }

  /** Null before the first write of this run. */
  get current(): ActorId | null {
    return this.#actor;
  }

  /** Makes the next write take a new actor. */
  renew(): void {
    this.#actor = null;
  }

  /** Makes the next write take a new actor, whose start lies above `startMs`. */
  renewAfter(startMs: number): void {
    this.#start = Math.max(this.#start, startMs);
    this.renew();
  }

  /** The actor's start, to be saved once, in the first commit that may hold the actor's dots. */
  toSave(): Partial<Commit> {
    if (this.#actor === this.#saved) return {};
    this.#saved = this.#actor;
    return { settings: [{ name: "actorStart", value: String(this.#start) }] };
  }

  /** To be called if the commit that was to save the start did not happen. */
  notSaved(): void {
    this.#saved = null;
  }
}
