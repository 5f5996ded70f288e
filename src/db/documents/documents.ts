import { EVERYWHERE, shardAt } from "../../cluster/placement/shard-map.ts";
import { homeOf } from "../../core/metadata/homes.ts";
import { documentMemoryOf } from "../../replica/documents/document-memory.ts";
import type { Hub } from "../../replica/documents/hub.ts";
import type { MessageSocket } from "../../runtime/env/env.ts";
import type { Context } from "../context.ts";
import type { Router } from "../router/router.ts";
import { ClientLanes } from "./client-lanes.ts";
import { eventsOf } from "./events.ts";
import { listEdits, undoEdits } from "./history.ts";
import { untilMoved, whileOpen } from "./message-socket.ts";
import { readDocument } from "./read.ts";
import { type LaneRequest, type ServeLane, ShardLanes } from "./shard-lanes.ts";
import { SocketMemory } from "./socket-memory.ts";
import { applyUpdate, replaceText } from "./write.ts";

export type { EngineName } from "../../replica/documents/engine.ts";
export type { Caller, Hub, HubSession, Relay } from "../../replica/documents/hub.ts";
export type { Room, Viewer } from "../../replica/documents/room.ts";

/** An editor's socket, which is closed when its bucket moves to another home. If every node holds the bucket and this node is not a
 *  follower, the documents are in this node's hub. Otherwise they are reached through lanes (see client-lanes.ts). */
export type EditorConnection =
  | { readonly socket: MessageSocket; readonly hub: Hub }
  | { readonly socket: MessageSocket; readonly hub: null; readonly lanesFor: (request: LaneRequest) => ClientLanes };

/** Operations on Yjs and Automerge documents. The methods that end in `At` run on a local shard, so the protocol must first bring its
 *  request to a holder, as src/api/http/forward does. */
export class Documents {
  readonly sockets: SocketMemory;
  readonly #router: Router;
  readonly #lanes: ShardLanes;

  constructor(router: Router) {
    this.#router = router;
    const { account, timers } = router.everywhere.env;
    this.sockets = new SocketMemory(documentMemoryOf(account), timers);
    this.#lanes = new ShardLanes(router, this.sockets);
  }

  readonly readAt: typeof readDocument = readDocument;
  readonly updateAt: typeof applyUpdate = applyUpdate;
  readonly replaceTextAt: typeof replaceText = replaceText;
  readonly historyAt: typeof listEdits = listEdits;
  readonly undoAt: typeof undoEdits = undoEdits;
  readonly eventsAt: typeof eventsOf = eventsOf;

  /** Sets the function that serves the editors' protocols at this node's shards. */
  serveLanes(serve: ServeLane): void {
    this.#lanes.serveLane = serve;
  }

  /** Locates the documents of a bucket for an editor, before its socket is accepted. Throws 421 `lives-elsewhere`. An editor may present a
   *  token for each document, so its rights come with each `Caller`. */
  connect(context: Pick<Context, "isSecure">, bucket: string): (socket: MessageSocket) => EditorConnection {
    const { everywhere } = this.#router;
    const home = everywhere.placement && everywhere.plane.state && homeOf(everywhere.plane.state, bucket);
    if (!home && !everywhere.upstream)
      return (socket) => ({
        socket: untilMoved(everywhere, bucket, EVERYWHERE, this.sockets.counting(socket)),
        hub: everywhere.hub,
      });
    if (home) this.#router.mustBeAllowed(home, context);
    const shard = home ? shardAt(home, 0) : EVERYWHERE;
    return (accepted) => {
      const socket = this.sockets.counting(accepted);
      let lanes: ClientLanes | null = null;
      return {
        socket: whileOpen(untilMoved(everywhere, bucket, shard, socket), () => () => lanes?.end()),
        hub: null,
        lanesFor: (request) => {
          lanes = new ClientLanes(this.#lanes, request, socket);
          return lanes;
        },
      };
    };
  }
}
