import { CALLS } from "../../../runtime/config/aliases.ts";
import type { Verb } from "../../../security/auth/principal.ts";
import type { Route } from "../handler/route.ts";
import { type HttpRequest, parseQuery, percentDecode } from "../request/request.ts";
import { cutDocumentPath, DOCUMENTS, targetOf } from "../request/target.ts";

/** The right that a call needs.
 *  - `open`: none, not even a token. `caller`: any valid token. `known`: a token whose holder is told of the cluster (`knowsCluster`).
 *  - A verb: that right on the whole bucket that the path or `?bucket` names, or on all buckets if none is named.
 *  - `verb some`: that right on at least one whole bucket. The handler keeps to what the caller may do.
 *  - `verb key`: that right on the key that the path names.
 *  - `verb keys`: that right on at least one key, of the bucket if one is named. The handler keeps to the caller's keys. */
export type Right = "open" | "caller" | "known" | Verb | `${Verb} ${"some" | "key" | "keys"}`;

function conflictsAt(path: string): Record<string, Right> {
  return {
    [`get ${path}`]: "read keys",
    [`get ${path}/summary`]: "read keys",
    [`get ${path}/events`]: "read keys",
    [`get ${path}/{id}`]: "read keys",
    [`get ${path}/{id}/settled`]: "read keys",
    [`post ${path}/resolve`]: "resolve keys",
    [`post ${path}/{id}/resolve`]: "resolve keys",
    [`post ${path}/{id}/undo`]: "resolve keys",
  };
}

/** The right for every route of ours, by method and path. A route that is missing here is served to nobody. */
const OWN_RIGHTS: Readonly<Record<string, Right>> = {
  "get /health/live": "open",
  "get /livez": "open",
  "get /health/ready": "open",
  "get /readyz": "open",
  "get /metrics": "known",
  "get /openapi.json": "caller",
  // Before a login there is no cookie yet, and at a logout the cookie may be invalid.
  "get /v1/login": "caller",
  "post /v1/login": "open",
  "delete /v1/login": "open",

  "get /v1/kv": "read keys",
  "get /v1/kv/{bucket}": "read keys",
  "delete /v1/kv/{bucket}": "write keys",
  "get /v1/kv/{bucket}/{key}": "read key",
  "put /v1/kv/{bucket}/{key}": "write key",
  "delete /v1/kv/{bucket}/{key}": "write key",
  "patch /v1/kv/{bucket}/{key}": "write key",
  "post /v1/ops/{bucket}/{key}": "write key",
  // To take from a counter, the caller also needs this right on the counter.
  "post /v1/holds/{bucket}/{key}": "write key",
  "post /v1/batch": "caller",
  "get /v1/receipts/{id}": "caller",
  "post /v1/import": "write keys",
  "get /v1/export": "read keys",
  "get /v1/explain/{bucket}/{key}": "read key",
  "get /v1/history/{bucket}/{key}": "read key",
  "get /v1/changes": "read keys",
  "get /v1/documents/{bucket}/{key}": "read key",
  "post /v1/documents/{bucket}/{key}": "write key",
  "put /v1/documents/{bucket}/{key}": "write key",
  "delete /v1/documents/{bucket}/{key}": "write key",
  "get /v1/documents/{bucket}/{key}/history": "read key",
  "post /v1/documents/{bucket}/{key}/undo": "write key",
  "get /v1/documents/{bucket}/{key}/events": "read key",

  // The handlers ask for these rights on the buckets `services` and `locks`.
  "get /v1/services": "read some",
  "get /v1/locks/{id}": "read some",
  "post /v1/locks/{id}": "write some",
  "put /v1/locks/{id}": "write some",
  "delete /v1/locks/{id}": "write some",

  ...conflictsAt("/v1/conflicts"),
  ...conflictsAt("/cluster/conflicts"),

  "get /cluster/status": "known",
  "get /cluster/nodes": "known",
  "get /cluster/peers": "known",
  "get /cluster/nodes/{id}": "known",
  "get /cluster/health": "known",
  "get /cluster/sync/status": "known",
  "get /cluster/metrics": "known",
  "get /cluster/metrics/nodes/{id}": "known",
  "get /cluster/metrics/replication": "known",
  "get /cluster/metrics/storage": "known",
  "get /cluster/last-hour": "known",
  "get /cluster/performance": "known",
  "get /cluster/load": "known",
  "get /cluster/reach": "known",
  "get /cluster/rtt": "known",
  "get /cluster/events": "known",
  "get /cluster/leader": "known",
  "get /cluster/consensus": "known",
  "get /cluster/upgrade": "known",
  "get /cluster/repair": "known",
  "get /cluster/gossip/seeds": "known",
  "get /v1/operations/{id}": "caller",
  "get /v1/partitions": "known",
  "get /v1/partitions/{id}": "known",

  "get /cluster/homes": "known",
  "get /cluster/homes/{id}": "known",
  "get /cluster/routing": "known",
  "put /cluster/routing": "operate",
  // A home decides on whose disks data lies.
  "put /cluster/homes/{id}": "admin",
  "delete /cluster/homes/{id}": "admin",

  "get /cluster/rebalance/status": "known",
  "post /cluster/rebalance": "operate",
  "post /cluster/rebalance/pause": "operate",
  "post /cluster/rebalance/resume": "operate",
  "post /cluster/rebalance/cancel": "operate",

  "get /cluster/debug": "operate",
  "get /cluster/debug/{id}": "operate",
  "post /cluster/sync": "operate",
  "post /cluster/repair": "operate",
  // It gives up data, and names keys of any bucket.
  "post /cluster/repair/accept": "admin",
  "post /cluster/snapshot": "operate",
  "put /cluster/nodes/{id}/maintenance": "operate",
  "delete /cluster/nodes/{id}/maintenance": "operate",
  "post /cluster/leave": "operate",
  "delete /cluster/leave/{id}": "operate",
  "post /cluster/nodes/{id}/drain": "operate",
  "delete /cluster/nodes/{id}/drain": "operate",
  "post /cluster/nodes/{id}/decommission": "operate",
  "post /cluster/nodes/{id}/remove": "operate",
  "post /cluster/upgrade/finalize": "operate",
  "put /v1/config/autopilot": "operate",
  "post /v1/reload": "operate",
  // A text belongs to no bucket, so these rights must be for all buckets.
  "get /v1/config/texts": "read",
  "get /v1/config/texts/{id}": "read",
  "get /v1/config/texts/{id}/history": "read",
  "put /v1/config/texts/{id}": "policy",
  "delete /v1/config/texts/{id}": "policy",
  "get /cluster/gossip/keys": "operate",
  "get /v1/dev/network": "operate",
  "put /v1/dev/network": "operate",
  // The operation may be a drain, or a deletion in a bucket.
  "delete /v1/operations/{id}": "caller",

  "get /v1/config": "read",
  "get /v1/policies": "read some",
  "get /cluster/conflicts/policies": "read some",
  "put /cluster/conflicts/policies": "policy some",
  "get /v1/policies/{bucket}": "read",
  "get /v1/policies/{bucket}/history": "read",
  "put /v1/policies/{bucket}": "policy",
  "delete /v1/policies/{bucket}": "policy",
  "post /v1/policies/{bucket}/simulate": "read",
  // A caller sees only the rows that it may read. To declare a table, it needs the right on the table's bucket.
  "post /v1/query": "read keys",
  "get /v1/tables": "read keys",
  "get /v1/tables/{id}": "read keys",
  "put /v1/tables/{id}": "policy some",
  "delete /v1/tables/{id}": "policy some",
  "get /v1/buckets": "read some",
  "get /v1/buckets/{bucket}/drop": "read",
  "post /v1/buckets/{bucket}/drop": "admin",
  "delete /v1/buckets/{bucket}/drop": "admin",
  "get /v1/buckets/{bucket}": "read",
  // A change of the quota or of the history also needs `admin`.
  "put /v1/buckets/{bucket}": "policy",
  "delete /v1/buckets/{bucket}": "policy",
  "get /cluster/moves": "read some",
  "get /v1/buckets/{bucket}/move": "read",
  "post /v1/buckets/{bucket}/move": "admin",
  "post /v1/buckets/{bucket}/move/pause": "admin",
  "post /v1/buckets/{bucket}/move/resume": "admin",
  "post /v1/buckets/{bucket}/move/cancel": "admin",
  "get /v1/buckets/{bucket}/key": "read",
  "put /v1/buckets/{bucket}/key": "admin",
  "delete /v1/buckets/{bucket}/key": "admin",

  // Whoever can admit a node, or knows the gossip keys, can get all data. A joining node shows its join token instead.
  "post /cluster/join": "open",
  // The node that asks proves that it has the secret of cluster.secret_file.
  "post /cluster/invite": "open",
  "get /cluster/authority": "open",
  "get /cluster/security": "known",
  "post /cluster/security": "admin",
  "post /cluster/security/rotate": "admin",
  "post /cluster/security/finalize": "admin",
  // Whoever may send log entries can write under any name.
  "post /cluster/offer": "admin",
  "post /cluster/gossip/keys": "admin",
  "get /cluster/tokens": "admin",
  "post /cluster/tokens": "admin",
  "delete /cluster/tokens/{id}": "admin",
  // A backup holds all data, the salt, and the hashes of tokens.
  "get /v1/backup": "admin",
  "post /v1/backup": "admin",
  "get /v1/audit": "admin",
  "get /v1/tokens": "admin",
  "post /v1/tokens": "admin",
  "post /v1/tokens/{id}/renew": "admin",
  "delete /v1/tokens/{id}": "admin",
  "get /v1/issuers": "admin",
  "get /v1/issuers/{id}": "admin",
  "put /v1/issuers/{id}": "admin",
  "delete /v1/issuers/{id}": "admin",
  "get /v1/limits": "admin",
  "put /v1/limits/{id}": "admin",
  "delete /v1/limits/{id}": "admin",
  "get /v1/roles": "admin",
  "put /v1/roles/{id}": "admin",
  "delete /v1/roles/{id}": "admin",
  "get /v1/roles/{id}/history": "admin",
  "post /v1/roles/{id}/try": "admin",
};

/** The right for every route, also for those that have a name of other systems. */
export const RIGHTS: Readonly<Record<string, Right>> = {
  ...OWN_RIGHTS,
  ...Object.fromEntries(
    Object.entries(CALLS).map(([name, it]) => [name, ("as" in it ? OWN_RIGHTS[it.as] : undefined) ?? "known"]),
  ),
};

/** Throws 403 if the caller lacks the right. */
export function demand(call: HttpRequest, route: Pick<Route, "path" | "query">, right: Exclude<Right, "open">): void {
  const { caller } = call;
  if (right === "caller" || caller.mayEverything) return;
  if (right === "known") {
    if (!caller.knowsCluster) throw caller.lacks("operate", "the cluster");
    return;
  }
  const [verb, reach] = right.split(" ") as [Verb, string?];
  const bucket = bucketOf(call, route);
  if (reach === "keys" || reach === "key") {
    caller.mustAnyRecord(verb, bucket ?? undefined);
    if (reach === "key" && bucket !== null && !caller.may(verb, bucket))
      caller.mustRecord(verb, bucket, keyNamedBy(call, route) ?? "");
  } else if (bucket === null && reach === "some") {
    if (!caller.maySome(verb)) throw caller.lacks(verb, "any bucket");
  } else caller.must(verb, bucket ?? "");
}

function keyNamedBy(call: HttpRequest, { path }: Pick<Route, "path">): string | null {
  const family = path.slice(0, path.indexOf("/{bucket}"));
  return targetOf(family === DOCUMENTS ? { ...call, path: cutDocumentPath(call).path } : call, family).key;
}

/** The bucket that a call names; null if it names none. */
export function bucketOf(call: HttpRequest, { path, query }: Pick<Route, "path" | "query">): string | null {
  const at = path.split("/").indexOf("{bucket}");
  if (at < 0) return query?.includes("bucket") ? (parseQuery(call.search).get("bucket") ?? null) : null;
  return percentDecode(call.path.split("/")[at] ?? "", "bad-bucket");
}
