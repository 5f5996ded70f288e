import type { Placement } from "../../../cluster/placement/placement.ts";
import type { Shard } from "../../../cluster/placement/shard-map.ts";
import type { HeldShard } from "../../../cluster/placement/shards/held-shard.ts";
import { homeOf, isInside } from "../../../core/metadata/homes.ts";
import type { ControlState } from "../../../core/metadata/state.ts";
import { agreedTableSchema } from "../../../core/metadata/tables.ts";
import type { Channel, Message } from "../../../runtime/transport/channels.ts";
import { encodeBody, parseBody } from "../../../runtime/transport/frames.ts";
import type { KeptTable } from "../backend.ts";
import { checkWatermark } from "../watermarks.ts";
import { Feed, type FeedParts, reasonOf } from "./feed.ts";
import {
  type Barrier,
  barrierIn,
  barrierMessage,
  bodyOf,
  type FeedMessage,
  nextFeedMessage,
  type Resume,
  resumeSchema,
  sendFeedMessage,
} from "./feed-messages.ts";

// The client and the server of the row feeds (feed.ts).

const KIND = "table-rows";
const READER_LEFT = "the keeper has left";

export interface FeedsParts extends FeedParts {
  readonly plane: FeedParts["plane"] & { readonly state: ControlState | null };
  readonly placement: Pick<Placement, "shards" | "shardRpc">;
}

/** A holder that sends the rows of a shard to this node. */
export interface FeedSource {
  readonly node: string;
  /** Resolves with the reason when the feed has ended. Never rejects. */
  readonly ended: Promise<string>;
  /** The holder responds with a `reached` message. */
  barrier(barrier: Barrier): void;
  end(reason?: string): void;
}

/** Handles a message from a holder. The next message waits until the handler is done, and the source ends if the handler rejects. */
export type FeedHandler = (message: FeedMessage) => Promise<void>;

/** Connects table replicas with the holders of shards, in both directions. */
export class Feeds {
  readonly #options: FeedsParts;
  readonly #feeds = new WeakMap<HeldShard, Set<Feed>>();

  constructor(parts: FeedsParts) {
    this.#options = parts;
    parts.placement.shardRpc.serveFeed(KIND, (held, channel, first, from) => this.#serve(held, channel, first, from));
    parts.placement.shards.onOpen((held) => {
      const feeds = new Set<Feed>();
      this.#feeds.set(held, feeds);
      // The shard has ended its feeds by then, and its replica must outlive their last reads.
      held.closers.push(async () => void (await Promise.all([...feeds].map(({ ended }) => ended))));
    });
  }

  /** Opens the feed at a holder, which may be this node. Rejects as `ShardRpc.ask` does. */
  async open(table: KeptTable, shard: Shard, resume: Resume, handler: FeedHandler): Promise<FeedSource> {
    const { firstShard: _, ...head } = table;
    const request = { kind: KIND, head, bytes: encodeBody(resume), mayRepeat: true };
    const reached = await this.#options.placement.shardRpc.call(shard, request);
    if (reached.here === null) return sourceOn(reached.node, reached.channel, handler);
    const feed = this.#begin(reached.here, { table, ...resume }, handler);
    const barrier = (request: Barrier): void => void feed.barrier(request);
    return {
      node: reached.here.replica.node,
      ended: feed.ended,
      barrier,
      end: (reason = READER_LEFT) => feed.end(reason),
    };
  }

  #begin(held: HeldShard, request: Resume & { table: KeptTable }, handler: FeedHandler): Feed {
    const feed = new Feed(this.#options, held, request, handler);
    const feeds = this.#feeds.get(held);
    feeds?.add(feed);
    void feed.ended.then(() => feeds?.delete(feed));
    return feed;
  }

  async #serve(held: HeldShard, channel: Channel, first: Message, from: string): Promise<void> {
    const table = parseBody(agreedTableSchema, first.head);
    const { state } = this.#options.plane;
    const home = state && homeOf(state, table.declaration.bucket);
    const region = state?.members.get(from)?.region;
    // The rows go into a file on the requesting node, so the holder checks that node's region too.
    const isAllowed = home?.home === held.shard.home && region !== undefined && isInside(home, region);
    if (!isAllowed || !held.isWhole) return channel.refuse("not-ready");
    const request = { table: { ...table, firstShard: home.first }, ...bodyOf(resumeSchema, first) };
    if (request.mark !== null) checkWatermark(request.mark);
    channel.send({});
    const feed = this.#begin(held, request, (message) => sendFeedMessage(channel, message));
    channel.onEnd = () => feed.end(READER_LEFT);
    if (channel.isEnded) feed.end(READER_LEFT);
    // A feed that is blocked by the channel's backpressure ends only when the channel closes.
    const stop = held.onEnd(() => channel.close(`${held.replica.node} no longer serves the shard`));
    void receiveBarriers(channel, feed);
    channel.close(await feed.ended);
    stop();
  }
}

async function receiveBarriers(channel: Channel, feed: Feed): Promise<void> {
  try {
    for (;;) void feed.barrier(barrierIn(await channel.next()));
  } catch (error) {
    feed.end(reasonOf(error));
  }
}

function sourceOn(node: string, channel: Channel, handler: FeedHandler): FeedSource {
  let isEnded = false;
  const end = (reason = READER_LEFT): void => {
    isEnded = true;
    channel.close(reason);
  };
  const listen = async (): Promise<string> => {
    try {
      while (!isEnded) await handler(await nextFeedMessage(channel));
      return READER_LEFT;
    } catch (error) {
      end(reasonOf(error));
      return reasonOf(error);
    }
  };
  return { node, ended: listen(), barrier: (barrier) => channel.send(barrierMessage(barrier)), end };
}
