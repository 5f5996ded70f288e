import { OutcomeUnknown } from "../../../cluster/control-plane/api.ts";
import { upstreamsAmong } from "../../../cluster/followers/member-feed.ts";
import { redeemed } from "../../../core/metadata/member-commands.ts";
import { Refusal } from "../../../core/metadata/refusals.ts";
import { addressesSchema, type NewMember } from "../../../core/metadata/schemas.ts";
import type { ControlState } from "../../../core/metadata/state.ts";
import { check, clientAddressOf, urlOf } from "../../../db/api.ts";
import { InputError } from "../../../kernel/assert.ts";
import { toHex, utf8 } from "../../../kernel/bytes.ts";
import { LEVEL_KNOWN } from "../../../kernel/features.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import type { HttpRequest } from "../../listener/request.ts";
import { type Api, baseHeaders, jsonResponse } from "../handler/api.ts";
import {
  checkWrite,
  commitChange,
  mustBeCluster,
  proposalOf,
  readSmallJson,
  redirectToLeader,
  stateOf,
  timeoutOf,
} from "../handler/control.ts";
import { joinRequestSchema } from "../handler/schemas.ts";
import { lastReplicasAt } from "./decommission-shards.ts";

/** The most seeds that a new node gets. More are of no use, because it learns of the other members through gossip. */
const SEEDS_MAX = 16;

/** `POST /cluster/join`: admits a node that has a join token. The node stores the response, including the salt, with its data. */
export async function joinCluster(api: Api, call: HttpRequest): Promise<Response> {
  checkWrite(call);
  const redirect = redirectToLeader(api, call);
  if (redirect) return redirect;
  const request = check(joinRequestSchema, await readSmallJson(call), "bad-join");
  const issuer = request.certificate && issuerFor(api, call);
  if (issuer) return issuer;
  const member = memberOf(request.node);
  mustBeCluster(api, request.cluster);
  const [token = "", secret] = request.token.split("."); // the rest names an authority
  const tokenHash = toHex(api.env.sha256(utf8(`${token}.${secret}`)));
  const replace =
    request.replace === undefined ? null : { id: request.replace, heardAtMs: heardAtMs(api, request.replace) };
  const cluster = stateOf(api).cluster.name;
  // This comes before anything is committed, so that an invalid key changes nothing.
  const security = request.certificate && (await securityFor(api, member.id, request.certificate));
  if (request.follower) {
    if (replace) await mustHaveToken(api, call, { token, tokenHash }, member.region);
    const upstreams = await upstreamsFor(api, member, request.replace);
    const follower = { id: member.id, region: member.region };
    const replaces = replace !== null;
    const version = await commitChange(api, call, {
      kind: "add-follower",
      cluster,
      token,
      tokenHash,
      follower,
      replaces,
    });
    return welcome(api, call, { id: member.id, version, security, upstreams }, 201);
  }
  const { shards: lostShards = [] } = replace ? lastReplicasAt(stateOf(api), replace.id) : {};
  const change = { kind: "join", cluster, token, tokenHash, member, replace } as const;
  try {
    if (replace && lostShards.length > 0 && !request.acceptLoss) {
      await mustHaveToken(api, call, change, member.region);
      // Other refusals come first: nobody should be asked to give up the shards of a node that lives.
      const trial = api.plane.preview(proposalOf(api, call, change));
      throw trial.ok
        ? lossRefusal(api, replace.id)
        : new ProblemError(trial.slug, trial.message, { status: trial.status });
    }
    const version = await commitChange(api, call, change);
    return welcome(api, call, { id: member.id, version, security, lostShards }, 201);
  } catch (error) {
    const { version } = stateOf(api);
    if (!(error instanceof ProblemError && isRepeated(api, { slug: error.slug, token, member }))) throw error;
    api.env.log.info("join.answered-again", { member: member.id });
    return welcome(api, call, { id: member.id, version, security }, 200);
  }
}

function lossRefusal(api: Api, node: string): ProblemError {
  const { sentence } = lastReplicasAt(stateOf(api), node);
  const message = `replacing ${node} would lose data${sentence}. Bring its disk back, or accept the loss: \`starling join MEMBER --replace ${node} --yes\` (in the API, "acceptLoss": true)`;
  return new ProblemError("too-few-copies", message, { status: 409 });
}

/** Checks a token without using it up. A caller without one must not make this node query all owners, or learn a follower's upstream. */
async function mustHaveToken(
  api: Api,
  call: HttpRequest,
  credential: { readonly token: string; readonly tokenHash: string },
  region: string,
): Promise<void> {
  const known = stateOf(api);
  // Another member may have made the token a moment ago.
  const state = known.joinTokens.has(credential.token) ? known : await api.plane.read(timeoutOf(call));
  try {
    redeemed(state, { ...credential, atMs: api.env.clock.wallMs() }, region);
  } catch (error) {
    throw error instanceof Refusal ? new ProblemError(error.slug, error.message, { status: 403 }) : error;
  }
}

/** The addresses at which a new follower can reach the members. Throws if it may not replace the node that it names. */
async function upstreamsFor(
  api: Api,
  { id, region }: NewMember,
  replace: string | undefined,
): Promise<Map<string, string>> {
  if (replace !== undefined && replace !== id)
    throw new InputError(
      "bad-join",
      `a follower replaces only a node with its own id: remove ${replace}, and leave --replace out`,
    );
  const linked = replace === undefined ? null : await api.others.followers.linkedNode(id);
  if (linked !== null)
    throw new ProblemError("node-lives", `${id} is linked to ${linked}: stop it first`, { status: 409 });
  const { members } = stateOf(api);
  return upstreamsAmong(
    api.members().filter((member) => members.has(member.id)),
    region,
  );
}

function memberOf({
  id,
  region,
  zone,
  weight,
  addresses,
}: ReturnType<typeof joinRequestSchema.parse>["node"]): NewMember {
  const none = { client: null, gossip: null, peer: null };
  return {
    id,
    region,
    zone: zone ?? "",
    weight: weight ?? 100,
    addresses: check(addressesSchema, { ...none, ...addresses }, "bad-address"),
    protocol: { min: 1, max: LEVEL_KNOWN },
  };
}

/** The time of the last contact with a node. If there was none, the node is only known to be silent since this node started. Otherwise a
 *  node that has just started could let a live member be replaced. */
export function heardAtMs(api: Api, id: string): number {
  return Math.max(0, Math.floor(api.plane.lastSeenAtMs(id) ?? api.startedMs));
}

interface Attempt {
  readonly slug: string;
  readonly token: string;
  readonly member: NewMember;
}

/** True if the same request was committed before, and only its response was lost. A used token admits nobody else: the node must be
 *  the very one that the token admitted, must not have started yet (it has claimed no log), and the token must not have expired
 *  or been revoked since. */
function isRepeated(api: Api, { slug, token: id, member }: Attempt): boolean {
  if (slug !== "node-exists" && slug !== "token-used") return false;
  // Both errors occur only if the token's secret was right.
  const { members, joinTokens } = stateOf(api);
  const token = joinTokens.get(id);
  const known = members.get(member.id);
  if (!token || known?.state !== "joining" || known.instance !== null || token.usesLeft === token.uses) return false;
  if (token.expiresAtMs <= api.env.clock.wallMs() || (token.region ?? member.region) !== member.region) return false;
  return identityOf(known) === identityOf(member);
}

/** The details that a node sent about itself when it joined, as a string to compare. */
function identityOf({ id, region, zone, weight, addresses }: NewMember): string {
  const { client, gossip, peer } = addresses;
  return JSON.stringify([id, region, zone, weight, client, gossip, peer]);
}

/** A redirect to a node that has the authority's key, if this node doesn't. Null means: handle the request here. Throws 503
 *  `no-authority`. */
export function issuerFor(api: Api, call: HttpRequest): Response | null {
  if (!api.security?.fingerprint || api.security.mayIssue) return null;
  const issuer = api.members().find(({ state, meta }) => state === "alive" && meta.get("issues") === "yes");
  const address = issuer && clientAddressOf(api, issuer.id);
  if (!address)
    throw new ProblemError(
      "no-authority",
      "no member that has the authority's key can be reached: the voters have it. Start one, and try again",
    );
  return new Response(null, {
    status: 307,
    headers: { ...baseHeaders(api, call), location: `${urlOf(api, address, call)}${call.path}` },
  });
}

/** What a node needs to talk to the others. Undefined if the cluster has no authority of its own. */
async function securityFor(
  { security }: Api,
  node: string,
  request: NonNullable<ReturnType<typeof joinRequestSchema.parse>["certificate"]>,
): Promise<Security | undefined> {
  return security?.mayIssue ? security.admit(node, request) : undefined;
}

type Security = Awaited<ReturnType<NonNullable<Api["security"]>["admit"]>>;

interface Admitted {
  readonly id: string;
  readonly version: number;
  readonly security: Security | undefined;
  /** The shards of which only the replaced member had a replica. */
  readonly lostShards?: readonly string[];
  /** Only for a follower. */
  readonly upstreams?: Map<string, string>;
}

async function introduce({ security, env }: Api, id: string, certificate: string): Promise<void> {
  try {
    await security?.introduce(id, certificate);
  } catch (error) {
    if (!(error instanceof InputError || error instanceof OutcomeUnknown)) throw error;
    // The node is a member already, and introduces itself once it runs.
    env.log.info("join.not-introduced", { member: id, reason: error.message });
  }
}

/** The response for an admitted node. It is sent only after the token was checked, because whoever has the salt can get in. */
async function welcome(api: Api, call: HttpRequest, admitted: Admitted, status: number): Promise<Response> {
  const { id, version, security, lostShards, upstreams } = admitted;
  if (security) await introduce(api, id, security.certificate);
  const { cluster, partitionBits }: ControlState = stateOf(api);
  const { cluster: own, gossip } = api.config;
  const view = {
    // Without the label, the other members would drop the node's gossip, and it would wait for them for ever.
    cluster: { id: cluster.id, name: cluster.name, salt: toHex(own.salt), label: gossip.label },
    partitionBits,
    leafBits: api.replica.layout.leafBits,
    version,
    seeds: upstreams ? [] : seedsFor(api, id),
    upstreams,
    lostShards: lostShards?.length ? lostShards : undefined,
    security,
    clients: api.access.requiresToken ? "tokens" : "open",
    auto: api.config.clients === "auto" || undefined,
  };
  return jsonResponse(api, call, view, { status, headers: { "cache-control": "no-store" } });
}

/** The gossip addresses of live members. This node comes first, because the new node has reached it already. */
function seedsFor(api: Api, id: string): string[] {
  const alive = api.members().filter((member) => member.state === "alive" && member.id !== id);
  const others = alive.filter((member) => member.id !== api.replica.node);
  const first = alive.filter((member) => member.id === api.replica.node);
  return [...first, ...others].slice(0, SEEDS_MAX).map(({ gossipAddress }) => gossipAddress);
}
