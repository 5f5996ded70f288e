import { InputError } from "../../../core/kernel/assert.ts";
import type { Address, Env, Timer } from "../../../runtime/env/env.ts";
import { type Channel, ChannelRefused, Channels, type Message } from "../../../runtime/transport/channels.ts";
import { dial } from "../../../runtime/transport/dial.ts";
import { type Link, LinkError } from "../../../runtime/transport/link.ts";
import type { PeerListener } from "../../../runtime/transport/listener.ts";

// A connection pool for forwarded requests.

/** A link without channels is closed after this time, or at most twice this time. */
const IDLE_MS = 60_000;

export interface ClientLinksOptions {
  readonly env: Env;
  readonly peerListener: PeerListener;
  readonly addressOf: (node: string) => Address | null;
  /** Called when a handler has thrown something that no other node causes. */
  readonly onFailure: (reason: string) => void;
}

/** Takes a channel that another node has opened. If it rejects with LinkError or InputError, the channel is closed with that reason. */
export type ChannelHandler = (channel: Channel, first: Message, from: string) => Promise<void>;

interface Dialled {
  readonly link: Link;
  readonly channels: Channels;
  wasUsed: boolean;
}

/** The links on which this node sends clients' requests to other nodes, and gets theirs. They are links of their own, so that a long answer
 *  delays no push. Each is opened when it is first needed. */
export class ClientLinks {
  readonly #o: ClientLinksOptions;
  readonly #handlers = new Map<string, ChannelHandler>();
  readonly #dialling = new Map<string, Promise<Dialled>>();
  readonly #up = new Map<string, Dialled>();
  #timer: Timer | null = null;
  #isStopped = false;

  constructor(options: ClientLinksOptions) {
    this.#o = options;
    options.peerListener.serve(["client"], {
      vectors: () => [],
      answer: (op) => Promise.reject(new InputError("unknown-op", `unknown request: ${op}`)),
      linked: (link, { node }) => new Channels(link, (kind, channel) => void this.#take(kind, channel, node)),
    });
  }

  serve(kind: string, handler: ChannelHandler): void {
    this.#handlers.set(kind, handler);
  }

  /** Rejects with ChannelRefused if the node can't be reached: nothing was sent then. */
  async open(node: string, kind: string, first: Message): Promise<Channel> {
    const dialled = this.#up.get(node) ?? (await this.#dial(node));
    dialled.wasUsed = true;
    const channel = dialled.channels.open(kind);
    channel.send(first);
    return channel;
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
    for (const { link } of [...this.#up.values()]) link.close("this node is stopping");
  }

  async #take(kind: string, channel: Channel, from: string): Promise<void> {
    const handler = this.#handlers.get(kind);
    if (!handler || this.#isStopped) return channel.refuse(handler ? "stopping" : "unknown-kind");
    try {
      await handler(channel, await channel.next(), from);
    } catch (error) {
      const reason = error instanceof Error ? error.message : String(error);
      channel.close(reason);
      if (!(error instanceof LinkError || error instanceof InputError)) this.#o.onFailure(reason);
    }
  }

  #dial(node: string): Promise<Dialled> {
    const known = this.#dialling.get(node);
    if (known) return known;
    const dialling = this.#connect(node)
      .catch((error: unknown) => {
        if (!(error instanceof LinkError || error instanceof InputError)) throw error;
        this.#o.env.log.debug("client-link.not-opened", { peer: node, reason: error.message });
        throw new ChannelRefused("unreachable");
      })
      .finally(() => this.#dialling.delete(node));
    this.#dialling.set(node, dialling);
    return dialling;
  }

  async #connect(node: string): Promise<Dialled> {
    const { env, peerListener, addressOf } = this.#o;
    const address = addressOf(node);
    if (!address) throw new LinkError("its peer address is not known");
    let channels: Channels | null = null;
    const { link } = await dial({
      env,
      address,
      node,
      hello: { ...peerListener.mine, traffic: "client" },
      heartbeatMs: peerListener.heartbeatMs,
      handlers: {
        onNote: (body) => channels?.note(body),
        onClose: (reason, closed) => {
          if (this.#up.get(node)?.link === closed) this.#up.delete(node);
          channels?.closed(reason);
        },
      },
    });
    if (this.#isStopped) link.close("this node is stopping");
    if (link.isClosed) throw new LinkError("the connection closed at once");
    channels = new Channels(link, null);
    const dialled = { link, channels, wasUsed: true };
    this.#up.set(node, dialled);
    this.#timer ??= env.timers.after(IDLE_MS, () => this.#closeIdle());
    return dialled;
  }

  #closeIdle(): void {
    for (const dialled of [...this.#up.values()])
      if (dialled.wasUsed || dialled.channels.size > 0) dialled.wasUsed = false;
      else dialled.link.close("it is not needed any more");
    this.#timer = this.#up.size === 0 ? null : this.#o.env.timers.after(IDLE_MS, () => this.#closeIdle());
  }
}
