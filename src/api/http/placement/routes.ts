import type { Api } from "../handler/api.ts";
import { change, get, REFUSED, type Route } from "../handler/route.ts";
import { declaredOnlyRequest, putDeclaredBucketsOnly } from "./declared-buckets.ts";
import { deleteHome, homeRequest, putHome } from "./home-changes.ts";
import { getHome, listHomes } from "./homes.ts";
import { getRouting, putRouting, routingRequest } from "./routing.ts";
import { getShardMap } from "./shard-map.ts";

/** The routes by which operators choose where buckets live, and by which operators and clients see which nodes hold them. */
export function placementRoutes(api: Api): Route[] {
  return [...homeRoutes(api), declaredOnlyRoute(api)];
}

function declaredOnlyRoute(api: Api): Route {
  return {
    ...change(
      "put",
      "/cluster/declared-buckets-only",
      "Sets whether writes to buckets that nobody has declared or created are refused",
      (call) => putDeclaredBucketsOnly(api, call),
    ),
    id: "setDeclaredBucketsOnly",
    right: "admin",
    response: "placement.declaredBucketsOnly",
    query: ["timeoutMs", "dryRun"],
    body: { "application/json": declaredOnlyRequest },
    answers: { 200: "set", 409: "`undeclared-buckets`", ...REFUSED },
  };
}

function homeRoutes(api: Api): Route[] {
  return [
    {
      ...get("/cluster/homes", "Lists the homes, and the holders of their shards", (call) => listHomes(api, call)),
      id: "listHomes",
      right: "known",
      response: "placement.homes",
    },
    {
      ...change("put", "/cluster/homes/{id}", "Creates or changes a home", (call, id) => putHome(api, call, id)),
      id: "setHome",
      // A home decides on which nodes' disks data is stored.
      right: "admin",
      response: "placement.homeSetOrTrial",
      responseHeaders: ["ETag"],
      query: ["timeoutMs", "dryRun"],
      body: { "application/json": homeRequest },
    },
    {
      ...get("/cluster/homes/{id}", "Returns one home, with the holders of its shards", (call, id) =>
        getHome(api, call, id),
      ),
      id: "getHome",
      right: "known",
      response: "placement.home",
      responseHeaders: ["ETag"],
    },
    {
      ...change("delete", "/cluster/homes/{id}", "Removes a home that has no records", (call, id) =>
        deleteHome(api, call, id),
      ),
      id: "removeHome",
      right: "admin",
      response: "placement.homeTrial",
      responseHeaders: ["ETag"],
      query: ["timeoutMs", "dryRun"],
      answers: {
        200: "?dryRun: where later writes to its buckets would go",
        204: "removed",
        409: "`bucket-has-records`, `home-in-use`",
        ...REFUSED,
      },
    },
    {
      ...get("/cluster/routing", "Returns how a node chooses the holder for a read", (call) => getRouting(api, call)),
      id: "getRouting",
      right: "known",
      response: "placement.routing",
    },
    {
      ...change("put", "/cluster/routing", "Sets how a node chooses the holder for a read", (call) =>
        putRouting(api, call),
      ),
      id: "setRouting",
      right: "operate",
      response: "placement.routing",
      body: { "application/json": routingRequest },
    },
    {
      ...get("/v1/buckets/{bucket}/shards", "Returns which nodes hold which keys of a bucket", (call, bucket) =>
        getShardMap(api, call, bucket),
      ),
      id: "getShardMap",
      // The handler checks for the right to read or to write some key of the bucket.
      right: "caller",
      response: "placement.shardMap",
    },
  ];
}
