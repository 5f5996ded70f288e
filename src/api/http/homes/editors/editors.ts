import { shardAt } from "../../../../cluster/placement/shard-map.ts";
import type { Home } from "../../../../core/metadata/homes.ts";
import type { MessageSocket } from "../../../../runtime/env/env.ts";
import { splitAutomergeRepo } from "../../../editors/automerge-repo.ts";
import { splitHocuspocus } from "../../../editors/hocuspocus.ts";
import { type Editors, untilMoved, whileOpen } from "../../documents/editors.ts";
import type { ShardProxy } from "../../forward/shard-proxy.ts";
import type { HttpRequest } from "../../request/request.ts";
import { ClientLanes } from "./client-lanes.ts";
import { type LaneAsked, ShardLanes } from "./shard-lanes.ts";

/** Finds the editors of buckets in homes. The node that takes a socket checks the client's rights, and gives each message to the lane of its
 *  document's shard. Rooms and presence are at the holders. The function that is returned throws 421 `lives-elsewhere`. */
export function makeHomeEditors(
  calls: ShardProxy,
): (home: Readonly<Home>, bucket: string, call: HttpRequest) => Editors {
  const shardLanes = new ShardLanes(calls);
  return (home, bucket, call) => {
    calls.router.mustBeAllowed(home, call);
    /** The client's socket, and a way to make lanes that end with it. */
    const taken = (given: MessageSocket): { socket: MessageSocket; lanesFor(asked: LaneAsked): ClientLanes } => {
      let lanes: ClientLanes | null = null;
      return {
        socket: whileOpen(untilMoved(calls.api, bucket, shardAt(home, 0), given), () => () => lanes?.end()),
        lanesFor: (asked) => {
          lanes = new ClientLanes(shardLanes, asked, given);
          return lanes;
        },
      };
    };
    return {
      yWebsocket(key, caller, given) {
        const { socket, lanesFor } = taken(given);
        const lanes = lanesFor({ protocol: "y-websocket", ...key, caller });
        socket.open({ onMessage: (message) => lanes.send(key, message), onClose: () => {} });
        lanes.open(key);
      },
      hocuspocus(options, given) {
        const { socket, lanesFor } = taken(given);
        splitHocuspocus(lanesFor({ protocol: "hocuspocus", bucket }), options, socket);
      },
      automergeRepo(options, given) {
        const { socket, lanesFor } = taken(given);
        const { peerId, storageId, caller, writes } = options;
        const lanesOf = (joinedBy: string): ClientLanes =>
          lanesFor({ protocol: "automerge-repo", bucket, caller, writes, names: { peerId, storageId, joinedBy } });
        splitAutomergeRepo(lanesOf, options, socket);
      },
    };
  };
}
