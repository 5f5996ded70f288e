import { z } from "zod";
import { EVERYWHERE, type Shard } from "../../cluster/placement/shard-map.ts";
import type { HeldShard } from "../../cluster/placement/shards/held-shard.ts";
import { present } from "../../kernel/assert.ts";
import { Unavailable } from "../../replica/api.ts";
import type { Hub } from "../../replica/documents/hub.ts";
import type { MessageSocket } from "../../runtime/env/env.ts";
import { parseBody } from "../../runtime/transport/frames.ts";
import { rangesSchema } from "../../security/auth/covered-keys.ts";
import { serveFollowers } from "../router/followers.ts";
import type { Router } from "../router/router.ts";
import { type LaneClient, type LaneEnd, laneHere, laneOn, serveLane } from "./lane-sockets.ts";
import { CLOSE, untilMoved, whileOpen } from "./message-socket.ts";
import type { SocketMemory } from "./socket-memory.ts";

// Multiplexes editors' sockets. Rooms and presence are at the holders, so the node that accepts a socket forwards each message over a
// lane: a virtual socket to a holder of the document's shard.

const KIND = "editor";
/** Limit for the lanes from this node to other nodes. Each uses a channel, and a link must have channels left for other calls. */
const LANES_MAX = 8_000;

/** A Caller as it travels to a holder. */
export const callerSchema = z.object({
  editor: z.object({ author: z.string(), requestId: z.string().exactOptional() }),
  mayWrite: z.boolean(),
});

/** What a holder must know to serve a lane. The requesting node has authenticated the client, so no token is sent. */
const requestSchema = z.discriminatedUnion("protocol", [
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
export type LaneRequest = z.infer<typeof requestSchema>;

/** Speaks an editor's protocol at the holder's end of a lane. It must open the socket at once. */
export type ServeLane = (hub: Hub, request: LaneRequest, socket: MessageSocket) => void;

/** A lane, and the holder at which it ends. */
export interface Lane extends LaneEnd {
  readonly node: string;
}

/** Opens lanes to shards, here or at a holder, and serves the lanes of other nodes. */
export class ShardLanes {
  readonly router: Router;
  readonly memory: SocketMemory;
  serveLane: ServeLane | undefined;
  #remoteLanes = 0;

  constructor(router: Router, memory: SocketMemory) {
    this.router = router;
    this.memory = memory;
    router.everywhere.placement?.shardRpc.serve(KIND, (held, channel, first) => {
      const request = parseBody(requestSchema, first.head);
      return serveLane(channel, (socket) => this.#serve(held, request, memory.counting(socket)));
    });
    const { everywhere } = router;
    serveFollowers(everywhere, KIND, (channel, first) => {
      const request = parseBody(requestSchema, first.head);
      return serveLane(channel, (lane) =>
        this.#serveProtocol(
          everywhere.hub,
          request,
          untilMoved(everywhere, request.bucket, EVERYWHERE, memory.counting(lane)),
        ),
      );
    });
  }

  /** Rejects with Unavailable if no holder accepts the lane. */
  async open(shard: Shard, request: LaneRequest, client: LaneClient): Promise<Lane> {
    const { upstream } = this.router.everywhere;
    const reached =
      upstream && shard === EVERYWHERE
        ? { here: null, ...(await upstream.ask(KIND, { head: request })) }
        : await this.router.placement.shardRpc.call(shard, { kind: KIND, head: request, mayRepeat: true });
    const { here } = reached;
    if (here) {
      const end = laneHere(client, (socket) => this.#serve(here, request, socket));
      return Object.assign(end, { node: here.replica.node });
    }
    const { channel, node } = reached;
    if (this.#remoteLanes >= LANES_MAX) {
      channel.close("the asking node has too many lanes");
      throw new Unavailable("overloaded", `this node carries at most ${LANES_MAX} lanes of editors: ask another node`);
    }
    if (!channel.isEnded) this.#remoteLanes += 1;
    channel.onEnd = () => {
      this.#remoteLanes -= 1;
    };
    return Object.assign(laneOn(channel, client, this.memory), { node });
  }

  #serve(held: HeldShard, request: LaneRequest, lane: MessageSocket): void {
    const local = this.router.localShard(held);
    const gone = (): void => lane.close(CLOSE.tryAgainLater, "the document's holder has left: connect again");
    const socket = whileOpen(untilMoved(local, request.bucket, held.shard, lane), () => held.onEnd(gone));
    this.#serveProtocol(local.hub, request, socket);
  }

  #serveProtocol(hub: Hub, request: LaneRequest, socket: MessageSocket): void {
    present(this.serveLane, "editors are served before a node takes lanes")(hub, request, socket);
  }
}
