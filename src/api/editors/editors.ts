import { EVERYWHERE, type Shard } from "../../../cluster/placement/shard-map.ts";
import { checkKey } from "../../../db/keys.ts";
import { onLeaving } from "../../../db/router/bucket-home.ts";
import type { Caller } from "../../../replica/documents/hub.ts";
import type { Config } from "../../../runtime/config/types.ts";
import type { MessageSocket } from "../../../runtime/env/env.ts";
import type { RowKey } from "../../../storage/store.ts";
import { type AutomergeRepoOptions, serveAutomergeRepo } from "../../editors/automerge-repo.ts";
import { type HocuspocusOptions, serveHocuspocus } from "../../editors/hocuspocus.ts";
import { CLOSE } from "../../editors/queue.ts";
import { serveYWebsocket } from "../../editors/y-websocket.ts";
import type { Api } from "../handler/api.ts";

/** Serves the sockets of one bucket's editors, once they are admitted. */
export interface Editors {
  yWebsocket(key: RowKey, caller: Caller, socket: MessageSocket): void;
  hocuspocus(options: HocuspocusOptions, socket: MessageSocket): void;
  automergeRepo(options: AutomergeRepoOptions, socket: MessageSocket): void;
}

export const MOVED = "the bucket's home has changed: connect again";

/** The editors of a bucket that every node holds. */
export function editorsEverywhere(api: Api, bucket: string): Editors {
  const { hub } = api;
  const over = (socket: MessageSocket): MessageSocket => untilMoved(api, bucket, EVERYWHERE, socket);
  return {
    yWebsocket: (key, caller, socket) => serveYWebsocket(hub, key, caller, over(socket)),
    hocuspocus: (options, socket) => serveHocuspocus(hub, options, over(socket)),
    automergeRepo: (options, socket) => serveAutomergeRepo(hub, options, over(socket)),
  };
}

/** The same socket, which is closed when its bucket leaves the home of this shard. */
export function untilMoved(api: Api, bucket: string, shard: Shard, socket: MessageSocket): MessageSocket {
  return whileOpen(socket, () => onLeaving(api, bucket, shard, () => socket.close(CLOSE.tryAgainLater, MOVED)));
}

export function hocuspocusKeyOf({ limits }: Pick<Config, "limits">, bucket: string): (name: string) => RowKey {
  return (name) => ({ bucket, key: checkKey(name, limits.keyBytes) });
}

export function automergeKeyOf({ limits }: Pick<Config, "limits">, bucket: string): (id: string) => RowKey {
  return (id) => ({ bucket, key: checkKey(`automerge/${id}`, limits.keyBytes) });
}

/** The same socket, with a watch that lasts while the socket is open.
 *  @param watch returns the function that ends the watch. It may close the socket */
export function whileOpen(socket: MessageSocket, watch: () => () => void): MessageSocket {
  return {
    open: ({ onMessage, onClose }) => {
      const watching = { stop: (): void => {}, isClosed: false };
      socket.open({
        onMessage,
        onClose: () => {
          watching.isClosed = true;
          watching.stop();
          onClose();
        },
      });
      watching.stop = watch();
      if (watching.isClosed) watching.stop();
    },
    send: (message) => socket.send(message),
    get queuedBytes() {
      return socket.queuedBytes;
    },
    close: (code, reason) => socket.close(code, reason),
  };
}
