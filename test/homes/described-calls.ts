/** Calls whose answers need whole nodes with shards: route, path and body. `described.test.ts` compares the answers with their types. */
export const CALLS_ABOUT_HOMES: readonly (readonly [route: string, path: string, body?: object])[] = [
  ["put /cluster/homes/{id}", "/cluster/homes/eu", { buckets: ["b", "c"], together: null }],
  ["get /cluster/homes", "/cluster/homes"],
  ["get /cluster/homes/{id}", "/cluster/homes/eu"],
  ["put /cluster/routing", "/cluster/routing", { reads: "by-load" }],
  ["get /cluster/routing", "/cluster/routing"],
  ["post /cluster/rebalance", "/cluster/rebalance", {}],
  ["get /cluster/rebalance/status", "/cluster/rebalance/status"],
  ...["pause", "resume", "cancel"].map(
    (step) => [`post /cluster/rebalance/${step}`, `/cluster/rebalance/${step}`] as const,
  ),
  ["get /cluster/status", "/cluster/status"],
  ["get /cluster/sync/status", "/cluster/sync/status"],
  ["get /cluster/load", "/cluster/load"],
  ["get /cluster/nodes", "/cluster/nodes"],
  ["get /v1/conflicts", "/v1/conflicts"],
  ["get /v1/kv", "/v1/kv"],
];
