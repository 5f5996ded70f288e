import type { VersionVector } from "../../../crdt/index.ts";
import { firstToAsk } from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";
import { type ActorId, type NodeId, nodeOfActor } from "../../kernel/ids.ts";
import { sizesOf } from "../../kernel/memory-sizes.ts";
import { type Link, LinkError } from "../../runtime/transport/link.ts";
import { callRpc } from "../../runtime/transport/rpc.ts";
import { Semaphore } from "../../storage/mutex.ts";
import { CausalPull, type FetchPage, newPages, type Pages } from "./causal-pull.ts";
import { Gaps } from "./gaps.ts";
import type { PeerHost } from "./host.ts";
import { RANGE } from "./messages.ts";

// The pull half of anti-entropy: it fetches the log entries that delta push has missed.

const REQUEST_TIMEOUT_MS = 15_000;
/** A page with a value of the largest default size, and its copies. */
const PAGE_WEIGHT = 4 * 2 ** 20;

/** Pulls from one peer's log the entries that this node is missing. */
export class AntiEntropy {
  readonly #host: PeerHost;
  readonly #peer: NodeId;
  readonly #link: () => Link | null;
  readonly #gaps = new Gaps();
  /** Each quorum read pulls what it lacks, and many may lack the same large entries. */
  readonly #pageTurns: Semaphore;

  constructor(host: PeerHost, peer: NodeId, link: () => Link | null) {
    this.#host = host;
    this.#peer = peer;
    this.#link = link;
    this.#pageTurns = new Semaphore(Math.ceil(sizesOf(host.env).pulledBytes / PAGE_WEIGHT));
  }

  /** Runs the pulls in sequence. If the peer fails one (a damaged partition, say), the rest still run, because each
   *  round begins with the same pulls. If this node can't store entries (Unavailable: its disk is full), the round
   *  ends. */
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
  async level(partition: number, peerVector: VersionVector, eager: boolean): Promise<void> {
    const pages = newPages(sizesOf(this.#host.env));
    for (const { actor, from, to } of this.#missing(partition, peerVector)) {
      if (!this.#isOverdue(partition, actor, from) && !eager) continue;
      await this.#host.inTurn(partition, () => this.pull(partition, actor, to, pages));
      (this.#host.sharedGaps ?? this.#gaps).close(partition, actor);
    }
  }

  /** True if the peer has entries that no push is delivering. That is certain if the peer is far ahead, so no gaps are
   *  noted then: an empty node in an old cluster would have millions of gaps. */
  needsPull(partition: number, peerVector: VersionVector): boolean {
    if (peerVector.isFarAheadOf(this.#host.partition(partition).state.vector)) return true;
    return (
      this.#missing(partition, peerVector).filter(({ actor, from }) => this.#isOverdue(partition, actor, from)).length >
      0
    );
  }

  #missing(partition: number, peerVector: VersionVector): ReturnType<VersionVector["missingFrom"]> {
    return peerVector.missingFrom(this.#host.partition(partition).state.vector);
  }

  /** Only entries that were already missing in an earlier round are pulled, because a push may be delivering the rest.
   *  A node that owns nothing yet gets no pushes, so it pulls at once: otherwise it would stay behind for as long as
   *  others write. */
  #isOverdue(partition: number, actor: ActorId, from: number): boolean {
    const { sharedGaps, env, syncIntervalMs } = this.#host;
    const openMs = (sharedGaps ?? this.#gaps).note(partition, actor, from, env.clock.monotonicMs());
    if (!this.#host.isPushedTo) return true;
    if (!sharedGaps) return openMs !== null;
    return (openMs ?? 0) >= syncIntervalMs / 2 || this.#host.isOnlyAt(this.#peer, nodeOfActor(actor));
  }

  /** Pulls the entries of one actor up to `to`, and the entries that they depend on. Rejects with LinkError, InputError
   *  or Unavailable. */
  async pull(
    partition: number,
    actor: ActorId,
    to: number,
    pages: Pages = newPages(sizesOf(this.#host.env)),
  ): Promise<void> {
    let lastRequested = 0;
    const pullPage = async (): Promise<boolean> => {
      const from = firstToAsk(this.#host.partition(partition).state, actor);
      // No progress: the peer has the same gap, or has truncated entries that these depend on.
      if (from === null || from === lastRequested || from > to) return false;
      lastRequested = from;
      const entries = await this.#fetch(partition, actor, from);
      if (entries.length === 0) return false; // the peer has truncated its log since: the next round detects that
      const { gaps } = await this.#host.takeEntries(entries);
      if (gaps.length > 0) await new CausalPull(this.#host, this.#fetch, pages).deliver(partition, entries);
      return true;
    };
    while (await this.#pageTurns.run(pullPage));
  }

  readonly #fetch: FetchPage = async (partition, actor, from) => {
    const link = this.#link();
    return link ? (await callRpc(link, RANGE, { partition, actor, from }, REQUEST_TIMEOUT_MS)).entries : [];
  };
}
