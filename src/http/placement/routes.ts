import type { Api } from "../api/api.ts";
import { change, get, type Route } from "../api/route.ts";
import { homeRequest, listHomes, putHome } from "./homes.ts";

/** The routes by which operators say where buckets live, and see who holds them. */
export function placementRoutes(api: Api): Route[] {
  return [
    get("/cluster/homes", "Lists the homes, and the holders of their shards", (call) => listHomes(api, call)),
    {
      ...change("put", "/cluster/homes/{id}", "Makes a home, or changes it", (call, id) => putHome(api, call, id)),
      body: { "application/json": homeRequest },
    },
  ];
}
