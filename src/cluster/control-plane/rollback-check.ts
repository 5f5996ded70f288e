import type { ControlState } from "../../core/metadata/state.ts";
import type { Env } from "../../runtime/env/env.ts";
import { compareTags, type PeerTags, tagOf } from "./gossip-tags.ts";

// Detects a Raft log that was rolled back, before its node can be elected with it.

export interface RollbackCheckOptions {
  readonly self: string;
  readonly env: Pick<Env, "clock">;
  readonly state: () => ControlState | null;
  readonly neighbours: () => readonly PeerTags[];
  /** Fetches a member's state. Resolves when it has answered, or failed to. */
  readonly learnFrom: (node: string) => Promise<unknown>;
}

/** Members that haven't answered by then count as away. */
const ANSWER_MS = 3_000;

/** A directory that went back to an older copy looks like one that was only stopped. So before its first election, a voter that has heard no
 *  leader since its start asks the other members what was agreed, also those without a vote. It doesn't wait for members that are away:
 *  a majority of the voters must be enough for an election. */
export class RollbackCheck {
  readonly #o: RollbackCheckOptions;
  /** Null until an election needs the answers. */
  #untilMs: number | null = null;
  #isOver = false;

  constructor(options: RollbackCheckOptions) {
    this.#o = options;
  }

  /** Call this when a leader is known. Its log has all that was agreed, and it finds out what this one lacks. */
  end(): void {
    this.#isOver = true;
  }

  /** True while this node must neither ask for votes nor give one. The first call asks the members. */
  holdsVotes(): boolean {
    if (this.#isOver) return false;
    const nowMs = this.#o.env.clock.monotonicMs();
    if (this.#untilMs !== null) return nowMs < this.#untilMs;
    const asked = this.#mayKnowMore();
    this.#untilMs = asked.length === 0 ? nowMs : nowMs + ANSWER_MS;
    void Promise.all(asked.map((node) => this.#o.learnFrom(node))).then(() => this.end());
    return asked.length > 0;
  }

  /** All other members but those that gossip shows alive with no newer state. */
  #mayKnowMore(): string[] {
    const state = this.#o.state();
    if (state === null) return [];
    const mine = tagOf(state, "");
    const level = this.#o.neighbours().filter((one) => one.isAlive && one.state && compareTags(one.state, mine) <= 0);
    const spared = new Set([this.#o.self, ...level.map(({ id }) => id)]);
    return [...state.members.keys()].filter((id) => !spared.has(id));
  }
}
