import { OFFER_PATH } from "../../../cluster/bootstrap/messages.ts";
import type { Wait } from "../../../cluster/bootstrap/wait.ts";
import { INTERNAL, PROBLEM_TYPE, problemOf } from "../../../db/problems.ts";
import { Unavailable } from "../../../replica/api.ts";
import type { Config } from "../../../runtime/config/types.ts";
import type { Env, HttpHandler } from "../../../runtime/env/env.ts";
import { checkBodyHeaders } from "../../listener/body-headers.ts";
import { Origins } from "../../listener/cors.ts";
import { makeGuard } from "../../listener/host-guard.ts";
import { clientOriginOf } from "../../listener/proxies.ts";
import { type HttpRequest, openCall } from "../../listener/request.ts";
import { refuseWriteConditions } from "../../listener/write-conditions.ts";
import { answerInvited } from "./invitation.ts";
import { answerOffer } from "./offer.ts";

/** The HTTP API of a node that belongs to no cluster yet. It reports that the node is alive, and what the node is waiting for. */
export function makeStartupApi(
  { node, client, clients }: Pick<Config, "node" | "client" | "clients">,
  { cryptography }: Pick<Env, "cryptography">,
  why: () => string,
  { open, offers }: Pick<Wait<unknown>, "open" | "offers"> = {},
): HttpHandler {
  const origins = new Origins({ client });
  const guard = makeGuard({ client }, origins, { needsNoToken: () => clients !== "tokens" });
  let calls = 0;
  return async (request, body, connection) => {
    calls += 1;
    const origin = clientOriginOf(client.proxies, request.headers, connection);
    const call = openCall(request, `waiting-${calls.toString(36)}`, body, origin);
    const headers = { "starling-node": node.id, "starling-region": node.region, "x-content-type-options": "nosniff" };
    const send = (status: number, text: string | null, more: Record<string, string> = {}): Response =>
      origins.response(call, new Response(text, { status, headers: { ...headers, ...more } }));
    const json = (status: number, view: unknown, more: Record<string, string> = {}): Response =>
      send(status, JSON.stringify(view), { "content-type": "application/json", ...more });
    try {
      guard(call);
      const preflight = origins.preflight(call);
      if (preflight) return send(preflight.status, null, preflight.headers);
      checkBodyHeaders(call, cryptography);
      if (open && call.method === "POST" && call.path === "/cluster/invite") {
        refuseWriteConditions(call);
        const encrypted = await answerInvited(open.invitations, call, node.id, (invitation) =>
          open.respond(invitation),
        );
        return new Response(encrypted, { headers: { ...headers, "content-type": "application/octet-stream" } });
      }
      if (call.path === OFFER_PATH) {
        refuseWriteConditions(call);
        return json(200, await answerOffer(call, offers, node.id, why()));
      }
      const { status, view, text } = respondTo(call, why());
      return text === undefined ? json(status, view) : send(status, text);
    } catch (error) {
      const { problem, headers: more } = problemOf(error) ?? { problem: INTERNAL, headers: {} };
      return json(problem.status, { ...problem, instance: call.id }, { ...more, "content-type": PROBLEM_TYPE });
    }
  };
}

interface StartupResponse {
  readonly status: number;
  readonly view?: unknown;
  readonly text?: string;
}

/** Serves the paths that load balancers, alarms and `starling cluster health` read, in their usual format. Refuses all other paths. */
function respondTo({ path, search }: HttpRequest, why: string): StartupResponse {
  switch (path) {
    case "/health/live":
    case "/livez":
      return { status: 200, text: "ok\n" };
    case "/health/ready":
    case "/readyz": {
      const purpose = search === "for=read" ? "read" : "write";
      return {
        status: 503,
        view: { ready: false, for: purpose, warning: "this node belongs to no cluster yet", waitsFor: why },
      };
    }
    case "/cluster/health":
      return { status: 503, view: { state: "unavailable", checks: [{ name: "ready", ok: false, detail: why }] } };
    case "/metrics":
      return { status: 200, text: "# TYPE starling_ready gauge\nstarling_ready 0\n" };
    default:
      throw new Unavailable("not-serving", why);
  }
}
