import { z } from "zod";
import type { Replica } from "../../../replica/replica.ts";
import { Backoff } from "../../../runtime/async/backoff.ts";
import type { Env } from "../../../runtime/env/env.ts";
import { type Channel, ChannelRefused, type Message } from "../../../runtime/transport/channels.ts";
import { parseBody, text } from "../../../runtime/transport/frames.ts";
import type { ClientLinks } from "./client-links.ts";

// Channels through a third node, the proxy, for requests to a home whose direct link is broken. The proxy uses only its own direct
// link, so a detour has one extra hop and can't form a loop.

const KIND = "detour";
const UNREACHABLE = "unreachable";
/** The refusals that come from the proxy, and not from the target. */
const PROXY_REFUSALS: readonly string[] = [UNREACHABLE, "link-closed", "stopping", "overloaded"];
const PROXIES_MAX = 3;
/** No detour is tried for this time after all proxies have failed, because the target is probably down. */
const BACKOFF_MS = { firstMs: 500, maxMs: 4_000 };

const detourHead = z.object({ to: text, kind: text, head: z.unknown() });

export interface DetoursOptions {
  readonly env: Env;
  readonly links: Pick<ClientLinks, "open" | "serve">;
  /** Its links show which nodes this node reaches. */
  readonly everywhere: Pick<Replica, "readiness" | "region">;
}

export class Detours {
  readonly #options: DetoursOptions;
  readonly #backoff: Backoff<string>;
  /** The proxy that last reached each target. */
  readonly #proxies = new Map<string, string>();

  constructor(options: DetoursOptions) {
    this.#options = options;
    this.#backoff = new Backoff({ clock: options.env.clock }, BACKOFF_MS);
    options.links.serve(KIND, (channel, first) => this.#forward(channel, first));
  }

  /** Like `ClientLinks.open`, but through a proxy. Resolves once the target has sent its first message. The caller must check
   *  that its data may pass through any region: that of a home with `outside: refuse` may not. */
  async open(to: string, kind: string, request: Message): Promise<Channel> {
    if (this.#backoff.leftMs(to) > 0) throw new ChannelRefused(UNREACHABLE);
    const head = { to, kind, head: request.head };
    for (const proxy of this.#proxiesFor(to))
      try {
        const channel = await this.#options.links.open(proxy, KIND, { ...request, head });
        // The proxy announces the target's first message, and passes its refusal on.
        await channel.next();
        this.#proxies.set(to, proxy);
        this.#backoff.succeeded(to);
        return channel;
      } catch (error) {
        if (!(error instanceof ChannelRefused && PROXY_REFUSALS.includes(error.message))) throw error;
      }
    this.#proxies.delete(to);
    if (this.#backoff.leftMs(to) === 0) this.#backoff.failed(to, UNREACHABLE);
    throw new ChannelRefused(UNREACHABLE);
  }

  /** The nearest node of each region, third regions first: the neighbours of either end probably share the broken link. */
  #proxiesFor(to: string): string[] {
    const { readiness, region: own } = this.#options.everywhere;
    const peers = readiness.peers();
    const targetRegion = peers.find(({ node }) => node === to)?.region;
    const linked = peers.filter(({ node, isUp }) => isUp && node !== to);
    const last = linked.filter(({ node }) => node === this.#proxies.get(to));
    const nearest = linked.filter((peer) => linked.find(({ region }) => region === peer.region) === peer);
    const isAtEnd = ({ region }: (typeof peers)[number]): number => Number(region === own || region === targetRegion);
    const sorted = [...last, ...nearest.sort((a, b) => isAtEnd(a) - isAtEnd(b))];
    return [...new Set(sorted.map(({ node }) => node))].slice(0, PROXIES_MAX);
  }

  /** The proxy's side. */
  async #forward(caller: Channel, request: Message): Promise<void> {
    const { links, everywhere } = this.#options;
    const { to, kind, head } = parseBody(detourHead, request.head);
    if (!everywhere.readiness.peers().some(({ node, isUp }) => node === to && isUp)) return caller.refuse(UNREACHABLE);
    try {
      const target = await links.open(to, kind, { ...request, head });
      caller.onEnd = () => target.close("the caller has left");
      if (caller.isEnded) return caller.onEnd();
      const first = await target.next();
      caller.send({});
      caller.send(first);
      if (first.isLast) return;
      // The other direction notices the end of either channel too, and the target's last messages must still reach the caller.
      if (!request.isLast) pipe(caller, target).catch(() => {});
      await pipe(target, caller);
    } catch (error) {
      if (!(error instanceof ChannelRefused)) throw error;
      caller.refuse(error.message);
    }
  }
}

/** Copies messages as fast as the receiver reads them, up to the last one. Rejects with LinkError if either channel ends before. */
async function pipe(from: Channel, to: Channel): Promise<void> {
  for (;;) {
    await to.room();
    const message = await from.next();
    to.send(message);
    if (message.isLast) return;
  }
}
