import type { VersionVector } from "../../../crdt/index.ts";
import { firstToAsk } from "../../../crdt/index.ts";
import { InputError } from "../../core/kernel/assert.ts";
import type { ActorId, NodeId } from "../../core/kernel/ids.ts";
import { parseBody } from "../../runtime/transport/frames.ts";
import { type Link, LinkError } from "../../runtime/transport/link.ts";
import type { PeerHost } from "./host.ts";
import { rangeReply } from "./messages.ts";

// The pull half of anti-entropy: it fetches the log entries that delta push has missed.

const REQUEST_TIMEOUT_MS = 15_000;

/** Asks one peer for what its log has and this node lacks. */
export class AntiEntropy {
  readonly #host: PeerHost;
  readonly #peer: NodeId;
  readonly #link: () => Link | null;
  /** How many missing entries this round has found. */
  behindEntries = 0;
  /** What was missing in the round before. Only what is still missing is pulled, because a push may be bringing the rest. Nobody pushes
   *  to a node that owns nothing yet. So such a node pulls at once, or it would lack something for as long as others write. */
  readonly #missingBefore = new Map<string, number>();

  constructor(host: PeerHost, peer: NodeId, link: () => Link | null) {
    this.#host = host;
    this.#peer = peer;
    this.#link = link;
  }

  /** Runs the pulls one after the other. If the peer can't give something (a damaged partition, say), the others go on: each round
   *  begins with the same ones. If this node can't take something (Unavailable: its disk is full), the round ends. */
  async all(link: Link, pulls: readonly (() => Promise<void>)[]): Promise<void> {
    const failures: Error[] = [];
    try {
      for (const pull of pulls) {
        if (link.isClosed) return;
        await pull().catch((error: unknown) => {
          if (!(error instanceof LinkError || error instanceof InputError)) throw error;
          failures.push(error);
        });
      }
    } finally {
      const [first] = failures;
      if (first)
        this.#host.env.log.warn("sync.pulls-failed", {
          peer: this.#peer,
          failed: failures.length,
          of: pulls.length,
          reason: first.message,
        });
    }
  }

  /** Pulls what the peer's log has above this node's vector, in order. */
  async level(partition: number, theirs: VersionVector, eager: boolean): Promise<void> {
    const mine = (): VersionVector => this.#host.partition(partition).state.vector;
    for (const { actor, from, to } of theirs.missingFrom(mine())) {
      this.behindEntries += to - from;
      const key = `${partition}:${actor}`;
      const stuck = this.#missingBefore.get(key) === from;
      this.#missingBefore.set(key, from);
      if (!stuck && !eager && this.#host.isOwner()) continue;
      await this.#host.inTurn(partition, () => this.pull(partition, actor, to));
      this.#missingBefore.delete(key);
    }
  }

  /** Pulls the entries of one actor up to `to`. Rejects with LinkError, InputError or Unavailable. */
  async pull(partition: number, actor: ActorId, to: number): Promise<void> {
    for (let asked = 0; ; ) {
      const from = firstToAsk(this.#host.partition(partition).state, actor);
      const link = this.#link();
      // No progress: a gap there too, or it waits for what other partitions lack.
      if (from === null || from === asked || from > to || !link) return;
      asked = from;
      const reply = await link.request("range", { partition, actor, from }, REQUEST_TIMEOUT_MS);
      const { entries } = parseBody(rangeReply, reply);
      if (entries.length === 0) return; // its log was cut meanwhile: the next round sees that
      await this.#host.takeEntries(entries);
    }
  }
}
