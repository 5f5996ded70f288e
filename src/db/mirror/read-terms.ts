import { z } from "zod";
import { meetSession } from "../consistency/session.ts";
import { meetBound } from "../consistency/staleness.ts";
import type { ShardOp } from "../router/shard-op.ts";
import { asIs, jsonCodec } from "../router/wire.ts";

/** Waits until this replica meets the request's session token, consistency level and staleness bound. */
export const MEET_TERMS: ShardOp<{ readonly bucket: string }, null> = {
  name: "row-feed.meet-terms",
  isRead: true,
  codec: jsonCodec(asIs(z.object({ bucket: z.string() })), asIs(z.null())),
  async run(local, context, { bucket }) {
    await meetBound(local, context, bucket);
    await meetSession(local, context, { bucket });
    return null;
  },
};
