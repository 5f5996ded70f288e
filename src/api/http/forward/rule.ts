import type { ControlState } from "../../../core/metadata/state.ts";
import type { ShardProxy } from "./shard-proxy.ts";
import type { AnyResponse, RoutedRequest } from "./tunnel.ts";

// A route that may need a holder has a forwarding rule. All other routes run at the node that was asked, and the database finds their shards.

/** Brings a request to its replica. Returns null, having done nothing, if the route's own handler is to answer.
 *  @param state the state by which to choose shards */
export type Rule = (proxy: ShardProxy, asked: RoutedRequest, state: ControlState) => Promise<AnyResponse> | null;

/** By route, as `get /v1/history/{bucket}/{key}`. */
export type Rules = Readonly<Record<string, Rule>>;
