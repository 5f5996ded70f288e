import { z } from "@hono/zod-openapi";
import type { Shard } from "../../../../cluster/placement/shard-map.ts";
import type { HeldShard } from "../../../../cluster/placement/shards/held-shard.ts";
import { Unavailable } from "../../../../replica/api.ts";
import type { MessageSocket } from "../../../../runtime/env/env.ts";
import { parseBody } from "../../../../runtime/transport/frames.ts";
import { rangesSchema } from "../../../../security/auth/covered-keys.ts";
import { serveAutomergeRepo } from "../../../editors/automerge-repo.ts";
import { serveHocuspocusLane } from "../../../editors/hocuspocus.ts";
import { CLOSE } from "../../../editors/queue.ts";
import { callerSchema } from "../../../editors/shard-sockets.ts";
import { serveYWebsocket } from "../../../editors/y-websocket.ts";
import { automergeKeyOf, hocuspocusKeyOf, untilMoved, whileOpen } from "../../documents/editors.ts";
import type { ShardProxy } from "../../forward/shard-proxy.ts";
import { type LaneClient, type LaneEnd, laneHere, laneOn, serveLane } from "./lane-sockets.ts";

const KIND = "editor";
/** Lanes from this node to other nodes. Each takes a channel, and a link must have some left for other calls. */
const LANES_MAX = 8_000;

/** What a holder must know to serve a lane. The other node has admitted the client, and no token travels. */
const askedSchema = z.discriminatedUnion("protocol", [
  z.object({ protocol: z.literal("y-websocket"), bucket: z.string(), key: z.string(), caller: callerSchema }),
  z.object({ protocol: z.literal("hocuspocus"), bucket: z.string() }),
  z.object({
    protocol: z.literal("automerge-repo"),
    bucket: z.string(),
    caller: callerSchema,
    writes: rangesSchema.nullish(),
    names: z.object({ peerId: z.string(), storageId: z.string(), joinedBy: z.string() }),
  }),
]);
export type LaneAsked = z.infer<typeof askedSchema>;

/** A lane, and the holder at which it ends. */
export interface Lane extends LaneEnd {
  readonly node: string;
}

/** Opens lanes to shards, here or at a holder, and serves the lanes of other nodes. */
export class ShardLanes {
  readonly calls: ShardProxy;
  #carried = 0;

  constructor(calls: ShardProxy) {
    this.calls = calls;
    calls.placement.sending.serve(KIND, (held, channel, first) => {
      const asked = parseBody(askedSchema, first.head);
      return serveLane(channel, (socket) => this.#serve(held, asked, socket));
    });
  }

  /** Rejects with Unavailable if no holder takes the lane. */
  async open(shard: Shard, asked: LaneAsked, client: LaneClient): Promise<Lane> {
    const reached = await this.calls.placement.sending.ask(shard, { kind: KIND, head: asked, mayRepeat: true });
    const { here } = reached;
    if (here) {
      const end = laneHere(client, (socket) => this.#serve(here, asked, socket));
      return Object.assign(end, { node: here.replica.node });
    }
    const { channel, node } = reached;
    if (this.#carried >= LANES_MAX) {
      channel.close("the asking node has too many lanes");
      throw new Unavailable("overloaded", `this node carries at most ${LANES_MAX} lanes of editors: ask another node`);
    }
    if (!channel.isEnded) this.#carried += 1;
    channel.onEnd = () => {
      this.#carried -= 1;
    };
    return Object.assign(laneOn(channel, client), { node });
  }

  #serve(held: HeldShard, asked: LaneAsked, lane: MessageSocket): void {
    const api = this.calls.apiOf(held);
    const { bucket } = asked;
    const { hub, config } = api;
    const gone = (): void => lane.close(CLOSE.tryAgainLater, "the document's holder has left: connect again");
    const socket = whileOpen(untilMoved(api, bucket, held.shard, lane), () => held.onEnd(gone));
    if (asked.protocol === "y-websocket") serveYWebsocket(hub, { bucket, key: asked.key }, asked.caller, socket);
    else if (asked.protocol === "hocuspocus") serveHocuspocusLane(hub, hocuspocusKeyOf(config, bucket), socket);
    else {
      const { names, caller, writes } = asked;
      serveAutomergeRepo(hub, { ...names, keyOf: automergeKeyOf(config, bucket), caller, writes }, socket);
    }
  }
}
