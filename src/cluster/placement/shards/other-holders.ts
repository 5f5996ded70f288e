import { z } from "zod";
import type { NodeId } from "../../../core/kernel/ids.ts";
import type { Replica } from "../../../replica/replica.ts";
import { COPY_OFFER } from "../../../replica/sync/messages.ts";
import { ignoreTransient } from "../../../replica/types/transient-errors.ts";
import { callRpc, defineRpc } from "../../../runtime/transport/rpc.ts";

// Non-blocking probes of a shard's other holders, which handoff.ts goes by.

const IS_READY = defineRpc("is-ready", z.unknown(), z.boolean());
const ASK_MS = 2_000;
/** How long one try to hand over waits. The next look tries again. */
const HAND_OVER_MS = 2_000;

type Mark = ReturnType<Replica["written"]>;

/** What one holder of a shard finds out about the other holders, while it comes, starts or goes. No call waits for an answer: a holder
 *  that is away must not hold up the node's other shards. */
export class OtherHolders {
  readonly #replica: Replica;
  readonly #ready = new Set<NodeId>();
  #isAsking = false;
  #isHandingOver = false;
  #isOffering = false;
  /** The owners that were found to have a mark. */
  #handedTo: { readonly mark: Mark; readonly owners: Replica["owners"]["all"] } | null = null;
  /** True if the last try to hand over found that the holders need entries which the log here no longer has. */
  needCopy = false;

  constructor(replica: Replica, isAlive: (node: NodeId) => boolean) {
    this.#replica = replica;
    const isReady = (node: NodeId): boolean => this.#ready.has(node);
    replica.readiness.hearsay = { isAlive, isReady, isOtherReady: () => [...this.#ready].some(isAlive) };
    replica.peerListener.rpc.handle(IS_READY, () => replica.readiness.check().ready);
  }

  /** Compares with the other holders now, and asks whether they are ready. By itself a shard compares only seldom. */
  hurry(): void {
    if (this.#isAsking) return;
    this.#isAsking = true;
    const asked = this.#replica.readiness.peers().map(async (peer) => {
      if (await callRpc(peer, IS_READY, null, ASK_MS).catch(ignoreTransient)) this.#ready.add(peer.node);
      else this.#ready.delete(peer.node);
    });
    void Promise.all([...asked, this.#replica.syncNow()]).then(() => {
      this.#isAsking = false;
    });
  }

  /** Lets the holders copy rows from this node, which is none of them. Holders of earlier versions refuse that. */
  offerCopy(): void {
    if (this.#isOffering) return;
    this.#isOffering = true;
    const floors = this.#replica.status().partitions.map(({ floor }) => floor.encode());
    const peers = this.#replica.readiness.peers();
    const offers = peers.map((peer) => callRpc(peer, COPY_OFFER, { floors }, ASK_MS).catch(ignoreTransient));
    void Promise.all(offers).then(() => {
      this.#isOffering = false;
    });
  }

  /** Has each other holder everything up to this mark? If that isn't known yet, this node gives them what they lack. */
  haveAll(mark: Mark): boolean {
    const { owners, durability } = this.#replica;
    if (owners.others.length === 0) return mark.every(({ size }) => size === 0);
    if (this.#handedTo?.mark === mark && this.#handedTo.owners === owners.all) return true;
    if (this.#isHandingOver) return false;
    this.#isHandingOver = true;
    const asked = { mark, owners: owners.all };
    const seen = mark.flatMap((vector, partition) => (vector.size > 0 ? [{ partition, vector }] : []));
    void durability
      .reach(seen, { among: "owners", amount: "all" }, HAND_OVER_MS)
      .catch(ignoreTransient)
      .then((isMet) => {
        this.#isHandingOver = false;
        this.needCopy = !isMet && durability.needsToBeCopied();
        if (isMet) this.#handedTo = asked;
      });
    return false;
  }
}
