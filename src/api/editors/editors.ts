import { type Caller, type Context, checkKey, type Database, type ShardSockets } from "../../db/api.ts";
import type { Config } from "../../runtime/config/types.ts";
import type { MessageSocket } from "../../runtime/env/env.ts";
import type { RowKey } from "../../storage/store.ts";
import { type AutomergeRepoOptions, serveAutomergeRepo, splitAutomergeRepo } from "./automerge-repo.ts";
import { type HocuspocusOptions, serveHocuspocus, serveHocuspocusLane, splitHocuspocus } from "./hocuspocus.ts";
import { serveYWebsocket } from "./y-websocket.ts";

// The adapter between the editors' protocols and `db.documents`. The node that accepts a socket checks the client's rights. It then serves
// the protocol itself, or distributes the socket's messages over "lanes": sockets to the holders of the documents' shards.

/** Serves the sockets of one bucket's editors, once they are admitted. */
export interface Editors {
  yWebsocket(key: RowKey, caller: Caller, socket: MessageSocket): void;
  hocuspocus(options: HocuspocusOptions, socket: MessageSocket): void;
  automergeRepo(options: AutomergeRepoOptions, socket: MessageSocket): void;
}

/** Finds the editors of a bucket. Throws 421 `lives-elsewhere`. */
export type EditorsOf = (context: Pick<Context, "isSecure">, bucket: string) => Editors;

/** Also serves the lanes that end at this node's shards. */
export function openEditors({ documents }: Database, config: Pick<Config, "limits">): EditorsOf {
  const memory = documents.sockets;
  documents.serveLanes((hub, request, socket) => {
    const { bucket } = request;
    if (request.protocol === "y-websocket")
      serveYWebsocket(hub, { bucket, key: request.key }, request.caller, socket, memory);
    else if (request.protocol === "hocuspocus")
      serveHocuspocusLane(hub, hocuspocusKeyOf(config, bucket), socket, memory);
    else {
      const { names, caller, writes } = request;
      serveAutomergeRepo(hub, { ...names, keyOf: automergeKeyOf(config, bucket), caller, writes }, socket, memory);
    }
  });
  return (context, bucket) => {
    const connect = documents.connect(context, bucket);
    return {
      yWebsocket(key, caller, socket) {
        const connection = connect(socket);
        if (connection.hub) return serveYWebsocket(connection.hub, key, caller, connection.socket, memory);
        const lanes = connection.lanesFor({ protocol: "y-websocket", ...key, caller });
        connection.socket.open({ onMessage: (message) => lanes.send(key, message), onClose: () => {} });
        lanes.open(key);
      },
      hocuspocus(options, socket) {
        const connection = connect(socket);
        if (connection.hub) return serveHocuspocus(connection.hub, options, connection.socket, memory);
        splitHocuspocus(connection.lanesFor({ protocol: "hocuspocus", bucket }), options, connection.socket);
      },
      automergeRepo(options, socket) {
        const connection = connect(socket);
        if (connection.hub) return serveAutomergeRepo(connection.hub, options, connection.socket, memory);
        const { lanesFor } = connection;
        const { peerId, storageId, caller, writes } = options;
        const lanesOf = (joinedBy: string): ShardSockets =>
          lanesFor({ protocol: "automerge-repo", bucket, caller, writes, names: { peerId, storageId, joinedBy } });
        splitAutomergeRepo(lanesOf, options, connection.socket);
      },
    };
  };
}

export function hocuspocusKeyOf({ limits }: Pick<Config, "limits">, bucket: string): (name: string) => RowKey {
  return (name) => ({ bucket, key: checkKey(name, limits.keyBytes) });
}

export function automergeKeyOf({ limits }: Pick<Config, "limits">, bucket: string): (id: string) => RowKey {
  return (id) => ({ bucket, key: checkKey(`automerge/${id}`, limits.keyBytes) });
}
