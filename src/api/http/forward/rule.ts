import type { ControlState } from "../../../core/metadata/state.ts";
import type { Api } from "../handler/api.ts";
import type { Addressed, Answer } from "./tunnel.ts";
import type { Handler, ShardCalls } from "./shard-proxy.ts";

/** How a call finds its data in a cluster with homes. Returns null, having done nothing, if the call is only about the data that every
 *  node holds: the route's own handler answers then.
 *  @param state the state by which to choose shards */
export type Way = (calls: ShardCalls, asked: Addressed, state: ControlState) => Promise<Answer> | null;

/** The part of one subject in homes. */
export interface Subject {
  /** By route, as `get /v1/kv/{bucket}`. Made once for each node. */
  readonly ways: (calls: ShardCalls) => Readonly<Record<string, Way>>;
  /** Calls that only nodes make of a replica, by a name without a slash. Made once for each replica. */
  readonly handlers?: (api: Api) => Readonly<Record<string, Handler>>;
}
