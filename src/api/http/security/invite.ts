import type { BootstrapRequest, BootstrapResponse } from "../../../cluster/bootstrap/messages.ts";
import { OutcomeUnknown } from "../../../cluster/control-plane/api.ts";
import { InputError } from "../../../core/kernel/assert.ts";
import { Principal } from "../../../security/auth/principal.ts";
import { checkParameters, type HttpRequest, parseQuery } from "../../listener/request.ts";
import { heardAtMs } from "../cluster/join.ts";
import { type Api, baseHeaders } from "../handler/api.ts";
import { answerInvited } from "../startup/invitation.ts";
import { makeJoinToken } from "./join-tokens.ts";

/** The node joins at once, or asks again. */
const TOKEN_MS = 60_000;

/** `POST /cluster/invite`: tells a node that has the cluster's secret about the cluster, and lets it in. */
export async function invite(api: Api, call: HttpRequest): Promise<Response> {
  checkParameters(parseQuery(call.search), []);
  const sealed = await answerInvited(api.invitations, call, api.replica.node, (question) => tell(api, call, question));
  const headers = {
    ...baseHeaders(api, call),
    "cache-control": "no-store",
    "content-type": "application/octet-stream",
  };
  return new Response(sealed, { headers });
}

async function tell(
  api: Api,
  call: HttpRequest,
  { node: asking, wants }: BootstrapRequest,
): Promise<BootstrapResponse> {
  const { node } = api.replica;
  const { state } = api.plane;
  if (!state) return { node, state: "unable", why: "it has not heard yet what its cluster agreed on" };
  if (wants === "token") return letIn(api, call, asking);
  const silentMs = api.env.clock.wallMs() - heardAtMs(api, asking);
  const isMember = state.members.has(asking);
  return {
    node,
    state: "member",
    cluster: { id: state.cluster.id, name: state.cluster.name },
    isKnown: isMember || state.removed.ids.has(asking),
    waitMs: isMember ? Math.max(0, Math.ceil(state.autopilot.deadAfterMs - silentMs)) : 0,
  };
}

async function letIn(api: Api, call: HttpRequest, asking: string): Promise<BootstrapResponse> {
  const { node } = api.replica;
  // The configuration, its events and the audit log of each node name whoever asked for the token.
  call.caller = new Principal(`${asking}, by the cluster's secret`, []);
  try {
    const { secret } = await makeJoinToken(api, call, { uses: 1, region: null, ttlMs: TOKEN_MS });
    api.audit.note({ what: "invited", by: call.caller.name, request: call.id, member: asking, from: call.from });
    return { node, state: "token", token: secret };
  } catch (error) {
    if (!(error instanceof InputError || error instanceof OutcomeUnknown)) throw error;
    const isLost = error instanceof InputError && error.slug === "no-leader";
    const hint = isLost ? ". If its voters are lost for good, recover it (`starling recover`)" : "";
    return { node, state: "unable", why: `${error.message.slice(0, 900)}${hint}` };
  }
}
