import { InputError } from "../../kernel/assert.ts";
import type { NodeId } from "../../kernel/ids.ts";
import type { Timer } from "../../runtime/env/env.ts";
import { type Link, LinkError } from "../../runtime/transport/link.ts";
import type { PeerListener } from "../../runtime/transport/listener.ts";
import type { CatchUp } from "../snapshot/catch-up.ts";
import { BulkLink } from "../sync/bulk-link.ts";
import type { BulkSource, PeerHost } from "../sync/host.ts";
import { SNAPSHOT_OFFER } from "../sync/messages.ts";

// Recovery of writes that only a former holder of a shard has, by a snapshot from that node.

/** A former holder repeats its offer every few seconds for as long as the holders are missing something. */
const OFFER_MS = 30_000;

type Host = Pick<
  PeerHost,
  "env" | "node" | "partitions" | "heartbeatMs" | "hello" | "addressOf" | "isOwner" | "vectors"
> & {
  readonly peerListener: Pick<PeerListener, "rpc" | "dialer">;
};

interface Offer {
  readonly link: BulkLink;
  readonly timer: Timer;
}

/** Former holders of a shard that have writes which no holder has, and which they have cut from their logs. A holder
 *  fetches snapshots from them as from another holder. It sends them nothing, so they may drain, or be outside the
 *  home's regions. */
export class FormerHolders {
  readonly #host: Host;
  readonly #catchUp: Pick<CatchUp, "offer" | "forget">;
  readonly #offers = new Map<NodeId, Offer>();

  constructor(host: Host, catchUp: Pick<CatchUp, "offer" | "forget">) {
    this.#host = host;
    this.#catchUp = catchUp;
    host.peerListener.rpc.handle(SNAPSHOT_OFFER, async ({ floors }, { node }) => {
      await this.#acceptOffer(node as NodeId, floors);
      return null;
    });
  }

  get sources(): BulkSource[] {
    return [...this.#offers].map(([node, { link }]) => ({ node, bulk: () => link.get() }));
  }

  stop(): void {
    for (const node of [...this.#offers.keys()]) this.#end(node);
  }

  async #acceptOffer(node: NodeId, encoded: readonly Uint8Array[]): Promise<void> {
    const { env, partitions, vectors } = this.#host;
    if (!this.#host.isOwner(this.#host.node)) throw new InputError("not-holder", "this node doesn't hold the shard");
    if (encoded.length !== partitions.length)
      throw new InputError("bad-frame", "an offer has one floor for each partition");
    const previous = this.#offers.get(node);
    previous?.timer.cancel();
    const link: BulkLink = previous?.link ?? new BulkLink(env, () => this.#dial(node, link));
    this.#offers.set(node, { link, timer: env.timers.after(OFFER_MS, () => this.#end(node)) });
    const sender = { node, bulk: () => link.get() };
    const floors = await Promise.all(encoded.map((floor, partition) => vectors.decode(sender, partition, floor)));
    if (!this.#offers.has(node)) return;
    for (const [partition, floor] of floors.entries())
      if (!partitions[partition]?.state.vector.reaches(floor)) this.#catchUp.offer(node, partition, floor);
  }

  async #dial(node: NodeId, bulk: BulkLink): Promise<Link> {
    const { env, heartbeatMs } = this.#host;
    const address = this.#host.addressOf(node);
    if (!address || !this.#offers.has(node)) throw new LinkError(`no link to ${node}`);
    const handlers = { onClose: (reason: string, closed: Link) => bulk.onClose(closed, reason) };
    return (
      await this.#host.peerListener.dialer.dial({
        env,
        address,
        node,
        hello: this.#host.hello("bulk"),
        heartbeatMs,
        handlers,
      })
    ).link;
  }

  #end(node: NodeId): void {
    const offer = this.#offers.get(node);
    this.#offers.delete(node);
    offer?.timer.cancel();
    offer?.link.close("its offer has ended");
    this.#catchUp.forget(node);
    this.#host.vectors.forget(node);
  }
}
