import { z } from "zod";
import type { NodeId } from "../../../kernel/ids.ts";
import type { Replica } from "../../../replica/replica.ts";
import { IS_COMPLETE, SNAPSHOT_OFFER } from "../../../replica/sync/messages.ts";
import { ignoreTransient } from "../../../replica/types/transient-errors.ts";
import { callRpc, defineRpc } from "../../../runtime/transport/rpc.ts";

// Non-blocking probes of a shard's other holders. handoff.ts bases its decisions on the results.

const IS_READY = defineRpc("is-ready", z.unknown(), z.boolean());
const RPC_TIMEOUT_MS = 2_000;
/** The timeout of one handover attempt. The next tick retries. */
const HAND_OVER_MS = 2_000;

type Position = ReturnType<Replica["written"]>;

/** Probes the other holders of a shard while this node joins, starts or leaves. No method waits for a response, because an unreachable
 *  holder must not delay the node's other shards. */
export class OtherHolders {
  readonly #replica: Replica;
  readonly #ready = new Set<NodeId>();
  /** The holders whose last response said that they have no complete replica. */
  readonly #incomplete = new Set<NodeId>();
  readonly #isComplete: () => boolean;
  #isProbing = false;
  #isHandingOver = false;
  #isOffering = false;
  /** The last position that was handed over, and the owners that confirmed it. */
  #handedTo: { readonly position: Position; readonly owners: Replica["owners"]["all"] } | null = null;
  /** True if the last handover attempt found that the holders need entries that are no longer in the local log. */
  needSnapshot = false;

  /** @param isComplete whether this node has a complete replica */
  constructor(replica: Replica, isAlive: (node: NodeId) => boolean, isComplete: () => boolean) {
    this.#replica = replica;
    this.#isComplete = isComplete;
    const isReady = (node: NodeId): boolean => this.#ready.has(node);
    replica.readiness.peerReports = { isAlive, isReady, isOtherReady: () => [...this.#ready].some(isAlive) };
    replica.peerListener.rpc.handle(IS_READY, () => replica.readiness.check().ready);
    replica.peerListener.rpc.handle(IS_COMPLETE, isComplete);
  }

  /** Whether some other holder serves the shard. Catching up with holders that don't proves nothing: they may have lost
   *  their folders. */
  get isAnyReady(): boolean {
    return this.#replica.owners.others.some(({ id }) => this.#ready.has(id));
  }

  /** Whether each other holder has said that it has no complete replica. One that is unreachable may have one. */
  get areAllIncomplete(): boolean {
    return this.#replica.owners.others.every(({ id }) => this.#incomplete.has(id));
  }

  /** Syncs with the other holders now, and asks whether they are ready. A shard's periodic sync is infrequent. */
  probeNow(): void {
    if (this.#isProbing) return;
    this.#isProbing = true;
    const probes = this.#replica.readiness.peers().map(async (peer) => {
      const isReady = await callRpc(peer, IS_READY, null, RPC_TIMEOUT_MS).catch(ignoreTransient);
      // This node may have caught up with that holder before an operator put the holder's folder back.
      if (isReady && !this.#ready.has(peer.node) && !this.#isComplete()) this.#replica.readiness.forget(peer.node);
      if (isReady) this.#ready.add(peer.node);
      else this.#ready.delete(peer.node);
      const mayBeLost = isReady === false && !this.#isComplete();
      if (mayBeLost && (await callRpc(peer, IS_COMPLETE, null, RPC_TIMEOUT_MS).catch(ignoreTransient)) === false)
        this.#incomplete.add(peer.node);
      else this.#incomplete.delete(peer.node);
    });
    void Promise.all([...probes, this.#replica.syncNow()]).then(() => {
      this.#isProbing = false;
    });
  }

  /** Lets the holders fetch a snapshot from this node, although it is not a holder. */
  offerSnapshot(): void {
    if (this.#isOffering) return;
    this.#isOffering = true;
    const { partitions } = this.#replica.status();
    const offers = this.#replica.readiness.peers().map((peer) => {
      const floors = partitions.map(({ floor, vector }) => this.#replica.vectors.encode(floor, vector));
      return callRpc(peer, SNAPSHOT_OFFER, { floors }, RPC_TIMEOUT_MS).catch(ignoreTransient);
    });
    void Promise.all(offers).then(() => {
      this.#isOffering = false;
    });
  }

  /** Whether every other holder has all writes up to this position. If that isn't known yet, starts sending them the
   *  missing writes. */
  haveAll(position: Position): boolean {
    const { owners } = this.#replica;
    if (owners.others.length === 0) return position.every(({ size }) => size === 0);
    if (this.#handedTo?.position === position && this.#handedTo.owners === owners.all) return true;
    this.handOver(position);
    return false;
  }

  /** Starts sending the other holders the writes up to this position that they are missing. */
  handOver(position: Position): void {
    if (this.#isHandingOver) return;
    this.#isHandingOver = true;
    const { owners, durability } = this.#replica;
    const attempt = { position, owners: owners.all };
    const seen = position.flatMap((vector, partition) => (vector.size > 0 ? [{ partition, vector }] : []));
    void durability
      .reach(seen, { among: "owners", amount: "all" }, HAND_OVER_MS)
      .catch(ignoreTransient)
      .then((isMet) => {
        this.#isHandingOver = false;
        this.needSnapshot = !isMet && durability.mustServeSnapshot();
        if (isMet) this.#handedTo = attempt;
      });
  }
}
