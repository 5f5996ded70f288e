import type { VersionVector } from "../../../crdt/index.ts";
import { firstToAsk } from "../../../crdt/index.ts";
import { InputError } from "../../core/kernel/assert.ts";
import { type ActorId, type NodeId, nodeOfActor } from "../../core/kernel/ids.ts";
import { type Link, LinkError } from "../../runtime/transport/link.ts";
import { callRpc } from "../../runtime/transport/rpc.ts";
import { Gaps } from "./gaps.ts";
import type { PeerHost } from "./host.ts";
import { RANGE } from "./messages.ts";

// The pull half of anti-entropy: it fetches the log entries that delta push has missed.

const REQUEST_TIMEOUT_MS = 15_000;

/** Asks one peer for what its log has and this node lacks. */
export class AntiEntropy {
  readonly #host: PeerHost;
  readonly #peer: NodeId;
  readonly #link: () => Link | null;
  readonly #gaps = new Gaps();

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
    for (const { actor, from, to } of this.#missing(partition, theirs)) {
      if (!this.#isOverdue(partition, actor, from) && !eager) continue;
      await this.#host.inTurn(partition, () => this.pull(partition, actor, to));
      (this.#host.sharedGaps ?? this.#gaps).close(partition, actor);
    }
  }

  /** Would `level` pull anything? */
  needsPull(partition: number, theirs: VersionVector): boolean {
    return (
      this.#missing(partition, theirs).filter(({ actor, from }) => this.#isOverdue(partition, actor, from)).length > 0
    );
  }

  #missing(partition: number, theirs: VersionVector): ReturnType<VersionVector["missingFrom"]> {
    return theirs.missingFrom(this.#host.partition(partition).state.vector);
  }

  /** Only what was missing in an earlier round is pulled, because a push may be bringing the rest. Nobody pushes to a node that owns
   *  nothing yet. So such a node pulls at once, or it would lack something for as long as others write. */
  #isOverdue(partition: number, actor: ActorId, from: number): boolean {
    const { sharedGaps, env, syncIntervalMs } = this.#host;
    const openMs = (sharedGaps ?? this.#gaps).note(partition, actor, from, env.clock.monotonicMs());
    if (!this.#host.isPushedTo) return true;
    if (!sharedGaps) return openMs !== null;
    return (openMs ?? 0) >= syncIntervalMs / 2 || this.#host.isOnlyAt(this.#peer, nodeOfActor(actor));
  }

  /** Pulls the entries of one actor up to `to`. Rejects with LinkError, InputError or Unavailable. */
  async pull(partition: number, actor: ActorId, to: number): Promise<void> {
    for (let asked = 0; ; ) {
      const from = firstToAsk(this.#host.partition(partition).state, actor);
      const link = this.#link();
      // No progress: a gap there too, or it waits for what other partitions lack.
      if (from === null || from === asked || from > to || !link) return;
      asked = from;
      const { entries } = await callRpc(link, RANGE, { partition, actor, from }, REQUEST_TIMEOUT_MS);
      if (entries.length === 0) return; // its log was cut meanwhile: the next round sees that
      await this.#host.takeEntries(entries);
    }
  }
}
