import type { View } from "../../../db/api.ts";
import { InputError } from "../../../kernel/assert.ts";
import { redactedValue, SETTING_NAMES } from "../../../runtime/config/settings.ts";
import { checksOf, redirectReason, stateOf, withProgress } from "../../health/checks.ts";
import { checkParameters, type HttpRequest, parseQuery } from "../../listener/request.ts";
import { type Api, baseHeaders, jsonResponse, rfc3339 } from "../handler/api.ts";
import { pageOf } from "./all-metrics.ts";
import { askNode } from "./fan-out.ts";

// The health report and debug page for operators, and the liveness and readiness probes for load balancers.

/** `GET /cluster/health`: for operators and alerts. Load balancers must not use it, because it can fail at every node at once. */
export async function clusterHealth(api: Api, call: HttpRequest): Promise<Response> {
  checkParameters(parseQuery(call.search), []);
  const checks = await checksOf(api, api.replica.status(), call.caller);
  const state = stateOf(checks);
  const view: View = { state, version: api.version, checks: checks.map((check) => ({ ...check })) };
  return jsonResponse(api, call, view, { status: state === "healthy" ? 200 : 503 });
}

/** Responds as long as the event loop runs; it checks nothing else. */
export function live(api: Api, call: HttpRequest): Response {
  return new Response("ok\n", { headers: { ...baseHeaders(api, call), "content-type": "text/plain" } });
}

/** Responds with 503 until this node is ready for reads, or for writes (`?for=`). */
export function ready(api: Api, call: HttpRequest): Response {
  const query = parseQuery(call.search);
  checkParameters(query, ["for"]);
  const purpose = query.get("for") ?? "write";
  if (purpose !== "read" && purpose !== "write") throw new InputError("bad-parameter", "for is read or write");
  const status = api.replica.status();
  const { ready: isReady, readyWarning, failed, disk } = status;
  // A node whose storage failed serves nothing, not even reads, because its data is in doubt (I13). A node whose disk is full
  // still serves reads.
  const hasDiskSpace = purpose === "read" || disk.level === "ample" || disk.level === "low";
  const whyUnavailable =
    api.ports.whyClosed ??
    api.access.whyUndecided ??
    (purpose === "write" && api.upstream?.node === null ? api.upstream.whyCutOff : redirectReason(api));
  const planeReadiness = api.plane.readiness();
  const ok = isReady && planeReadiness.ready && failed === undefined && hasDiskSpace && whyUnavailable === undefined;
  const view: View = {
    ready: ok,
    for: purpose,
    warning: withProgress(whyUnavailable ?? readyWarning ?? planeReadiness.warning, status),
    waitsFor: api.plane.waitsFor ?? undefined,
    failed,
    disk: disk.level,
  };
  return jsonResponse(api, call, view, { status: ok ? 200 : 503 });
}

/** The pages that the debug page bundles. */
const PAGES = [
  "/cluster/health",
  "/cluster/status",
  "/cluster/sync/status",
  "/cluster/consensus",
  "/cluster/upgrade",
  "/metrics",
];

const PATH = "/cluster/debug";

/** `GET /cluster/debug`: everything needed to diagnose a fault of this node, without secrets and without records. */
export async function debugPage(api: Api, call: HttpRequest): Promise<Response> {
  checkParameters(parseQuery(call.search), []);
  const { node } = api.replica;
  const pages = await Promise.all(
    PAGES.map(async (path): Promise<[string, View]> => [path, textOf(await askNode(api, call, node, path, true))]),
  );
  return jsonResponse(api, call, {
    node,
    at: rfc3339(api.env.clock.wallMs()),
    version: api.version,
    settings: new Map(SETTING_NAMES.map((name) => [name, redactedValue(name, api.config.settings[name])])),
    pages: new Map(pages),
    log: [...(api.env.recentLog?.() ?? [])],
  });
}

function textOf(reply: Awaited<ReturnType<typeof askNode>>): string {
  return "text" in reply ? reply.text : `(${reply.why})`;
}

/** `GET /cluster/debug/{id}`: the debug page of another member. */
export async function debugPageOf(api: Api, call: HttpRequest, id: string): Promise<Response> {
  checkParameters(parseQuery(call.search), []);
  const text = await pageOf(api, call, id, PATH);
  return new Response(text, { headers: { ...baseHeaders(api, call), "content-type": "application/json" } });
}
