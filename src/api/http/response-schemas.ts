import { z } from "@hono/zod-openapi";
import { CALLS } from "../../runtime/config/aliases.ts";
import * as buckets from "./buckets/schemas.ts";
import * as backup from "./cluster/backup-schemas.ts";
import * as config from "./cluster/config-schemas.ts";
import { consensus, leader, snapshot } from "./cluster/consensus-schemas.ts";
import { lastHour, loadOfNodes, performance } from "./cluster/load-schemas.ts";
import { acceptedLoss } from "./cluster/repair-routes.ts";
import * as cluster from "./cluster/schemas.ts";
import * as conflicts from "./conflicts/schemas.ts";
import * as documents from "./documents/schemas.ts";
import { move, moveOrTrial, moves } from "./placement/move-schemas.ts";
import { rebalance } from "./placement/rebalance-schemas.ts";
import * as placement from "./placement/schemas.ts";
import * as data from "./records/schemas.ts";
import type { AnswerHeader } from "./request/parameters.ts";
import { issuersView, issuerView } from "./security/issuers.ts";
import { roleTried } from "./security/rule-tests.ts";
import { security } from "./security/schemas.ts";
import * as services from "./services/schemas.ts";
import * as queries from "./sql/schemas.ts";

/** What generated clients need to know about a route, besides its parameters. */
export interface Described {
  /** The name of the client's method for this route. */
  readonly id: string;
  /** The schema of the JSON answer, or one for each status if they differ. */
  readonly json?: z.ZodType | Readonly<Record<number, z.ZodType>>;
  /** Headers that an answer may have besides the common ones. */
  readonly headers?: readonly AnswerHeader[];
}

const SESSION = ["Starling-Session", "Starling-Session-Omitted"] as const;
const RECORD = [
  "ETag",
  "Starling-Type",
  "Starling-Bounds",
  "Starling-Conflict",
  "Starling-Expires",
  "Starling-Context",
  "Starling-Context-Omitted",
  ...SESSION,
] as const;
const READ = [...RECORD, "Starling-Staleness"] as const;
const WRITTEN = [...RECORD, "Starling-Durable"] as const;
const NEW_VALUE = [...WRITTEN, "Preference-Applied"] as const;
const VERSION = ["ETag"] as const;
const PROGRESS = ["Location"] as const;

/** Conflicts have two paths that answer the same. */
function conflictsAt(path: string, suffix: string): Record<string, Described> {
  return {
    [`get ${path}`]: { id: `listConflicts${suffix}`, json: conflicts.conflictPage },
    [`get ${path}/summary`]: { id: `summarizeConflicts${suffix}`, json: conflicts.conflictSummary },
    [`get ${path}/events`]: { id: `streamConflicts${suffix}` },
    [`get ${path}/{id}`]: { id: `getConflict${suffix}`, json: conflicts.oneConflict },
    [`get ${path}/{id}/settled`]: { id: `getSettledConflict${suffix}`, json: conflicts.settledConflict },
    [`post ${path}/resolve`]: { id: `resolveConflicts${suffix}`, json: conflicts.resolvedAll },
    [`post ${path}/{id}/resolve`]: { id: `resolveConflict${suffix}`, json: conflicts.resolved, headers: WRITTEN },
    [`post ${path}/{id}/undo`]: { id: `undoConflict${suffix}`, json: conflicts.undone, headers: WRITTEN },
  };
}

/** The descriptions of our own calls, by method and path. */
const OWN_OPERATIONS: Readonly<Record<string, Described>> = {
  "get /v1/kv": { id: "listBuckets", json: data.buckets },
  "get /v1/kv/{bucket}": { id: "listKeys", json: data.keyPage, headers: [...SESSION, "Starling-Staleness"] },
  "delete /v1/kv/{bucket}": {
    id: "deleteKeys",
    json: { 200: data.deletionTrial, 202: cluster.operation },
    headers: PROGRESS,
  },
  "get /v1/kv/{bucket}/{key}": { id: "getRecord", json: data.readValue, headers: READ },
  "put /v1/kv/{bucket}/{key}": { id: "putRecord", headers: WRITTEN },
  "delete /v1/kv/{bucket}/{key}": { id: "deleteRecord", headers: WRITTEN },
  "patch /v1/kv/{bucket}/{key}": { id: "patchRecord", json: data.value, headers: NEW_VALUE },
  "post /v1/ops/{bucket}/{key}": { id: "applyOperations", json: data.value, headers: NEW_VALUE },
  "post /v1/holds/{bucket}/{key}": { id: "hold", json: data.hold, headers: WRITTEN },
  "post /v1/batch": { id: "batch", json: data.batchResults, headers: [...SESSION, "Preference-Applied"] },
  "get /v1/receipts/{id}": { id: "getReceipt", json: data.receipt },
  "post /v1/import": { id: "importRecords", json: data.imported },
  "get /v1/export": { id: "exportRecords", headers: ["Starling-Left-Out"] },
  "get /v1/explain/{bucket}/{key}": { id: "explainRecord", json: data.explained },
  "get /v1/history/{bucket}/{key}": { id: "getRecordHistory", json: conflicts.history },
  ...conflictsAt("/v1/conflicts", ""),
  ...conflictsAt("/cluster/conflicts", "OfCluster"),

  "get /v1/changes": { id: "streamChanges", headers: ["Starling-Value-Bytes-Max", "Starling-Clock"] },
  "get /v1/documents/{bucket}/{key}": { id: "getDocument", json: documents.document, headers: READ },
  "post /v1/documents/{bucket}/{key}": { id: "updateDocument", headers: WRITTEN },
  "put /v1/documents/{bucket}/{key}": { id: "putDocument", headers: WRITTEN },
  "delete /v1/documents/{bucket}/{key}": { id: "deleteDocument", headers: WRITTEN },
  "get /v1/documents/{bucket}/{key}/history": { id: "getDocumentHistory", json: documents.history },
  "post /v1/documents/{bucket}/{key}/undo": { id: "undoInDocument", json: documents.undone, headers: WRITTEN },
  "get /v1/documents/{bucket}/{key}/events": { id: "streamDocumentEvents" },

  "get /cluster/status": { id: "getStatus", json: cluster.status },
  "get /cluster/nodes": { id: "listNodes", json: cluster.nodes },
  "get /cluster/peers": { id: "listPeers", json: cluster.nodes },
  "get /cluster/nodes/{id}": { id: "getNode", json: cluster.node },
  "get /cluster/health": { id: "getHealth", json: { 200: cluster.health, 503: cluster.health } },
  "post /cluster/sync": { id: "syncNow", json: cluster.sync },
  "get /cluster/sync/status": { id: "getSync", json: cluster.sync },
  "get /cluster/metrics": { id: "getMetricsOfCluster" },
  "get /cluster/metrics/nodes/{id}": { id: "getMetricsOfNode" },
  "get /cluster/metrics/replication": { id: "getMetricsOfReplication" },
  "get /cluster/metrics/storage": { id: "getMetricsOfStorage" },
  "get /cluster/last-hour": { id: "getLastHour", json: lastHour },
  "get /cluster/debug": { id: "getDebugPage", json: cluster.debug },
  "get /cluster/debug/{id}": { id: "getDebugPageOfNode", json: cluster.debug },
  "get /cluster/performance": { id: "getPerformance", json: performance },
  "get /cluster/load": { id: "getLoad", json: loadOfNodes },
  "get /cluster/reach": { id: "getReach", json: cluster.reach },
  "get /cluster/rtt": { id: "getRoundTrip", json: cluster.roundTrip },
  "get /cluster/gossip/keys": { id: "listGossipKeys", json: cluster.gossipKeys },
  "post /cluster/gossip/keys": { id: "changeGossipKeys", json: cluster.gossipKeys },
  "get /cluster/gossip/seeds": { id: "listSeedSources", json: cluster.seedSources },
  "get /cluster/events": { id: "streamEvents" },
  "post /cluster/offer": { id: "offerEntries", json: backup.offered },
  "post /cluster/repair": { id: "startRepair", json: cluster.operation, headers: PROGRESS },
  "post /cluster/repair/accept": { id: "acceptLoss", json: acceptedLoss },
  "get /cluster/repair": { id: "getRepair", json: cluster.operation },
  "get /v1/backup": { id: "getBackup", json: backup.backups },
  "post /v1/backup": { id: "startBackup", json: backup.run, headers: PROGRESS },
  "get /v1/operations/{id}": { id: "getOperation", json: cluster.operation },
  "delete /v1/operations/{id}": {
    id: "cancelOperation",
    json: z.union([cluster.memberChange, cluster.operation]),
  },
  "get /v1/partitions": { id: "listPartitions", json: cluster.partitions },
  "get /v1/partitions/{id}": { id: "getPartition", json: cluster.partition },
  "get /v1/dev/network": { id: "getNetwork", json: cluster.network },
  "put /v1/dev/network": { id: "putNetwork", json: cluster.network },
  "post /v1/reload": { id: "reloadSettings", json: cluster.reloaded },

  "get /cluster/leader": { id: "getLeader", json: leader },
  "get /cluster/consensus": { id: "getConsensus", json: consensus },
  "post /cluster/snapshot": { id: "takeSnapshot", json: snapshot },
  "put /cluster/nodes/{id}/maintenance": { id: "beginMaintenance", json: cluster.memberChange },
  "delete /cluster/nodes/{id}/maintenance": { id: "endMaintenance", json: cluster.memberChange },
  "post /cluster/invite": { id: "inviteNode" },
  "post /cluster/join": { id: "joinCluster", json: cluster.joined },
  "post /cluster/leave": {
    id: "leaveCluster",
    json: { 200: cluster.memberChange, 202: cluster.leaving },
    headers: PROGRESS,
  },
  "delete /cluster/leave/{id}": { id: "removeMember", json: cluster.removal },
  "post /cluster/nodes/{id}/remove": { id: "removeNode", json: cluster.removal },
  "post /cluster/nodes/{id}/drain": {
    id: "drainNode",
    json: { 200: cluster.leavingTrial, 202: cluster.leaving },
    headers: PROGRESS,
  },
  "post /cluster/nodes/{id}/decommission": {
    id: "decommissionNode",
    json: { 200: cluster.leavingTrial, 202: cluster.leaving },
    headers: PROGRESS,
  },
  "delete /cluster/nodes/{id}/drain": { id: "cancelDrain", json: cluster.memberChange },
  "get /cluster/authority": { id: "getAuthority" },
  "get /cluster/security": { id: "getSecurity", json: security },
  "post /cluster/security": { id: "enableSecurity", json: security },
  "post /cluster/security/rotate": { id: "rotateSecurity", json: security },
  "post /cluster/security/finalize": { id: "finalizeSecurity", json: security },
  "get /cluster/upgrade": { id: "getUpgrade", json: cluster.upgrade },
  "post /cluster/upgrade/finalize": { id: "finalizeUpgrade", json: cluster.finalized },

  "get /v1/config": { id: "getConfig", json: config.config, headers: VERSION },
  "put /v1/config/autopilot": { id: "putAutopilot", json: config.autopilotSet, headers: VERSION },
  "get /v1/config/texts": { id: "listTexts", json: config.texts },
  "get /v1/config/texts/{id}": { id: "getText", json: data.anyJson, headers: VERSION },
  "get /v1/config/texts/{id}/history": { id: "getTextHistory", json: config.textHistory },
  "put /v1/config/texts/{id}": { id: "putText", json: config.textSet, headers: VERSION },
  "delete /v1/config/texts/{id}": { id: "deleteText", headers: VERSION },
  "post /v1/query": { id: "query", json: queries.result },
  "get /v1/tables": { id: "listTables", json: queries.tables },
  "get /v1/tables/{id}": { id: "getTable", json: queries.table, headers: VERSION },
  "put /v1/tables/{id}": { id: "putTable", json: queries.tableSet, headers: VERSION },
  "delete /v1/tables/{id}": { id: "deleteTable", headers: VERSION },
  "get /v1/policies": { id: "listPolicies", json: config.policies },
  "get /v1/policies/{bucket}": { id: "getPolicy", json: config.policy, headers: VERSION },
  "get /v1/policies/{bucket}/history": { id: "getPolicyHistory", json: config.policyHistory },
  "put /v1/policies/{bucket}": { id: "putPolicy", json: config.policySet, headers: VERSION },
  "delete /v1/policies/{bucket}": { id: "deletePolicy", headers: VERSION },
  "post /v1/policies/{bucket}/simulate": { id: "simulatePolicy", json: config.simulated },
  "get /cluster/conflicts/policies": { id: "listPoliciesOfCluster", json: config.policies },
  "put /cluster/conflicts/policies": { id: "putPolicyOfCluster", json: config.policySet, headers: VERSION },
  "get /v1/buckets": { id: "listBucketsWithSettings", json: buckets.list },
  "post /v1/buckets/{bucket}/drop": { id: "dropBucket", json: { 200: buckets.dropTrial, 202: buckets.drop } },
  "get /v1/buckets/{bucket}/drop": { id: "getDrop", json: buckets.drop },
  "delete /v1/buckets/{bucket}/drop": { id: "cancelDrop", json: buckets.drop },
  "get /v1/buckets/{bucket}": { id: "getBucketSettings", json: buckets.bucket, headers: VERSION },
  "put /v1/buckets/{bucket}": { id: "putBucketSettings", json: buckets.bucket, headers: VERSION },
  "delete /v1/buckets/{bucket}": { id: "deleteBucketSettings", headers: VERSION },
  "get /cluster/moves": { id: "listMoves", json: moves },
  "get /v1/buckets/{bucket}/move": { id: "getMove", json: move },
  "post /v1/buckets/{bucket}/move": { id: "moveBucket", json: moveOrTrial },
  "post /v1/buckets/{bucket}/move/pause": { id: "pauseMove", json: move },
  "post /v1/buckets/{bucket}/move/resume": { id: "resumeMove", json: move },
  "post /v1/buckets/{bucket}/move/cancel": { id: "cancelMove", json: move },
  "get /v1/buckets/{bucket}/key": { id: "getBucketKey", json: config.bucketKey },
  "put /v1/buckets/{bucket}/key": { id: "putBucketKey", json: config.bucketKey },
  "delete /v1/buckets/{bucket}/key": { id: "destroyBucketKey", json: config.destroyedKey },
  "get /cluster/tokens": { id: "listJoinTokens", json: config.joinTokens },
  "post /cluster/tokens": { id: "createJoinToken", json: config.joinTokenMade },
  "delete /cluster/tokens/{id}": { id: "revokeJoinToken" },
  "get /v1/audit": { id: "readAuditLog" },
  "get /v1/tokens": { id: "listTokens", json: config.apiTokens },
  "post /v1/tokens": { id: "createToken", json: config.apiTokenMade },
  "post /v1/tokens/{id}/renew": { id: "renewToken", json: config.apiTokenMade },
  "delete /v1/tokens/{id}": { id: "revokeToken" },
  "get /v1/roles": { id: "listRoles", json: config.roles },
  "put /v1/roles/{id}": { id: "putRole", json: config.roleSet },
  "delete /v1/roles/{id}": { id: "deleteRole" },
  "get /v1/roles/{id}/history": { id: "getRoleHistory", json: config.roleHistory },
  "post /v1/roles/{id}/try": { id: "tryRole", json: roleTried },
  "get /v1/issuers": { id: "listIssuers", json: issuersView },
  "get /v1/issuers/{id}": { id: "getIssuer", json: issuerView },
  "put /v1/issuers/{id}": { id: "putIssuer", json: issuerView },
  "delete /v1/issuers/{id}": { id: "deleteIssuer" },
  "get /v1/limits": { id: "listLimits", json: config.limits },
  "put /v1/limits/{id}": { id: "putLimits", json: config.limitsSet },
  "delete /v1/limits/{id}": { id: "deleteLimits" },
  "get /v1/login": { id: "whoAmI", json: config.caller },
  "post /v1/login": { id: "logIn", json: config.loggedIn },
  "delete /v1/login": { id: "logOut" },

  "get /v1/services": { id: "listServices", json: services.services },
  "get /v1/locks/{id}": { id: "getLock", json: services.lock },
  "post /v1/locks/{id}": { id: "acquireLock", json: services.lease },
  "put /v1/locks/{id}": { id: "renewLock", json: services.lease },
  "delete /v1/locks/{id}": { id: "releaseLock" },

  "get /health/live": { id: "isLive" },
  "get /livez": { id: "isLiveToo" },
  "get /cluster/homes": { id: "listHomes", json: placement.homes },
  "get /cluster/homes/{id}": { id: "getHome", json: placement.home, headers: VERSION },
  "delete /cluster/homes/{id}": { id: "removeHome", json: placement.homeTrial, headers: VERSION },
  "get /cluster/routing": { id: "getRouting", json: placement.routing },
  "put /cluster/routing": { id: "setRouting", json: placement.routing },
  "put /cluster/homes/{id}": { id: "setHome", json: placement.homeSetOrTrial, headers: VERSION },
  "post /cluster/rebalance": { id: "rebalance", json: rebalance },
  "get /cluster/rebalance/status": { id: "getRebalance", json: rebalance },
  "post /cluster/rebalance/pause": { id: "pauseRebalance", json: rebalance },
  "post /cluster/rebalance/resume": { id: "resumeRebalance", json: rebalance },
  "post /cluster/rebalance/cancel": { id: "cancelRebalance", json: rebalance },
  "get /health/ready": { id: "isReady", json: { 200: cluster.readiness, 503: cluster.readiness } },
  "get /readyz": { id: "isReadyToo", json: { 200: cluster.readiness, 503: cluster.readiness } },
  "get /metrics": { id: "getMetrics" },
  "get /openapi.json": { id: "getOpenApi", json: data.anyJson },
};

/** `get /cluster/maintenance/status` → `getClusterMaintenanceStatusElsewhere`. */
function idElsewhere(name: string): string {
  const words = name.replaceAll(/[{}]/g, "").split(/[ /]+/);
  return `${words.map((word, i) => (i === 0 ? word : `${word.charAt(0).toUpperCase()}${word.slice(1)}`)).join("")}Elsewhere`;
}

/** The descriptions of all calls, also of those that have a name of other systems. */
export const OPERATIONS: Readonly<Record<string, Described>> = {
  ...OWN_OPERATIONS,
  ...Object.fromEntries(
    Object.entries(CALLS).map(([name, it]) => [
      name,
      { ...("as" in it ? OWN_OPERATIONS[it.as] : undefined), id: idElsewhere(name) },
    ]),
  ),
};
