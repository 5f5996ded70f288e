import { z } from "zod";
import { decodeRow, encodePartialRow } from "../../../crdt/index.ts";
import type { Shard } from "../../cluster/placement/shard-map.ts";
import { EMPTY_BYTES, fromUtf8, Reader, utf8, Writer } from "../../kernel/bytes.ts";
import { ignoreTransient, isTransient, Unavailable } from "../../replica/api.ts";
import type { Channel, Message } from "../../runtime/transport/channels.ts";
import { count, parseBody, text } from "../../runtime/transport/frames.ts";
import { mustBeReadable } from "../consistency/readiness.ts";
import type { Router } from "../router/router.ts";
import type { ShardOp } from "../router/shard-op.ts";
import { asIs, jsonCodec } from "../router/wire.ts";
import { MEET_TERMS } from "./read-terms.ts";
import { LocalRowFeed, type RowBatch, type RowFeed } from "./row-feed.ts";
import type { Mirrored } from "./source.ts";

// Streaming RPC for a feed of rows: batches go from the holder to the reader, and barriers the other way.

const KIND = "row-feed";
const requestSchema = z.object({ bucket: text, prefix: text.default("") });
const batchHead = z.object({ passed: count.optional() });

/** How long a holder waits for writes that another holder has accepted. */
const SESSION_MS = 1_500;

export const AWAIT_SESSION: ShardOp<{ readonly session: string }, null> = {
  name: "row-feed.await-session",
  isRead: true,
  codec: jsonCodec(asIs(z.object({ session: z.string() })), asIs(z.null())),
  async run({ replica, tokens }, _, { session }) {
    await replica.waitFor(tokens.sessions.openList(session), SESSION_MS);
    return null;
  },
};

export function serveRowFeeds(router: Router): void {
  router.serve(AWAIT_SESSION);
  router.serve(MEET_TERMS);
  router.everywhere.placement?.shardRpc.serveFeed(KIND, async (held, channel, first) => {
    const mirrored = parseBody(requestSchema, first.head);
    if (!held.isReady) return channel.refuse("not-ready");
    const feed = new LocalRowFeed(router.localShard(held), mirrored);
    try {
      channel.send({});
      await Promise.race([sendBatches(feed, channel), takeBarriers(feed, channel)]);
    } finally {
      feed.end();
      channel.close("the feed has ended");
    }
  });
}

async function sendBatches(feed: RowFeed, channel: Channel): Promise<void> {
  for (let batch = await feed.next(); batch; batch = await feed.next()) {
    const out = new Writer();
    for (const { key, row } of batch.rows) out.bytes(utf8(key)).bytes(encodePartialRow(row));
    channel.send({ head: { passed: batch.passed }, bytes: out.finish() });
    await channel.room();
  }
}

async function takeBarriers(feed: RowFeed, channel: Channel): Promise<never> {
  for (;;) feed.raise(parseBody(count, (await channel.next()).head));
}

/** Rejects with a 503 if no holder is ready. */
export async function openRowFeed(router: Router, shard: Shard, mirrored: Mirrored): Promise<RowFeed> {
  const reached = await router.placement.shardRpc.call(shard, { kind: KIND, head: { ...mirrored }, mayRepeat: true });
  if (reached.here) {
    const local = router.localShard(reached.here);
    await mustBeReadable(local);
    return new LocalRowFeed(local, mirrored);
  }
  const { node, channel } = reached;
  return {
    node,
    async next() {
      const message = await channel.next().catch(ignoreTransient);
      try {
        return message ? batchIn(message) : null;
      } catch (error) {
        if (!isTransient(error)) throw error;
        throw new Unavailable("undecodable-rows", `${node} sends rows that this node can't decode (${error.message})`);
      }
    },
    raise: (barrier) => channel.send({ head: barrier }),
    end: () => channel.close("the reader has left"),
  };
}

function batchIn({ head, bytes = EMPTY_BYTES }: Message): RowBatch {
  const rows: RowBatch["rows"][number][] = [];
  for (const input = new Reader(bytes); input.left > 0;)
    rows.push({ key: fromUtf8(input.bytes()), row: decodeRow(input.bytes()) });
  return { ...parseBody(batchHead, head), rows };
}
