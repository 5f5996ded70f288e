import type { View } from "../../../db/values/json.ts";
import { SETTING_NAMES, toldValue } from "../../../runtime/config/settings.ts";
import { checkParameters, type HttpRequest, parseQuery } from "../../listener/request.ts";
import { type Api, baseHeaders, jsonResponse, rfc3339 } from "../handler/api.ts";
import { pageOf } from "./all-metrics.ts";
import { askNode } from "./fan-out.ts";

/** What a node shows about itself elsewhere, too. */
const PAGES = [
  "/cluster/health",
  "/cluster/status",
  "/cluster/sync/status",
  "/cluster/consensus",
  "/cluster/upgrade",
  "/metrics",
];

const PATH = "/cluster/debug";

/** `GET /cluster/debug`: all that somebody needs who looks for a fault of this node, without secrets and without records. */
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
    settings: new Map(SETTING_NAMES.map((name) => [name, toldValue(name, api.config.settings[name])])),
    pages: new Map(pages),
    log: [...(api.env.recentLog?.() ?? [])],
  });
}

function textOf(answer: Awaited<ReturnType<typeof askNode>>): string {
  return "text" in answer ? answer.text : `(${answer.why})`;
}

/** `GET /cluster/debug/{id}`: the same of another member. */
export async function debugPageOf(api: Api, call: HttpRequest, id: string): Promise<Response> {
  checkParameters(parseQuery(call.search), []);
  const text = await pageOf(api, call, id, PATH);
  return new Response(text, { headers: { ...baseHeaders(api, call), "content-type": "application/json" } });
}
