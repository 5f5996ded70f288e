import { InputError } from "../../../core/kernel/assert.ts";
import type { View } from "../../../db/values/json.ts";
import { asideFor, checksOf, stateOf, withProgress } from "../../health/checks.ts";
import { checkParameters, type HttpRequest, parseQuery } from "../../listener/request.ts";
import { type Api, baseHeaders, jsonResponse } from "../handler/api.ts";

// The health report for people, and the liveness and readiness probes for load balancers.

/** `GET /cluster/health`: for people and alerts. Load balancers must not use it, because it can fail at every node at once. */
export async function clusterHealth(api: Api, call: HttpRequest): Promise<Response> {
  checkParameters(parseQuery(call.search), []);
  const checks = await checksOf(api, api.replica.status(), call.caller);
  const state = stateOf(checks);
  const view: View = { state, version: api.version, checks: checks.map((check) => ({ ...check })) };
  return jsonResponse(api, call, view, { status: state === "healthy" ? 200 : 503 });
}

/** Answers as long as the event loop runs; it checks nothing else. */
export function live(api: Api, call: HttpRequest): Response {
  return new Response("ok\n", { headers: { ...baseHeaders(api, call), "content-type": "text/plain" } });
}

/** Answers 503 until this node may be sent reads, or writes (`?for=`). */
export function ready(api: Api, call: HttpRequest): Response {
  const query = parseQuery(call.search);
  checkParameters(query, ["for"]);
  const purpose = query.get("for") ?? "write";
  if (purpose !== "read" && purpose !== "write") throw new InputError("bad-parameter", "for is read or write");
  const status = api.replica.status();
  const { ready: isReady, readyWarning, failed, disk } = status;
  // A node whose storage failed answers nothing, not even reads, because its data is in doubt (I13). A node whose disk is full
  // still answers reads.
  const takesIt = purpose === "read" || disk.level === "ample" || disk.level === "low";
  const aside = asideFor(api);
  const forming = api.plane.readiness();
  const ok = isReady && forming.ready && failed === undefined && takesIt && aside === undefined;
  const view: View = {
    ready: ok,
    for: purpose,
    warning: withProgress(aside ?? readyWarning ?? forming.warning, status),
    waitsFor: api.plane.waitsFor ?? undefined,
    failed,
    disk: disk.level,
  };
  return jsonResponse(api, call, view, { status: ok ? 200 : 503 });
}
