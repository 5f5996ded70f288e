import { EVERYWHERE, shardAt } from "../../cluster/placement/shard-map.ts";
import { homeOf } from "../../core/metadata/homes.ts";
import type { Hub } from "../../replica/documents/hub.ts";
import type { MessageSocket } from "../../runtime/env/env.ts";
import type { RowKey } from "../../storage/store.ts";
import type { Context } from "../context.ts";
import type { Ack } from "../records/ack.ts";
import { onLeaving } from "../router/bucket-home.ts";
import { atKey } from "../router/one-shard.ts";
import type { Router } from "../router/router.ts";
import { untilEnd } from "../router/wire.ts";
import type { View } from "../values/json.ts";
import { ClientLanes } from "./client-lanes.ts";
import { eventsOf } from "./events.ts";
import { type EditsQuery, listEdits, type Undo, undoEdits } from "./history.ts";
import { untilMoved, whileOpen } from "./message-socket.ts";
import { type Absent, readDocument } from "./read.ts";
import { type LaneRequest, type ServeLane, ShardLanes } from "./shard-lanes.ts";
import {
  type Content,
  type ContentQuery,
  EVENTS,
  HISTORY,
  READ,
  REPLACE_TEXT,
  type TextReplacement,
  UNDO,
  type Undone,
  UPDATE,
  type Update,
} from "./shard-ops.ts";
import { applyUpdate, type EditOptions, type Merged, replaceText } from "./write.ts";

export type { EngineName } from "../../replica/documents/engine.ts";
export type { Caller, Hub, HubSession, Relay } from "../../replica/documents/hub.ts";
export type { Room, Viewer } from "../../replica/documents/room.ts";

/** An editor's socket, which is closed when its bucket gets another home. Its documents are in this node's hub if every node holds the
 *  bucket and this node is no follower, and else at the ends of lanes. */
export type EditorConnection =
  | { readonly socket: MessageSocket; readonly hub: Hub }
  | { readonly socket: MessageSocket; readonly hub: null; readonly lanesFor: (asked: LaneRequest) => ClientLanes };

/** Calls about the documents of Yjs and Automerge. Each finds its shard and runs there; an edit rejects with `level-not-met` if it was made,
 *  and is not as durable as it should be. Those that end in `At` run at a replica to which the protocol has brought its request, as HTTP
 *  does with whole requests. */
export class Documents {
  readonly #router: Router;
  readonly #lanes: ShardLanes;

  constructor(router: Router) {
    this.#router = router;
    this.#lanes = new ShardLanes(router);
    router.serve(READ);
    router.serve(UPDATE);
    router.serve(REPLACE_TEXT);
    router.serve(HISTORY);
    router.serve(UNDO);
    router.serve(EVENTS);
  }

  read(context: Context, query: ContentQuery): Promise<Content | Absent> {
    return atKey(this.#router, READ, context, query);
  }

  update(context: Context, update: Update): Promise<Ack | Absent> {
    return atKey(this.#router, UPDATE, context, update);
  }

  replaceText(context: Context, replacement: TextReplacement): Promise<Ack & Merged> {
    return atKey(this.#router, REPLACE_TEXT, context, replacement);
  }

  history(context: Context, query: RowKey & EditsQuery): Promise<View> {
    return atKey(this.#router, HISTORY, context, query);
  }

  undo(context: Context, undo: EditOptions & Undo): Promise<Undone> {
    return atKey(this.#router, UNDO, context, undo);
  }

  /** Server-sent events. They break off if the holder is lost, or the home no longer lets them pass through this node. */
  async events(context: Context, key: RowKey): Promise<ReadableStream<Uint8Array>> {
    const router = this.#router;
    const events = await atKey(router, EVENTS, context, key);
    const shard = router.shardOf(key);
    if (shard === EVERYWHERE) return events;
    return untilEnd(events, (listener) => onLeaving(router.everywhere, key.bucket, shard, listener));
  }

  readonly readAt: typeof readDocument = readDocument;
  readonly updateAt: typeof applyUpdate = applyUpdate;
  readonly replaceTextAt: typeof replaceText = replaceText;
  readonly historyAt: typeof listEdits = listEdits;
  readonly undoAt: typeof undoEdits = undoEdits;
  readonly eventsAt: typeof eventsOf = eventsOf;

  /** Names the function that speaks the editors' protocols at this node's shards. */
  serveLanes(serve: ServeLane): void {
    this.#lanes.serveLane = serve;
  }

  /** Finds the documents of a bucket for an editor, before its socket is accepted. Throws 421 `lives-elsewhere`. An editor may show a token
   *  for each document, so its rights come with each `Caller`. */
  connect(context: Pick<Context, "isSecure">, bucket: string): (socket: MessageSocket) => EditorConnection {
    const { everywhere } = this.#router;
    const home = everywhere.placement && everywhere.plane.state && homeOf(everywhere.plane.state, bucket);
    if (!home && !everywhere.upstream)
      return (socket) => ({ socket: untilMoved(everywhere, bucket, EVERYWHERE, socket), hub: everywhere.hub });
    if (home) this.#router.mustBeAllowed(home, context);
    const shard = home ? shardAt(home, 0) : EVERYWHERE;
    return (socket) => {
      let lanes: ClientLanes | null = null;
      return {
        socket: whileOpen(untilMoved(everywhere, bucket, shard, socket), () => () => lanes?.end()),
        hub: null,
        lanesFor: (asked) => {
          lanes = new ClientLanes(this.#lanes, asked, socket);
          return lanes;
        },
      };
    };
  }
}
