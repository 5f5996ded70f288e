import { z } from "@hono/zod-openapi";
import { MAX_TOKEN_CHARS } from "../../db/api.ts";
import { SIBLINGS_TYPE } from "../../kernel/content-types.ts";
import { HOLD_TYPE, KEPT_TYPE } from "../../replica/escrow/hold.ts";
import type { HttpRequest } from "../listener/request.ts";
import { OFFER_TYPE, takeOffer } from "./cluster/backfill.ts";
import { getBackup, startBackup } from "./cluster/backup.ts";
import {
  clusterStatus,
  getNode,
  listNodes,
  listSeedSources,
  reach,
  roundTrip,
  runSync,
  syncStatus,
} from "./cluster/cluster.ts";
import { makeEventStreams } from "./cluster/events.ts";
import { clusterHealth, live, ready } from "./cluster/health.ts";
import { getNetwork, getOperation, getPartition, listPartitions, putNetwork } from "./cluster/operations.ts";
import { reloadSettings } from "./cluster/reload.ts";
import { repairRoutes } from "./cluster/repair-routes.ts";
import { stockRoutes } from "./cluster/stock-routes.ts";
import { explainKey } from "./conflicts/handlers.ts";
import { conflictRoutes } from "./conflicts/routes.ts";
import { controlRoutes } from "./control-routes.ts";
import { documentRoutes } from "./documents/routes.ts";
import { fileRoutes } from "./files/routes.ts";
import { type Api, toResponse } from "./handler/api.ts";
import { opsSchema } from "./handler/op-schemas.ts";
import { read } from "./handler/read-forwarding.ts";
import { get, HEADERS, ofShard, type Route } from "./handler/route.ts";
import { backupSchema, batchSchema, gossipKeySchema, holdSchema, networkSchema } from "./handler/schemas.ts";
import { metricsRoutes } from "./metrics-routes.ts";
import { moveRoutes } from "./placement/moves.ts";
import { rebalanceRoutes } from "./placement/rebalance.ts";
import { placementRoutes } from "./placement/routes.ts";
import { schemaRoutes } from "./record-schemas/routes.ts";
import { batch } from "./records/batch.ts";
import { watchChanges } from "./records/changes.ts";
import { holds } from "./records/holds.ts";
import { exportRecords, importRecords, NDJSON_TYPES } from "./records/import-export.ts";
import { kv, ops } from "./records/kv.ts";
import { keyHistory } from "./records/kv-read.ts";
import { MERGE_PATCH_TYPE, OPS_TYPE } from "./records/kv-write.ts";
import { LIST_PARAMETERS } from "./records/listing.ts";
import { getReceipt, VALUE_PARAMETERS, WRITE_PARAMETERS } from "./records/writes.ts";
import { BOUND_PARAMETERS } from "./request/context.ts";
import { changeGossipKeys, listGossipKeys } from "./security/gossip-keys.ts";
import { accessRoutes } from "./security/routes.ts";
import { serviceRoutes } from "./services/routes.ts";
import { queryRoutes } from "./sql/routes.ts";

// The route table. A route is declared once, with its right, its response and its handler, so that routing and the OpenAPI document can't
// drift apart.

const JSON_BODY = "application/json";
const anything = z.unknown();
const bytes = z.string().openapi({ format: "binary" });
const WRITE_HEADERS = [
  "Idempotency-Key",
  "Starling-Context",
  "Starling-Seen",
  "Starling-Session",
  "Starling-Reason",
  "If-Match",
  "If-None-Match",
  "Prefer",
];
const READ_HEADERS = ["Starling-Session", "If-None-Match", "Prefer"];
const NOT_MET =
  "`level-not-met`: the write is committed on this node, but not yet on the nodes that `w` requires; see `have`, `missing` and `receipt`. `session-not-met`, with `Prefer: session`: nothing is written";
const TOO_STALE = "`session-not-met`, `level-not-met`; `staleness-not-met`: `late` names the members";
const TOKENS = `Starling-Context and Starling-Session are opaque and at most ${MAX_TOKEN_CHARS} characters; one that would be longer is left out, and Starling-Context-Omitted or Starling-Session-Omitted says so.`;

export function makeRoutes(api: Api): Route[] {
  return [
    ...dataRoutes(api),
    ...recordRoutes(api),
    ...changeRoutes(api),
    ...documentRoutes(api),
    ...fileRoutes(api),
    ...queryRoutes(api),
    ...serviceRoutes(api),
    // These come before the conflicts, or `policies` in /cluster/conflicts/policies would be taken for a conflict's id.
    ...controlRoutes(api),
    ...conflictRoutes(api),
    ...schemaRoutes(api),
    ...clusterRoutes(api),
    ...placementRoutes(api),
    ...moveRoutes(api),
    ...rebalanceRoutes(api),
    ...metricsRoutes(api),
    ...localRoutes(api),
    ...backupRoutes(api),
    ...accessRoutes(api),
    ...healthRoutes(api),
  ];
}

function dataRoutes(api: Api): Route[] {
  const handle = async (call: HttpRequest): Promise<Response> => toResponse(await kv(api, call));
  return [
    {
      method: "get",
      path: "/v1/kv",
      id: "listBuckets",
      right: "read keys",
      response: "records.buckets",
      summary: "Lists buckets",
      answers: { 200: "buckets with their records" },
      handle,
    },
    {
      method: "get",
      path: "/v1/kv/{bucket}",
      id: "listKeys",
      right: "read keys",
      response: "records.keyPage",
      responseHeaders: [...HEADERS.session, "Starling-Staleness", "Starling-Late"],
      summary:
        "Lists keys in the order of their UTF-8 bytes. A path with a trailing slash and no listing parameter names an empty key, and gets 400",
      query: LIST_PARAMETERS,
      headers: ["Starling-Session"],
      answers: {
        200: "a page of keys with type, size and conflict mark, which may be empty; continue with `cursor`",
        504: TOO_STALE,
      },
      handle,
    },
    {
      method: "delete",
      path: "/v1/kv/{bucket}",
      id: "deleteKeys",
      right: "write keys",
      response: { 200: "records.deletionTrial", 202: "cluster.operation" },
      responseHeaders: ["Location"],
      summary:
        "Starts a job that deletes the keys of a bucket, or those with a prefix or a segment. What a node accepts after it has received the job stays",
      query: ["prefix", "segment", "name", "all", "dryRun"],
      headers: ["Starling-Reason"],
      answers: { 200: "?dryRun: the number of records", 202: "the deletion has begun: see Location" },
      handle,
    },
    ...keyRoutes(api, handle),
  ];
}

function keyRoutes(api: Api, handle: Route["handle"]): Route[] {
  const path = "/v1/kv/{bucket}/{key}";
  const write = { path, query: VALUE_PARAMETERS, headers: WRITE_HEADERS, handle };
  const ops = { [OPS_TYPE]: opsSchema };
  return [
    {
      method: "get",
      path,
      id: "getRecord",
      right: "read key",
      response: "records.readValue",
      responseHeaders: [...HEADERS.read, "Starling-Late"],
      summary: `Returns the current value of a record. ${TOKENS}`,
      query: ["view", "siblings", "int", "key64", "r", "timeoutMs", ...BOUND_PARAMETERS],
      headers: READ_HEADERS,
      answers: { 200: "the value", 304: "unchanged", 404: "`unknown` or `deleted`", 504: TOO_STALE },
      types: ["*/*", JSON_BODY, SIBLINGS_TYPE],
      handle,
    },
    {
      method: "put",
      ...write,
      id: "putRecord",
      right: "write key",
      responseHeaders: HEADERS.written,
      summary: "Replaces a record by a value",
      // Some generators skip a route that has only `*/*`.
      body: { "*/*": bytes, [JSON_BODY]: anything },
      isBodyOptional: true,
      answers: { 204: "the write is as durable as `w` requires", 504: NOT_MET },
    },
    {
      method: "delete",
      ...write,
      id: "deleteRecord",
      right: "write key",
      responseHeaders: HEADERS.written,
      query: WRITE_PARAMETERS,
      summary: "Deletes the values of a record that this node has, or that the context has seen",
      answers: { 204: "the record was deleted, or did not exist", 504: NOT_MET },
    },
    {
      method: "patch",
      ...write,
      id: "patchRecord",
      right: "write key",
      response: "records.value",
      responseHeaders: HEADERS.newValue,
      headers: WRITE_HEADERS,
      summary: "Changes a record by operations, or by a merge patch on a map or JSON value",
      body: { ...ops, [MERGE_PATCH_TYPE]: anything },
      answers: NEW_VALUE,
      types: VALUE_TYPES,
    },
    {
      method: "post",
      ...write,
      id: "applyOperations",
      right: "write key",
      response: "records.value",
      responseHeaders: HEADERS.newValue,
      ...opsRoute(api),
      types: VALUE_TYPES,
      body: { [JSON_BODY]: opsSchema, ...ops },
    },
    {
      method: "post",
      path: "/v1/holds/{bucket}/{key}",
      id: "hold",
      // To take from a counter, the caller also needs this right on the counter.
      right: "write key",
      response: "records.hold",
      responseHeaders: HEADERS.written,
      summary:
        "Creates a hold: reserves an amount from a counter with bounds for a time, and stores the reservation in the record. When the hold ends, the amount is returned to the counter exactly once",
      query: VALUE_PARAMETERS,
      headers: ["Idempotency-Key", "Starling-Session", "Starling-Reason", "Prefer"],
      body: { [JSON_BODY]: holdSchema },
      answers: { 200: "the hold", 204: "the hold was released", 504: NOT_MET },
      types: [HOLD_TYPE, KEPT_TYPE],
      handle: async (call) => toResponse(await holds(api, call)),
    },
  ];
}

/** A register is returned with the content type that it was written with. */
const VALUE_TYPES = [JSON_BODY, "*/*"];
const NEW_VALUE = { 200: "the new value", 204: "the key is absent now, or you asked for no value", 504: NOT_MET };

function opsRoute(api: Api): Pick<Route, "path" | "headers" | "summary" | "answers" | "handle"> {
  return {
    path: "/v1/ops/{bucket}/{key}",
    headers: WRITE_HEADERS,
    summary:
      "Applies operations to one record, as one change, and returns the new value. Without operations, it changes only the ?ttl",
    answers: NEW_VALUE,
    handle: async (call) => toResponse(await ops(api, call)),
  };
}

function recordRoutes(api: Api): Route[] {
  const ndjson = Object.fromEntries(NDJSON_TYPES.map((type) => [type, bytes]));
  return [
    {
      method: "post",
      path: "/v1/batch",
      id: "batch",
      right: "caller",
      response: "records.batchResults",
      responseHeaders: [...HEADERS.session, "Preference-Applied"],
      summary: "Runs several puts, operations, deletes and gets. The writes are committed together",
      query: ["atomic", "w", "r", "timeoutMs", "maxStaleness"],
      headers: ["Idempotency-Key", "Starling-Session", "Starling-Reason", "Prefer"],
      body: { [JSON_BODY]: batchSchema },
      answers: { 200: "a result per item", 504: NOT_MET },
      handle: (call) => batch(api, call),
    },
    {
      method: "get",
      path: "/v1/receipts/{id}",
      id: "getReceipt",
      right: "caller",
      response: "records.receipt",
      summary:
        "Reports which owners now have a write that returned 504 `level-not-met`. Any node can serve this request",
      query: ["timeoutMs"],
      answers: { 200: "the owners that have the write, and those that have not confirmed it yet" },
      handle: (call, id) => getReceipt(api, call, id),
    },
    {
      method: "post",
      path: "/v1/import",
      id: "importRecords",
      right: "write keys",
      response: "records.imported",
      summary:
        'Writes one record for each line: {"bucket","key","type"?,"value","contentType"?,"siblings"?,"ttl"?,"expires"?}. Counters are set to the number, sets and maps are replaced. Concurrent writes at other nodes stay',
      query: ["firstLine", "dryRun"],
      headers: ["Idempotency-Key", "Starling-Reason"],
      body: ndjson,
      writesWhileReading: true,
      answers: { 200: "{written, refused, errors: the first 100 {line, slug, detail}}" },
      handle: (call) => importRecords(api, call),
    },
    {
      method: "get",
      path: "/v1/export",
      id: "exportRecords",
      right: "read keys",
      responseHeaders: ["Starling-Left-Out"],
      summary: "Returns one record in each line, in the format of /v1/import. Concurrent values are in `siblings`",
      query: ["bucket", "prefix", "partial"],
      answers: { 200: "lines", 421: "`lives-elsewhere`" },
      types: ["application/x-ndjson"],
      handle: (call) => exportRecords(api, call),
    },
    {
      method: "get",
      path: "/v1/explain/{bucket}/{key}",
      id: "explainRecord",
      right: "read key",
      response: "records.explained",
      summary: "Explains why a key has its current value at this node",
      query: ["key64"],
      answers: { 200: "live dots with their writers, the policy, the journal" },
      handle: read(api, (call) => explainKey(api, call)),
    },
    {
      method: "get",
      path: "/v1/history/{bucket}/{key}",
      id: "getRecordHistory",
      right: "read key",
      response: "conflicts.history",
      summary:
        "Lists who wrote which value when, and what it replaced, the newest first, as far back as this node's log goes. It starts from the current values, so it omits elements and fields that were removed and not replaced",
      query: ["key64", "limit"],
      answers: { 200: "writes, and where they end: `beginning`, `log-cut`, `limit` or `too-large`" },
      handle: read(api, (call) => keyHistory(api, call)),
    },
  ];
}

/** The change feed. */
function changeRoutes(api: Api): Route[] {
  return [
    {
      method: "get",
      path: "/v1/changes",
      id: "streamChanges",
      right: "read keys",
      responseHeaders: [
        "Starling-Value-Bytes-Max",
        "Starling-Clock",
        "Starling-Caller",
        "Starling-Ids",
        "Starling-Rights",
      ],
      summary:
        "Sends the records of a bucket as they are now, and then each record that changes (SSE or NDJSON): `snapshot`, `record`, `deleted`, `token`, and for a device `edits`, `mark` and `lost`. Send such a token as `since` to any node to continue, or `now`",
      query: ["bucket", "prefix", "since", "device"],
      required: ["bucket"],
      headers: ["Last-Event-ID", "Starling-Session", "Prefer"],
      answers: { 200: "an endless stream of events" },
      types: ["text/event-stream", "application/x-ndjson"],
      events: { "text/event-stream": "feed.event", "application/x-ndjson": "feed.line" },
      handle: (call) => watchChanges(api, call),
    },
  ];
}

function clusterRoutes(api: Api): Route[] {
  return [
    {
      ...get("/cluster/status", "Returns the state of the cluster as this node sees it", (call) =>
        clusterStatus(api, call),
      ),
      id: "getStatus",
      right: "known",
      explainsWait: true,
      response: "cluster.status",
    },
    {
      ...get("/cluster/nodes", "Lists members and owners", (call) => listNodes(api, call, "all")),
      id: "listNodes",
      right: "known",
      response: "cluster.nodes",
    },
    {
      ...get("/cluster/peers", "Lists members and owners without this node", (call) => listNodes(api, call, "others")),
      id: "listPeers",
      right: "known",
      response: "cluster.nodes",
    },
    {
      ...get("/cluster/nodes/{id}", "Returns one member", (call, id) => getNode(api, call, id)),
      id: "getNode",
      right: "known",
      response: "cluster.node",
    },
    {
      ...get("/cluster/health", "Returns the health checks of this node", (call) => clusterHealth(api, call)),
      id: "getHealth",
      right: "known",
      explainsWait: true,
      response: { 200: "cluster.health", 503: "cluster.health" },
      answers: { 200: "all checks pass", 503: "at least one check fails" },
    },
    {
      ...get("/cluster/sync", "Runs anti-entropy with all peers now", (call) => runSync(api, call)),
      id: "syncNow",
      right: "operate",
      response: "cluster.sync",
      method: "post",
    },
    {
      ...ofShard(
        get(
          "/cluster/sync/status",
          "Returns the digest and the number of records of this node, and its sync state with each peer",
          (call) => syncStatus(api, call),
        ),
      ),
      id: "getSync",
      right: "known",
      response: "cluster.sync",
    },
    ...gossipRoutes(api),
    ...replicaRoutes(api),
  ];
}

function gossipRoutes(api: Api): Route[] {
  const events = makeEventStreams(api);
  return [
    {
      ...get(
        "/cluster/reach",
        "Says which regions can reach each other, judged by suspicions and broken links",
        (call) => reach(api, call),
      ),
      id: "getReach",
      right: "known",
      response: "cluster.reach",
    },
    {
      ...get("/cluster/rtt", "Estimates the round trip time between two members", (call) => roundTrip(api, call)),
      id: "getRoundTrip",
      right: "known",
      response: "cluster.roundTrip",
      query: ["from", "to"],
      required: ["to"],
    },
    {
      ...get("/cluster/gossip/keys", "Lists the fingerprints of the gossip keys that members have", (call) =>
        listGossipKeys(api, call),
      ),
      id: "listGossipKeys",
      right: "operate",
      response: "cluster.gossipKeys",
    },
    {
      ...get("/cluster/gossip/keys", "Installs, uses or removes a gossip key on all members", (call) =>
        changeGossipKeys(api, call),
      ),
      id: "changeGossipKeys",
      // Whoever knows the gossip keys can get all data.
      right: "admin",
      response: "cluster.gossipKeys",
      method: "post",
      body: { [JSON_BODY]: gossipKeySchema },
    },
    {
      ...get("/cluster/gossip/seeds", "Lists the seed sources, with the last response of each", (call) =>
        listSeedSources(api, call),
      ),
      id: "listSeedSources",
      right: "known",
      response: "cluster.seedSources",
    },
    {
      ...get(
        "/cluster/events",
        "Streams events about members, links, conflicts, damage, leaders and versions of the configuration (SSE)",
        events,
      ),
      id: "streamEvents",
      right: "known",
      types: ["text/event-stream"],
    },
  ];
}

function replicaRoutes(api: Api): Route[] {
  return [
    ...repairRoutes(api),
    ...stockRoutes(api),
    {
      method: "post",
      path: "/cluster/offer",
      id: "offerEntries",
      // Whoever may send log entries can write under any name.
      right: "admin",
      response: "backup.offered",
      summary: "Accepts log entries of this cluster, or a chunk of an object, as `starling restore` sends them",
      query: ["proof", "shard", "runs", "chunk", "wantedAfter"],
      body: { [OFFER_TYPE]: bytes },
      answers: {
        200: "The entries were accepted. `gaps` names entries that must come first.",
        409: "`wrong-cluster`: the entries belong to another cluster.",
      },
      handle: (call) => takeOffer(api, call),
    },
    {
      ...get(
        "/v1/operations/{id}",
        "Returns the progress of a long operation: a deletion, a repair on this node, or any member's drain",
        (call, id) => getOperation(api, call, id),
      ),
      id: "getOperation",
      right: "caller",
      response: "cluster.operation",
    },
    {
      ...ofShard(
        get("/v1/partitions", "Lists partitions with owners, vectors and digests", (call) => listPartitions(api, call)),
      ),
      id: "listPartitions",
      right: "known",
      response: "cluster.partitions",
    },
    {
      ...ofShard(get("/v1/partitions/{id}", "Returns one partition", (call, id) => getPartition(api, call, id))),
      id: "getPartition",
      right: "known",
      response: "cluster.partition",
    },
  ];
}

/** Operator routes that affect only this node. */
function localRoutes(api: Api): Route[] {
  return [
    {
      ...get(
        "/v1/reload",
        "Reloads this node's configuration file. The settings in `changed` apply at once, and those in `waiting` after a restart",
        (call) => reloadSettings(api, call),
      ),
      id: "reloadSettings",
      right: "operate",
      response: "cluster.reloaded",
      method: "post",
      answers: { 200: "the settings that differ", 400: "`bad-config`: what is wrong; nothing has changed" },
    },
    {
      ...get("/v1/dev/network", "In dev mode: returns which messages of this node are lost or delayed", (call) =>
        getNetwork(api, call),
      ),
      id: "getNetwork",
      right: "operate",
      response: "cluster.network",
    },
    {
      ...get(
        "/v1/dev/network",
        "In dev mode: sets network partitions, delays and losses; {} clears all of them",
        (call) => putNetwork(api, call),
      ),
      id: "putNetwork",
      right: "operate",
      response: "cluster.network",
      method: "put",
      body: { [JSON_BODY]: networkSchema },
    },
  ];
}

function backupRoutes(api: Api): Route[] {
  const path = "/v1/backup";
  return [
    {
      method: "post",
      path,
      id: "startBackup",
      // A backup holds all data, the salt, and the hashes of tokens.
      right: "admin",
      response: "backup.run",
      responseHeaders: ["Location"],
      summary: "Starts a backup of this node's data and of all shards, or joins the running backup",
      body: { [JSON_BODY]: backupSchema },
      isBodyOptional: true,
      answers: {
        202: "see Location",
        409: "`backup-running`: the running backup goes to another target, or isn't the requested full one",
      },
      handle: (call) => startBackup(api, call),
    },
    {
      method: "get",
      path,
      id: "getBackup",
      right: "admin",
      response: "backup.backups",
      summary: "Returns the cluster's newest backup, and the backup that this node is making",
      answers: { 200: "both" },
      handle: (call) => getBackup(api, call),
    },
  ];
}

function healthRoutes(api: Api): Route[] {
  const liveness: Omit<Route, "path" | "id"> = {
    method: "get",
    right: "open",
    summary: "Checks that the event loop is running",
    answers: { 200: "yes" },
    types: ["text/plain"],
    handle: (call) => live(api, call),
  };
  const readiness: Omit<Route, "path" | "id"> = {
    method: "get",
    right: "open",
    summary: "Checks that this node is ready for requests",
    query: ["for"],
    answers: { 200: "yes", 503: "not now" },
    response: { 200: "cluster.readiness", 503: "cluster.readiness" },
    handle: (call) => ready(api, call),
  };
  return [
    { ...liveness, path: "/health/live", id: "isLive" },
    { ...liveness, path: "/livez", id: "isLiveToo" },
    { ...readiness, path: "/health/ready", id: "isReady" },
    { ...readiness, path: "/readyz", id: "isReadyToo" },
  ];
}
