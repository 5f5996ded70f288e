import { InputError } from "../../../kernel/assert.ts";
import type { Address, Env } from "../../../runtime/env/env.ts";
import { type Channel, ChannelRefused, Channels, type Message } from "../../../runtime/transport/channels.ts";
import { LinkError } from "../../../runtime/transport/link.ts";
import type { PeerListener } from "../../../runtime/transport/listener.ts";
import { ConnectionPool } from "../../../runtime/transport/pool.ts";

// The channels between nodes for forwarded requests.

/** A link is closed this long after its last channel was opened, unless a channel is still open. */
const IDLE_MS = 60_000;

export interface ClientLinksOptions {
  readonly env: Env;
  readonly peerListener: PeerListener;
  readonly addressOf: (node: string) => Address | null;
  /** Called when a handler throws an error that can't have been caused by another node. */
  readonly onFailure: (reason: string) => void;
}

/** Handles a channel that another node has opened. If it rejects with LinkError or InputError, the channel is closed with that reason. */
export type ChannelHandler = (channel: Channel, first: Message, from: string) => Promise<void>;

/** The links on which this node forwards clients' requests to other nodes, and receives theirs. They are separate from the replication
 *  links, so that a long response delays no push. Each is opened when it is first needed. */
export class ClientLinks {
  readonly #options: ClientLinksOptions;
  readonly #handlers = new Map<string, ChannelHandler>();
  readonly #pool: ConnectionPool;
  #isStopped = false;

  constructor(options: ClientLinksOptions) {
    this.#options = options;
    const { env, peerListener, addressOf } = options;
    this.#pool = new ConnectionPool({
      env,
      dialer: peerListener.dialer,
      addressOf,
      hello: () => ({ ...peerListener.ownHello, traffic: "client" }),
      heartbeatMs: peerListener.heartbeatMs,
      idleMs: IDLE_MS,
      onDialFailed: (peer, reason) => env.log.debug("client-link.not-opened", { peer, reason }),
    });
    peerListener.serve(["client"], {
      answer: (op) => Promise.reject(new InputError("unknown-op", `unknown request: ${op}`)),
      linked: (link, { node }) => new Channels(link, (kind, channel) => void this.#accept(kind, channel, node)),
    });
  }

  serve(kind: string, handler: ChannelHandler): void {
    this.#handlers.set(kind, handler);
  }

  /** Rejects with ChannelRefused if the node can't be reached: nothing was sent then. */
  async open(node: string, kind: string, first: Message): Promise<Channel> {
    const { channels } = this.#pool.use(node) ?? (await this.#pool.connect(node).catch(throwUnreachable));
    const channel = channels.open(kind);
    channel.send(first);
    return channel;
  }

  stop(): void {
    this.#isStopped = true;
    this.#pool.stop();
  }

  async #accept(kind: string, channel: Channel, from: string): Promise<void> {
    const handler = this.#handlers.get(kind);
    if (!handler || this.#isStopped) return channel.refuse(handler ? "stopping" : "unknown-kind");
    try {
      await handler(channel, await channel.next(), from);
    } catch (error) {
      const reason = error instanceof Error ? error.message : String(error);
      channel.close(reason);
      if (!(error instanceof LinkError || error instanceof InputError)) this.#options.onFailure(reason);
    }
  }
}

function throwUnreachable(error: unknown): never {
  throw error instanceof LinkError ? new ChannelRefused("unreachable") : error;
}
