import { checkParameters, flagOf, type HttpRequest, parseQuery } from "../../listener/request.ts";
import { type Api, jsonResponse, noteAct } from "../handler/api.ts";
import type { Route } from "../handler/route.ts";

// The route that gives the lost shares of bounded counters to live nodes.

export function stockRoutes(api: Api): Route[] {
  return [
    {
      method: "post",
      path: "/cluster/stock/reclaim",
      id: "reclaimStock",
      // It can make a counter oversell, and names keys of any bucket.
      right: "admin",
      response: "cluster.reclaimedStock",
      summary:
        "Gives the shares of bounded counters that were lost with a disk or a node to live nodes, and lists them",
      query: ["dryRun"],
      answers: {
        200: "The reclaimed shares. `counters` has at most 1,000 of the `count` entries.",
        503: "`catching-up`: a member is away, joining, leaving or not in sync",
      },
      handle: (call) => reclaimStock(api, call),
    },
  ];
}

function amountOf(digits: string): number | string {
  return Number.isSafeInteger(Number(digits)) ? Number(digits) : digits;
}

async function reclaimStock(api: Api, call: HttpRequest): Promise<Response> {
  const query = parseQuery(call.search);
  checkParameters(query, ["dryRun"]);
  const dryRun = flagOf(query, "dryRun");
  const { count, counters } = await api.replica.stock.reclaim(dryRun).catch((error: unknown) => {
    // Some members may have reclaimed their shares before another one failed.
    if (!dryRun) noteAct(api, call, "stock.reclaim-failed", {});
    throw error;
  });
  const buckets = [...new Set(counters.map(({ bucket }) => bucket))].sort();
  if (!dryRun && count > 0) noteAct(api, call, "stock.reclaimed", { counters: count, buckets });
  const listed = counters.map(({ down, up, ...counter }) => ({ ...counter, down: amountOf(down), up: amountOf(up) }));
  return jsonResponse(api, call, { dryRun, count, counters: listed });
}
