import { z } from "@hono/zod-openapi";
import { bootstrapRequestSchema } from "../../cluster/bootstrap/messages.ts";
import { autopilotSchema, policySchema } from "../../core/metadata/schemas.ts";
import type { HttpRequest } from "../listener/request.ts";
import { bucketRoutes } from "./buckets/routes.ts";
import { makeConfigReader, putAutopilot } from "./cluster/config.ts";
import { getConsensus, getLeader, setMaintenance, takeSnapshot } from "./cluster/consensus.ts";
import {
  cancelDrain,
  cancelOperation,
  leaveCluster,
  removeByName,
  removeNode,
  startLeaving,
} from "./cluster/decommission.ts";
import { joinCluster } from "./cluster/join.ts";
import { deleteText, listTexts, makeTextReader, putText, TEXT_TYPES, textHistory } from "./cluster/texts.ts";
import { finalizeUpgrade, getUpgrade } from "./cluster/upgrade.ts";
import { simulatePolicy } from "./conflicts/handlers.ts";
import {
  deletePolicy,
  getPolicy,
  listPolicies,
  policyHistory,
  putPolicy,
  putPolicyOfCluster,
} from "./conflicts/policies.ts";
import type { Api } from "./handler/api.ts";
import { change, get, REFUSED, type Route, type RouteBase } from "./handler/route.ts";
import {
  finalizeSchema,
  joinRequestSchema,
  joinTokenRequestSchema,
  leaveSchema,
  ofClusterSchema,
  removeSchema,
  setPolicySchema,
} from "./handler/schemas.ts";
import { destroyBucketKey, getBucketKey, putBucketKey, putDefaultKey } from "./security/bucket-keys.ts";
import { invite } from "./security/invite.ts";
import { createToken, listTokens, revokeToken } from "./security/join-tokens.ts";

const JSON_BODY = "application/json";

/** The routes of the control plane. A write may be sent to any node, which finds the leader. */
export function controlRoutes(api: Api): Route[] {
  return [
    ...consensusRoutes(api),
    ...membershipRoutes(api),
    ...upgradeRoutes(api),
    ...configRoutes(api),
    ...textRoutes(api),
    ...policyRoutes(api),
    ...bucketRoutes(api),
    ...bucketKeyRoutes(api),
    ...tokenRoutes(api),
  ];
}

function consensusRoutes(api: Api): Route[] {
  const maintenance = "/cluster/nodes/{id}/maintenance";
  return [
    {
      ...get("/cluster/leader", "Returns the leader that this node knows", (call) => getLeader(api, call)),
      id: "getLeader",
      right: "known",
      response: "consensus.leader",
      answers: { 200: "leader, term and where clients reach it", 404: "`leader-unknown`" },
    },
    {
      ...get(
        "/cluster/consensus",
        "Returns the state of Raft as this node sees it: role, group, indexes, lag, metrics, autopilot",
        (call) => getConsensus(api, call),
      ),
      id: "getConsensus",
      right: "known",
      response: "consensus.consensus",
    },
    {
      ...get("/cluster/snapshot", "Takes a snapshot of the configuration, so that its log can be truncated", (call) =>
        takeSnapshot(api, call),
      ),
      id: "takeSnapshot",
      right: "operate",
      response: "consensus.snapshot",
      method: "post",
    },
    {
      ...change(
        "put",
        maintenance,
        "Puts a member into maintenance: it keeps its data, and isn't ready for traffic",
        (call, id) => setMaintenance(api, call, id, true),
      ),
      id: "beginMaintenance",
      right: "operate",
      response: "cluster.memberChange",
    },
    {
      ...change("delete", maintenance, "Ends the maintenance of a member", (call, id) =>
        setMaintenance(api, call, id, false),
      ),
      id: "endMaintenance",
      right: "operate",
      response: "cluster.memberChange",
    },
  ];
}

function membershipRoutes(api: Api): Route[] {
  return [
    {
      ...change("post", "/cluster/join", "Admits a node that has a join token", (call) => joinCluster(api, call)),
      id: "joinCluster",
      // A joining node sends its join token instead.
      right: "open",
      response: "cluster.joined",
      body: { [JSON_BODY]: joinRequestSchema },
      answers: {
        200: "the request is a retry: the same response as before",
        201: "what the node must store: the cluster's id, name and salt, and the nodes to contact first",
        403: "`bad-token`, `token-expired`, `token-used`, `token-region`",
        409: "`node-exists`, `node-removed`, `node-lives`, `address-taken`, `wrong-cluster`, `too-few-copies`",
        ...REFUSED,
      },
    },
    {
      method: "post",
      path: "/cluster/invite",
      id: "inviteNode",
      // The requesting node proves that it has the secret of cluster.secret_file.
      right: "open",
      summary:
        "Responds to a node that is looking for its cluster, and admits it, if it proves that it has the cluster's secret. Other callers get no response",
      body: { [JSON_BODY]: bootstrapRequestSchema.extend({ mac: z.string() }) },
      answers: { 200: "encrypted for whoever has the secret" },
      types: ["application/octet-stream"],
      handle: (call) => invite(api, call),
    },
    ...leavingRoutes(api),
  ];
}

const NODE = "/cluster/nodes/{id}";
const LEAVE_ERRORS = { 409: "`obstacles` lists everything that prevents it", ...REFUSED };
const REMOVAL = { 200: "the data that may be lost with the member", ...LEAVE_ERRORS };

function leavingRoutes(api: Api): Route[] {
  return [
    {
      ...change("post", "/cluster/leave", "Makes a member hand over its data and leave", (call) =>
        leaveCluster(api, call),
      ),
      id: "leaveCluster",
      right: "operate",
      response: { 200: "cluster.memberChange", 202: "cluster.leaving" },
      responseHeaders: ["Location"],
      body: { [JSON_BODY]: leaveSchema },
      answers: {
        200: "the member owned no data, and has left",
        202: "the member is handing over its data: see Location",
        ...LEAVE_ERRORS,
      },
    },
    {
      ...change(
        "delete",
        "/cluster/leave/{id}",
        "The same as POST /cluster/nodes/{id}/remove, with the cluster as a query parameter",
        (call, id) => removeByName(api, call, id),
      ),
      id: "removeMember",
      right: "operate",
      response: "cluster.removal",
      query: ["cluster", "timeoutMs", "dryRun", "evenAlive"],
      required: ["cluster"],
      answers: REMOVAL,
    },
    ...handoverRoutes(api),
  ];
}

function handoverRoutes(api: Api): Route[] {
  const handover = {
    query: ["timeoutMs", "dryRun"],
    body: { [JSON_BODY]: ofClusterSchema },
    isBodyOptional: true as const,
    answers: {
      200: "?dryRun: `obstacles`, and what would happen",
      202: "the member is handing over its data: see Location",
      ...LEAVE_ERRORS,
    },
  };
  return [
    {
      ...change(
        "post",
        `${NODE}/drain`,
        "Drains a member: it is no longer ready, hands over its data, and leaves",
        (call, id) => startLeaving(api, call, "drain", id),
      ),
      id: "drainNode",
      right: "operate",
      response: { 200: "cluster.leavingTrial", 202: "cluster.leaving" },
      responseHeaders: ["Location"],
      ...handover,
    },
    {
      ...change("delete", `${NODE}/drain`, "Cancels a drain or a decommission: the member stays", (call, id) =>
        cancelDrain(api, call, id),
      ),
      id: "cancelDrain",
      right: "operate",
      response: "cluster.memberChange",
    },
    {
      ...change(
        "post",
        `${NODE}/decommission`,
        "Decommissions a member: it is no longer ready, hands over its data, and is removed",
        (call, id) => startLeaving(api, call, "decommission", id),
      ),
      id: "decommissionNode",
      right: "operate",
      response: { 200: "cluster.leavingTrial", 202: "cluster.leaving" },
      responseHeaders: ["Location"],
      ...handover,
    },
    {
      ...change(
        "post",
        `${NODE}/remove`,
        "Removes a lost member, and reports which data may be lost with it",
        (call, id) => removeNode(api, call, id),
      ),
      id: "removeNode",
      right: "operate",
      response: "cluster.removal",
      query: ["timeoutMs", "dryRun", "evenAlive"],
      body: { [JSON_BODY]: removeSchema },
      answers: REMOVAL,
    },
    {
      ...change("delete", "/v1/operations/{id}", "Cancels a drain or a deletion that is under way", (call, id) =>
        cancelOperation(api, call, id),
      ),
      id: "cancelOperation",
      // The operation may be a drain, or a deletion in a bucket.
      right: "caller",
      response: "cluster.cancelled",
    },
  ];
}

function upgradeRoutes(api: Api): Route[] {
  const path = "/cluster/upgrade";
  return [
    {
      ...get(
        path,
        "Returns the feature level, the levels that each member supports, and the members that prevent raising it",
        (call) => getUpgrade(api, call),
      ),
      id: "getUpgrade",
      right: "known",
      response: "cluster.upgrade",
    },
    {
      ...change("post", `${path}/finalize`, "Raises the feature level permanently", (call) =>
        finalizeUpgrade(api, call),
      ),
      id: "finalizeUpgrade",
      right: "operate",
      response: "cluster.finalized",
      query: ["timeoutMs", "dryRun"],
      body: { [JSON_BODY]: finalizeSchema },
      isBodyOptional: true,
      answers: {
        200: "the level that is now in effect; ?dryRun: `obstacles`",
        409: "`bad-level`: nothing to raise; `protocol-mismatch`: some members are behind; `wrong-cluster`",
        412: "`version-mismatch`",
        ...REFUSED,
      },
    },
  ];
}

function configRoutes(api: Api): Route[] {
  return [
    {
      ...get("/v1/config", "Returns the committed configuration, without secrets", makeConfigReader(api)),
      id: "getConfig",
      right: "read",
      response: "config.config",
      responseHeaders: ["ETag"],
      summary:
        "Returns the committed configuration, without secrets. With ?watch, sends each version after `since` (or Last-Event-ID) once and in order, as SSE: `version` with the differences, or `reset` with the whole configuration",
      query: ["consistent", "timeoutMs", "watch", "since"],
      headers: ["If-None-Match", "Last-Event-ID", "Starling-Forward"],
      answers: { 200: "{version, hash, config}", 304: "unchanged", ...REFUSED },
      types: [JSON_BODY, "text/event-stream"],
    },
    {
      ...change("put", "/v1/config/autopilot", "Sets how autopilot chooses voters", (call) => putAutopilot(api, call)),
      id: "putAutopilot",
      right: "operate",
      response: "config.autopilotSet",
      responseHeaders: ["ETag"],
      body: { [JSON_BODY]: autopilotSchema },
    },
  ];
}

function textRoutes(api: Api): Route[] {
  const all = "/v1/config/texts";
  const path = `${all}/{id}`;
  const types = Object.values(TEXT_TYPES).map(([type]) => type);
  return [
    {
      ...get(
        all,
        "Lists the texts that applications store through consensus, such as their own configuration, with who set each text and when",
        (call) => listTexts(api, call),
      ),
      id: "listTexts",
      // A text belongs to no bucket, so the rights on texts must be for all buckets.
      right: "read",
      response: "config.texts",
    },
    {
      ...get(path, "Returns one text", makeTextReader(api)),
      id: "getText",
      right: "read",
      response: "records.anyJson",
      responseHeaders: ["ETag"],
      summary:
        "Returns a text exactly as it was sent, or one of its last 16 versions. With ?watch, sends every version after `since` (or Last-Event-ID) as SSE: `text`, or `deleted`",
      query: ["version", "consistent", "timeoutMs", "watch", "since"],
      headers: ["If-None-Match", "Last-Event-ID", "Starling-Forward"],
      answers: { 200: "the text", 304: "unchanged", 404: "`no-such-text`", ...REFUSED },
      types: [...types, "text/event-stream"],
    },
    {
      ...get(
        `${path}/history`,
        "Lists the last 16 versions of a text, the newest first, without their contents",
        (call, id) => textHistory(api, call, id),
      ),
      id: "getTextHistory",
      right: "read",
      response: "config.textHistory",
    },
    {
      ...change("put", path, "Sets a text; YAML and JSON must be well-formed", (call, id) => putText(api, call, id)),
      id: "putText",
      right: "policy",
      response: "config.textSet",
      responseHeaders: ["ETag"],
      body: Object.fromEntries(types.map((type) => [type, type === JSON_BODY ? z.unknown() : z.string()])),
    },
    {
      ...change("delete", path, "Deletes a text; its history stays", (call, id) => deleteText(api, call, id)),
      id: "deleteText",
      right: "policy",
      responseHeaders: ["ETag"],
      answers: { 204: "the text was deleted", 404: "`no-such-text`", 412: "`version-mismatch`", ...REFUSED },
    },
  ];
}

function policyRoutes(api: Api): Route[] {
  const path = "/v1/policies/{bucket}";
  const clusterPath = "/cluster/conflicts/policies";
  const list = (call: HttpRequest): Response => listPolicies(api, call);
  const withPrefix = (route: RouteBase): RouteBase => ({ ...route, query: ["prefix", ...(route.query ?? [])] });
  return [
    {
      ...get("/v1/policies", "Lists the policies of buckets and of prefixes", list),
      id: "listPolicies",
      right: "read some",
      response: "config.policies",
    },
    {
      ...get(clusterPath, "The same as /v1/policies", list),
      id: "listPoliciesOfCluster",
      right: "read some",
      response: "config.policies",
    },
    {
      ...change("put", clusterPath, "Sets a policy", (call) => putPolicyOfCluster(api, call)),
      id: "putPolicyOfCluster",
      right: "policy some",
      response: "config.policySet",
      responseHeaders: ["ETag"],
      body: { [JSON_BODY]: setPolicySchema },
    },
    {
      ...withPrefix(
        get(path, "Returns the policy that applies to a bucket, or to keys with a prefix", (call, bucket) =>
          getPolicy(api, call, bucket),
        ),
      ),
      id: "getPolicy",
      right: "read",
      response: "config.policy",
      responseHeaders: ["ETag"],
      headers: ["If-None-Match"],
    },
    {
      ...withPrefix(
        get(`${path}/history`, "Lists the last policies of a bucket, the newest first", (call, bucket) =>
          policyHistory(api, call, bucket),
        ),
      ),
      id: "getPolicyHistory",
      right: "read",
      response: "config.policyHistory",
    },
    {
      ...withPrefix(
        change("put", path, "Sets the policy of a bucket, or of keys with a prefix", (call, bucket) =>
          putPolicy(api, call, bucket),
        ),
      ),
      id: "putPolicy",
      right: "policy",
      response: "config.policySet",
      responseHeaders: ["ETag"],
      body: { [JSON_BODY]: policySchema },
    },
    {
      ...withPrefix(
        change("delete", path, "Removes the policy, so that the default applies", (call, bucket) =>
          deletePolicy(api, call, bucket),
        ),
      ),
      id: "deletePolicy",
      right: "policy",
      responseHeaders: ["ETag"],
      answers: { 204: "the default is in force", 404: "`no-such-bucket`", 412: "`version-mismatch`", ...REFUSED },
    },
    {
      method: "post",
      path: `${path}/simulate`,
      id: "simulatePolicy",
      right: "read",
      response: "config.simulated",
      summary: "Reports what a policy would change, for the open conflicts and for those in the journal",
      query: ["prefix", "limit"],
      headers: ["Accept"],
      body: { [JSON_BODY]: policySchema },
      answers: { 200: "totals and the first changes; as NDJSON, all changes followed by the totals" },
      types: [JSON_BODY, "application/x-ndjson"],
      handle: (call, bucket) => simulatePolicy(api, call, bucket),
    },
  ];
}

function bucketKeyRoutes(api: Api): Route[] {
  const path = "/v1/buckets/{bucket}/key";
  const nodes = "the encryption state of the bucket on each node";
  return [
    {
      ...get(path, "Reports for each node whether a bucket is encrypted", (call, bucket) =>
        getBucketKey(api, call, bucket),
      ),
      id: "getBucketKey",
      right: "read",
      response: "config.bucketKey",
    },
    {
      ...change("put", path, "Encrypts a bucket, or rewraps its key", (call, bucket) =>
        putBucketKey(api, call, bucket),
      ),
      id: "putBucketKey",
      right: "admin",
      response: "config.bucketKey",
      answers: { 200: nodes, 400: "`no-bucket-key`", 409: "`derived-key`", 410: "`key-destroyed`", ...REFUSED },
    },
    {
      ...change(
        "delete",
        path,
        "Destroys the key of a bucket, so that nobody can read its values any more",
        (call, bucket) => destroyBucketKey(api, call, bucket),
      ),
      id: "destroyBucketKey",
      right: "admin",
      response: "config.destroyedKey",
      query: ["timeoutMs", "dryRun"],
      answers: { 200: nodes, 409: "`wrong-key`: it isn't encrypted; `derived-key`", ...REFUSED },
    },
    {
      ...change(
        "put",
        "/v1/default-key",
        "Permanently enables encryption of all new buckets, or rewraps the default key",
        (call) => putDefaultKey(api, call),
      ),
      id: "putDefaultKey",
      right: "admin",
      response: "config.defaultKey",
      answers: {
        200: "all members encrypt new buckets",
        400: "`no-bucket-key`",
        409: "`table-full`: too many buckets exist",
        ...REFUSED,
      },
    },
  ];
}

function tokenRoutes(api: Api): Route[] {
  const path = "/cluster/tokens";
  return [
    {
      ...get(path, "Lists join tokens, without their secrets", (call) => listTokens(api, call)),
      id: "listJoinTokens",
      right: "admin",
      response: "config.joinTokens",
    },
    {
      ...change("post", path, "Creates a join token", (call) => createToken(api, call)),
      id: "createJoinToken",
      // Whoever can admit a node can get all data.
      right: "admin",
      response: "config.joinTokenMade",
      body: { [JSON_BODY]: joinTokenRequestSchema },
      answers: { 201: "the secret, which is shown only once", ...REFUSED },
    },
    {
      ...change("delete", `${path}/{id}`, "Revokes a join token", (call, id) => revokeToken(api, call, id)),
      id: "revokeJoinToken",
      right: "admin",
      answers: { 204: "the token no longer admits nodes", 404: "`no-such-token`", ...REFUSED },
    },
  ];
}
