import type { NodeId } from "../../kernel/ids.ts";
import { IS_COMPLETE } from "../../replica/sync/messages.ts";
import { ignoreTransient } from "../../replica/types/transient-errors.ts";
import { callRpc } from "../../runtime/transport/rpc.ts";
import type { PlaneOptions } from "./options.ts";

// Asks the other owners whether they have the data that this node has lost, or needs in order to join.

const RPC_TIMEOUT_MS = 2_000;

type Options = Pick<PlaneOptions, "owners" | "replica" | "peerListener">;

/** The owners from which a node can fill its store. Catching up alone proves nothing, because the other owners may
 *  have lost their stores too. */
export class RefillSources {
  readonly #options: Options;
  /** The last response of each owner: whether it has a complete replica. Unreachable owners have no entry. */
  readonly #responses = new Map<NodeId, boolean>();
  readonly #pending = new Set<NodeId>();

  /** @param isComplete whether this node has a complete replica */
  constructor(options: Options, isComplete: () => boolean) {
    this.#options = options;
    options.peerListener.rpc.handle(IS_COMPLETE, isComplete);
  }

  get isAnyComplete(): boolean {
    return this.#options.owners.others.some(({ id }) => this.#responses.get(id) === true);
  }

  /** False while an owner is unreachable, because it may have the data. */
  get areAllIncomplete(): boolean {
    return this.#options.owners.others.every(({ id }) => this.#responses.get(id) === false);
  }

  /** Asks each owner again, and calls `onResponse` after each response or failure. */
  probe(onResponse: () => void): void {
    const { readiness } = this.#options.replica;
    for (const peer of readiness.peers()) {
      const { node } = peer;
      if (this.#pending.has(node)) continue;
      this.#pending.add(node);
      void callRpc(peer, IS_COMPLETE, null, RPC_TIMEOUT_MS)
        .catch(ignoreTransient)
        .then((isComplete) => {
          this.#pending.delete(node);
          // This node may have caught up with that owner before an operator put the owner's store back.
          if (isComplete && this.#responses.get(node) !== true) readiness.forget(node);
          if (typeof isComplete === "boolean") this.#responses.set(node, isComplete);
          else this.#responses.delete(node);
          onResponse();
        });
    }
  }
}
