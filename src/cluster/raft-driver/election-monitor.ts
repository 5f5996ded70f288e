import type { Message } from "../../core/raft/messages.ts";
import type { Raft } from "../../core/raft/raft.ts";
import type { Span } from "../../kernel/span.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { RaftStats } from "./stats.ts";

// Counts and traces the elections that a member sees. Nothing here influences Raft.

/** How long an election counts as recent. */
export const RECENT_MS = 600_000;
/** The maximum number of recent elections to remember. A much lower count already indicates a problem. */
export const RECENT_MAX = 100;

type RaftView = Pick<Raft, "id" | "role" | "term" | "leader">;

export class ElectionMonitor {
  readonly #env: Pick<Env, "clock" | "spans">;
  readonly #raft: RaftView;
  readonly #stats: RaftStats;
  #term: number;
  /** The last term whose leader this run has known; null before the first. */
  #ledTerm: number | null = null;
  /** The last term that began because a leader handed over. */
  #transferTerm = 0;
  readonly #electedAtMs: number[] = [];
  /** Open from this member's first request for votes until it knows a leader, however many rounds that takes. */
  #campaign: Span | undefined;

  constructor(env: Pick<Env, "clock" | "spans">, raft: RaftView, stats: RaftStats) {
    this.#env = env;
    this.#raft = raft;
    this.#stats = stats;
    this.#term = raft.term;
  }

  /** The number of recent elections that were caused by the loss of a leader. */
  get recent(): number {
    const sinceMs = this.#env.clock.monotonicMs() - RECENT_MS;
    return this.#electedAtMs.filter((atMs) => atMs > sinceMs).length;
  }

  /** Call before the core processes the message. */
  received(message: Message): void {
    if (message.type === "timeout-now") this.#transferTerm = message.term + 1;
    else if (message.type === "vote" && message.transfer) this.#transferTerm = message.term;
  }

  /** Call whenever the core may have changed. */
  observe(): void {
    const { role, term, leader } = this.#raft;
    const begun = term - this.#term;
    // A member that joins or returns skips all terms that began without it.
    this.#stats.counts.terms += this.#ledTerm === null ? Math.min(1, begun) : begun;
    this.#term = term;
    if (leader !== null) this.#onLeaderKnown(leader, term);
    else if (role !== "follower") this.#campaign ??= this.#env.spans?.begin("raft election");
  }

  end(): void {
    this.#endCampaign({ result: "abandoned" });
  }

  #onLeaderKnown(leader: string, term: number): void {
    if (this.#campaign) this.#endCampaign({ result: leader === this.#raft.id ? "won" : "lost", leader });
    if (this.#ledTerm !== null && term !== this.#ledTerm && term !== this.#transferTerm) {
      this.#electedAtMs.push(this.#env.clock.monotonicMs());
      if (this.#electedAtMs.length > RECENT_MAX) this.#electedAtMs.shift();
    }
    this.#ledTerm = term;
  }

  #endCampaign(outcome: Readonly<Record<string, string>>): void {
    this.#campaign?.end({ term: this.#term, ...outcome });
    this.#campaign = undefined;
  }
}
