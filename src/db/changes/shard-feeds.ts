import { z } from "zod";
import { FULL } from "../../cluster/placement/rpc/shard-rpc.ts";
import type { Shard } from "../../cluster/placement/shard-map.ts";
import type { HeldShard } from "../../cluster/placement/shards/held-shard.ts";
import { homeOf } from "../../core/metadata/homes.ts";
import { Unavailable } from "../../replica/api.ts";
import type { MemoryClaim } from "../../runtime/env/memory-account.ts";
import type { Channel, Message } from "../../runtime/transport/channels.ts";
import { count, parseBody } from "../../runtime/transport/frames.ts";
import { rangesSchema, scanning } from "../../security/auth/covered-keys.ts";
import { bytesAtHolder } from "../../security/auth/stream-budget.ts";
import { prepareWhileReadable } from "../consistency/readiness.ts";
import { meetForSnapshot } from "../consistency/session.ts";
import type { LocalShard } from "../local-shard.ts";
import { problemOf } from "../problems.ts";
import { positionAt, vectorOf } from "../records/seen.ts";
import type { Router } from "../router/router.ts";
import type { FeedCheckpoint, Scope } from "../tokens/feed-token.ts";
import { joinSeen } from "../tokens/join-seen.ts";
import {
  fromFull,
  fullSchema,
  isTooLong,
  type ShardPosition,
  type Start,
  seenBytes,
  shardPositionOf,
  startSchema,
} from "../tokens/shard-positions.ts";
import { FEED_BYTES, Feed, type FeedOptions, isEmpty } from "./feed.ts";
import { EVENTS, LINES } from "./feed-forms.ts";
import { type ChunkStream, RemoteFeed, type ShardChunk, sendChunks } from "./remote-feed.ts";

// Streaming RPC for the feed of one shard.

/** Limit for the records of one shard that are read to build a device's token. Higher: the tokens of larger local stores outlast the log,
 *  but each token takes more work. */
const RECORDS = { limit: 500, maxBytes: 2 ** 20 };

/** How long a holder waits for entries that a vector summary covers. Without them the reader gets a snapshot. */
const ARRIVAL_MS = 1_000;

const KIND = "changes";
/** Feeds that a holder serves of one shard, for the readers of all nodes. */
const FEEDS_MAX = 4_000;
/** What one shard of a reader takes at the reader's node besides the feed itself, and what a channel takes at the holder. */
export const SHARD_BYTES = 3_000;

const requestSchema = z.object({
  scope: z.object({
    bucket: z.string(),
    prefix: z.string(),
    ranges: rangesSchema.optional(),
    marks: z.string().optional(),
  }),
  isLines: z.boolean(),
  start: startSchema,
  beforeSnapshot: fullSchema.optional(),
  session: z.string().optional(),
  /** The approximate size limit of a chunk, and how much the holder may send before the requesting node has forwarded it. */
  pieceBytes: count,
});
export type FeedRequest = z.infer<typeof requestSchema>;

/** The feed of one shard from one holder. */
export interface ShardFeed extends ChunkStream {
  readonly node: string;
  /** Says where the feed begins. `next` returns the chunks after it. Null if the reader skips this chunk. */
  readonly first: ShardChunk | null;
}

/** Opens the feeds of shards, here or at a holder, and serves this node's shards to other nodes. */
export class ShardFeeds {
  readonly #router: Router;
  readonly #open = new WeakMap<HeldShard, number>();

  constructor(router: Router) {
    this.#router = router;
    router.everywhere.placement?.shardRpc.serveFeed(KIND, (held, channel, first) => this.#serve(held, channel, first));
  }

  /** Rejects with a 503 if no holder accepts the reader.
   *  @param preferred the holder to try first */
  async open(shard: Shard, request: FeedRequest, preferred?: string): Promise<ShardFeed> {
    if (preferred !== undefined)
      try {
        return await this.#openAt(shard, request, preferred);
      } catch (error) {
        if (!(error instanceof Unavailable)) throw error;
      }
    return this.#openAt(shard, request, undefined);
  }

  async #openAt(shard: Shard, request: FeedRequest, node: string | undefined): Promise<ShardFeed> {
    const reached = await this.#router.placement.shardRpc.call(shard, {
      kind: KIND,
      head: request,
      mayRepeat: true,
      node,
      needsFit: true,
    });
    const { streamMemory } = this.#router.everywhere;
    if (!reached.here) {
      const feed = new RemoteFeed(streamMemory, reached.channel, reached.first);
      return { node: reached.node, first: feed.first, next: () => feed.next(), end: () => feed.end() };
    }
    const { here } = reached;
    const local = this.#router.localShard(here);
    const from = await prepareWhileReadable(local, async () => {
      await meetForSnapshot(local, request.session, request.scope.bucket);
      if (this.#isFull(here))
        throw new Unavailable(
          "too-many-streams",
          `a holder serves at most ${FEEDS_MAX} readers of shard ${shard.name}`,
        );
      return this.#resolveStart(here, request.start);
    });
    const claim = streamMemory.tryClaim(FEED_BYTES + bytesAtHolder(request.scope.ranges, false));
    if (!claim)
      throw new Unavailable("too-many-streams", `a holder of shard ${shard.name} has no memory left for this reader`);
    const chunks = this.#openChunks(here, request, from, claim);
    const first = await chunks.next();
    if (!first) throw new Unavailable("moved", `this node no longer serves shard ${shard.name}: try again`);
    return { ...chunks, node: here.replica.node, first };
  }

  #isFull(held: HeldShard): boolean {
    return (this.#open.get(held) ?? 0) >= FEEDS_MAX;
  }

  /** @param claim is released when the feed ends */
  #openChunks(held: HeldShard, request: FeedRequest, from: FeedOptions["from"], claim: MemoryClaim): ChunkStream {
    const { scope, isLines, pieceBytes } = request;
    const local = this.#router.localShard(held);
    const beforeSnapshot = request.beforeSnapshot && fromFull(request.beforeSnapshot).reached;
    const feed = new Feed(local, { scope, from, beforeSnapshot, pieceBytes, form: isLines ? LINES : EVENTS });
    const addOpen = (more: number): void => void this.#open.set(held, (this.#open.get(held) ?? 0) + more);
    let stop = (): void => {};
    addOpen(1);
    feed.onEnd = () => {
      addOpen(-1);
      claim.release();
      stop();
    };
    stop = held.onEnd(() => feed.end());
    const next = async (): Promise<ShardChunk | null> => {
      for (;;) {
        const chunk = await feed.next().catch((error: unknown) => this.#failed(held, feed, error));
        if (!chunk) return null;
        if (isEmpty(chunk)) continue;
        const [before, after] = [chunk.before, chunk.after].map(
          (checkpoint) => checkpoint && shardPositionOf(local.env.sha256, checkpoint, local.replica.summaries),
        );
        if (!scope.marks || !chunk.after || !after) return { ...chunk, before, after };
        const failed = (error: unknown): null => this.#failed(held, feed, error);
        const ofDevice = await withShown(local, scope, chunk.after, after).catch(failed);
        return ofDevice && { ...chunk, before, after: ofDevice };
      }
    };
    return { next, end: () => feed.end() };
  }

  /** Another holder may be able to read what this one can't. */
  #failed(held: HeldShard, feed: Feed, error: unknown): null {
    feed.end();
    const { log } = this.#router.everywhere.env;
    if (held.isServing && !(error instanceof Unavailable))
      log.error("changes.failed", { shard: held.shard.name, failure: error instanceof Error ? error.stack : "" });
    return null;
  }

  async #resolveStart(held: HeldShard, start: Start): Promise<FeedOptions["from"]> {
    if (typeof start === "string") return start;
    const position = await positionAt(this.#router.localShard(held), start, ARRIVAL_MS).catch((error: unknown) => {
      if (held.isServing) throw error;
      return null;
    });
    return position ?? "snapshot";
  }

  async #hasSession(held: HeldShard, { session, scope }: FeedRequest): Promise<boolean> {
    try {
      await meetForSnapshot(this.#router.localShard(held), session, scope.bucket);
      return true;
    } catch (error) {
      if (problemOf(error)) return false;
      throw error;
    }
  }

  async #serve(held: HeldShard, channel: Channel, first: Message): Promise<void> {
    const request = parseBody(requestSchema, first.head);
    if (request.session !== undefined && held.isReady && !(await this.#hasSession(held, request)))
      return channel.refuse("not-ready");
    if (!held.isWhole) return channel.refuse("not-ready");
    if (this.#isFull(held)) return channel.refuse(FULL);
    const from = await this.#resolveStart(held, request.start);
    const { streamMemory } = this.#router.everywhere;
    // During that wait, a holder that has just started may have reached a peer that is ahead of it.
    if (!held.isWhole) return channel.refuse("not-ready");
    const claim = streamMemory.tryClaim(FEED_BYTES + SHARD_BYTES + bytesAtHolder(request.scope.ranges, true));
    if (!claim) return channel.refuse(FULL);
    const chunks = this.#openChunks(held, request, from, claim);
    const stop = held.onEnd(() => channel.close("the node no longer holds this shard"));
    try {
      await sendChunks(streamMemory, channel, chunks, request.pieceBytes);
      channel.close("the feed has ended");
    } finally {
      chunks.end();
      stop();
    }
  }
}

/** A short position can be expanded to what a device saw only while the log reaches back to it. So a position that may be shortened also
 *  gets smaller vectors, which cover the values that the device has, and nothing beyond the position. */
async function withShown(
  local: LocalShard,
  scope: Scope,
  { reached }: FeedCheckpoint,
  position: ShardPosition,
): Promise<ShardPosition> {
  const { bucket, prefix, ranges, marks } = scope;
  const home = local.plane.state && homeOf(local.plane.state, bucket);
  if (!marks || !home || !isTooLong(position, home.shards)) return position;
  const { rows, next } = await local.pageReads.forStream(RECORDS.maxBytes, () =>
    scanning(local.replica, ranges).scan({ bucket, prefix, ...RECORDS }),
  );
  if (next !== null) return position;
  const vectors = new Map(reached.seen.map(({ partition, vector }) => [partition, vector]));
  const shown = rows.map(({ partition, row }) => {
    const dots = [...row.cells.values()].map(({ dot }) => dot);
    return { partition, vector: vectorOf(dots.filter((dot) => vectors.get(partition)?.covers(dot))) };
  });
  return { ...position, shown: seenBytes(joinSeen(shown)) };
}
