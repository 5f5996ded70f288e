import { makeAllMetrics, nodeMetrics } from "./cluster/all-metrics.ts";
import { debugPage, debugPageOf } from "./cluster/debug.ts";
import { lastHour } from "./cluster/load-history.ts";
import { load, performance } from "./cluster/performance.ts";
import type { Api } from "./handler/api.ts";
import type { Route } from "./handler/route.ts";

/** Figures of all members, at any node. */
export function figureRoutes(api: Api): Route[] {
  const get = (path: string, summary: string, handle: Route["handle"]): Route => ({
    ...{ method: "get", path, summary, handle },
    answers: { 200: summary, ...(path.endsWith("{id}") && { 503: "`node-silent`: this node can't ask it" }) },
  });
  const metrics = makeAllMetrics(api);
  const texts = [
    get("/cluster/metrics", "Returns the metrics of all members, each with a label `node`", (call) => metrics(call)),
    get("/cluster/metrics/nodes/{id}", "Returns the metrics of one member", (call, id) => nodeMetrics(api, call, id)),
    get(
      "/cluster/metrics/replication",
      "Returns those of all members' metrics that are about links and copies",
      (call) => metrics(call, "replication"),
    ),
    get("/cluster/metrics/storage", "Returns those of all members' metrics that are about disks and records", (call) =>
      metrics(call, "storage"),
    ),
  ];
  return [
    ...texts.map((route) => ({ ...route, types: ["text/plain"] })),
    get("/cluster/performance", "Returns how much each member does, and how fast it answers", (call) =>
      performance(api, call),
    ),
    get("/cluster/load", "Returns how the requests are spread over the members, and how much room each has", (call) =>
      load(api, call),
    ),
    get("/cluster/last-hour", "Returns the load of each node over the last hour, as the nodes reported it", (call) =>
      lastHour(api, call),
    ),
    get("/cluster/debug", "Returns what helps to find a fault of this node, without secrets", (call) =>
      debugPage(api, call),
    ),
    get("/cluster/debug/{id}", "Returns the same about another member", (call, id) => debugPageOf(api, call, id)),
  ];
}
