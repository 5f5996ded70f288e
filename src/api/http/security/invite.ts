import type { BootstrapRequest, BootstrapResponse } from "../../../cluster/bootstrap/messages.ts";
import { OutcomeUnknown } from "../../../cluster/control-plane/api.ts";
import { InputError } from "../../../kernel/assert.ts";
import { isOpenToAll } from "../../../runtime/config/config.ts";
import { Principal } from "../../../security/auth/principal.ts";
import { checkParameters, type HttpRequest, parseQuery } from "../../listener/request.ts";
import { heardAtMs } from "../cluster/join.ts";
import { type Api, baseHeaders } from "../handler/api.ts";
import { answerInvited } from "../startup/invitation.ts";
import { makeJoinToken } from "./join-tokens.ts";

/** The join token's lifetime is short: the node joins at once, or requests another token. */
export const TOKEN_MS = 60_000;

const NEEDS_JOIN_TOKEN =
  "its cluster requires tokens, and has no cluster.secret_file: run `starling join` with a token from `starling token create --join`";

/** `POST /cluster/invite`: describes the cluster to a node that has the cluster's secret, or gives that node a join token. */
export async function invite(api: Api, call: HttpRequest): Promise<Response> {
  checkParameters(parseQuery(call.search), []);
  const encrypted = await answerInvited(api.invitations, call, api.replica.node, (request) =>
    respondToBootstrap(api, call, request),
  );
  const headers = {
    ...baseHeaders(api, call),
    "cache-control": "no-store",
    "content-type": "application/octet-stream",
  };
  return new Response(encrypted, { headers });
}

async function respondToBootstrap(
  api: Api,
  call: HttpRequest,
  { node: requester, wants }: BootstrapRequest,
): Promise<BootstrapResponse> {
  const { node } = api.replica;
  const { state } = api.plane;
  if (!state) return { node, state: "unable", why: "it has not heard yet what its cluster agreed on" };
  // Nodes without a secret file use a public secret, which proves nothing.
  if (wants === "token" && api.access.requiresToken && isOpenToAll(api.config.settings))
    return { node, state: "unable", why: NEEDS_JOIN_TOKEN };
  if (wants === "token") return issueJoinToken(api, call, requester);
  const silentMs = api.env.clock.wallMs() - heardAtMs(api, requester);
  const isMember = state.members.has(requester);
  return {
    node,
    state: "member",
    cluster: { id: state.cluster.id, name: state.cluster.name },
    isKnown: isMember || state.removed.ids.has(requester),
    waitMs: isMember ? Math.max(0, Math.ceil(state.autopilot.deadAfterMs - silentMs)) : 0,
  };
}

async function issueJoinToken(api: Api, call: HttpRequest, requester: string): Promise<BootstrapResponse> {
  const { node } = api.replica;
  // The configuration, its events and each node's audit log record the requesting node as the token's author.
  call.caller = new Principal(`${requester}, by the cluster's secret`, []);
  try {
    const { secret } = await makeJoinToken(api, call, { uses: 1, region: null, ttlMs: TOKEN_MS });
    api.audit.note({ what: "invited", by: call.caller.name, request: call.id, member: requester, from: call.from });
    return { node, state: "token", token: secret };
  } catch (error) {
    if (!(error instanceof InputError || error instanceof OutcomeUnknown)) throw error;
    const isLost = error instanceof InputError && error.slug === "no-leader";
    const hint = isLost ? ". If its voters are lost for good, recover it (`starling recover`)" : "";
    return { node, state: "unable", why: `${error.message.slice(0, 900)}${hint}` };
  }
}
