import { z } from "zod";
import { EVERYWHERE, type Shard } from "../../cluster/placement/shard-map.ts";
import type { HeldShard } from "../../cluster/placement/shards/held-shard.ts";
import { present } from "../../core/kernel/assert.ts";
import { Unavailable } from "../../replica/api.ts";
import type { Hub } from "../../replica/documents/hub.ts";
import type { MessageSocket } from "../../runtime/env/env.ts";
import { parseBody } from "../../runtime/transport/frames.ts";
import { rangesSchema } from "../../security/auth/covered-keys.ts";
import { serveFollowers } from "../router/followers.ts";
import type { Router } from "../router/router.ts";
import { type LaneClient, type LaneEnd, laneHere, laneOn, serveLane } from "./lane-sockets.ts";
import { CLOSE, untilMoved, whileOpen } from "./message-socket.ts";

// Multiplexing of editors' sockets. Rooms and presence are at the holders, so the node that takes a socket gives each message to the lane
// of its document's shard.

const KIND = "editor";
/** Lanes from this node to other nodes. Each takes a channel, and a link must have some left for other calls. */
const LANES_MAX = 8_000;

/** A Caller as it travels to a holder. */
export const callerSchema = z.object({
  editor: z.object({ author: z.string(), requestId: z.string().exactOptional() }),
  mayWrite: z.boolean(),
});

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
export type LaneRequest = z.infer<typeof askedSchema>;

/** Speaks an editor's protocol at the holder's end of a lane. It must open the socket at once. */
export type ServeLane = (hub: Hub, asked: LaneRequest, socket: MessageSocket) => void;

/** A lane, and the holder at which it ends. */
export interface Lane extends LaneEnd {
  readonly node: string;
}

/** Opens lanes to shards, here or at a holder, and serves the lanes of other nodes. */
export class ShardLanes {
  readonly router: Router;
  serveLane: ServeLane | undefined;
  #carried = 0;

  constructor(router: Router) {
    this.router = router;
    router.everywhere.placement?.shardRpc.serve(KIND, (held, channel, first) => {
      const asked = parseBody(askedSchema, first.head);
      return serveLane(channel, (socket) => this.#serve(held, asked, socket));
    });
    const { everywhere } = router;
    serveFollowers(everywhere, KIND, (channel, first) => {
      const asked = parseBody(askedSchema, first.head);
      return serveLane(channel, (lane) =>
        this.#speak(everywhere.hub, asked, untilMoved(everywhere, asked.bucket, EVERYWHERE, lane)),
      );
    });
  }

  /** Rejects with Unavailable if no holder takes the lane. */
  async open(shard: Shard, asked: LaneRequest, client: LaneClient): Promise<Lane> {
    const { upstream } = this.router.everywhere;
    const reached =
      upstream && shard === EVERYWHERE
        ? { here: null, ...(await upstream.ask(KIND, { head: asked })) }
        : await this.router.placement.shardRpc.ask(shard, { kind: KIND, head: asked, mayRepeat: true });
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

  #serve(held: HeldShard, asked: LaneRequest, lane: MessageSocket): void {
    const local = this.router.localShard(held);
    const gone = (): void => lane.close(CLOSE.tryAgainLater, "the document's holder has left: connect again");
    const socket = whileOpen(untilMoved(local, asked.bucket, held.shard, lane), () => held.onEnd(gone));
    this.#speak(local.hub, asked, socket);
  }

  #speak(hub: Hub, asked: LaneRequest, socket: MessageSocket): void {
    present(this.serveLane, "editors are served before a node takes lanes")(hub, asked, socket);
  }
}
