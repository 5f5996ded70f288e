import type { CommandRequest } from "../../../cluster/control-plane/api.ts";
import { clientAddressOf, parseJson, parseTags, stateOf, urlOf, whyTooWeak } from "../../../db/api.ts";
import { InputError } from "../../../kernel/assert.ts";
import { isBelowBaseLevel } from "../../../kernel/features.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import { checkType, mediaType, readBody, readJsonBytes } from "../../listener/body.ts";
import { checkParameters, type HttpRequest, integerOf, parseQuery } from "../../listener/request.ts";
import { reasonOf } from "../request/context.ts";
import { type Api, baseHeaders } from "./api.ts";

// Helpers for the handlers that change the cluster's configuration: proposals to the leader, version conditions and redirects.

/** Longer than two elections at the usual settings. */
export const TIMEOUT_MS = 5_000;
/** The same as for data (db/consistency/levels.ts). */
export const TIMEOUT_MS_MAX = 30_000;
/** Every body of these calls is small. */
const SMALL = { bytes: 4_096, slug: "body-too-large", setting: "of this call" } as const;

type FromHeaders = "by" | "reason" | "ifVersion";
type Without<W, K extends string> = W extends unknown ? Omit<W, K> : never;

/** A change that a request proposes. The request's headers add the author, the reason and the version condition. */
export type ProposedChange = Without<CommandRequest, FromHeaders>;

export { stateOf };

/** Completes a proposal with the author, the reason and the version condition.
 *  @param ifVersion the condition to use if the request has none */
export function proposalOf(
  api: Api,
  call: HttpRequest,
  change: ProposedChange,
  ifVersion: number | null = null,
): CommandRequest {
  const reason = reasonOf(call.headers.get("starling-reason")) ?? null;
  // The oldest release can't read the id, and its nodes may still vote in a cluster that isn't open yet.
  const request = isBelowBaseLevel(api.plane.state) ? {} : { request: call.id };
  return {
    ...change,
    ...request,
    by: call.caller.name,
    reason,
    ifVersion: ifVersionOf(call) ?? ifVersion,
  } as CommandRequest;
}

/** Refuses a call that names another cluster. */
export function mustBeCluster(api: Api, name: string | undefined): void {
  const { cluster } = stateOf(api);
  if (name === undefined || name === cluster.name) return;
  const message = `this is cluster ${cluster.name}, not ${name}: check the address of the request`;
  throw new ProblemError("wrong-cluster", message, { status: 409 });
}

/** Proposes a change to the leader, wherever it is, and returns the version that the change made. Throws a ProblemError if the
 *  change was refused. */
export async function commitChange(
  api: Api,
  call: HttpRequest,
  change: ProposedChange,
  ifVersion: number | null = null,
): Promise<number> {
  const result = await api.plane.propose(proposalOf(api, call, change, ifVersion), timeoutOf(call));
  if (!result.ok) throw new ProblemError(result.slug, result.message, { status: result.status });
  return result.version;
}

export function timeoutOf(call: HttpRequest): number {
  return integerOf(parseQuery(call.search), "timeoutMs", { min: 1, max: TIMEOUT_MS_MAX, otherwise: TIMEOUT_MS });
}

/** Checks the parameters of a write: it takes only `timeoutMs`. */
export function checkWrite(call: HttpRequest): void {
  checkParameters(parseQuery(call.search), ["timeoutMs"]);
}

export async function readSmallJson(call: HttpRequest, bytes: number = SMALL.bytes): Promise<unknown> {
  checkType(call, ["application/json"]);
  return parseJson(await readJsonBytes(call, { ...SMALL, bytes }));
}

/** Returns {} if the body is empty. */
export async function readSmallJsonIfAny(call: HttpRequest): Promise<unknown> {
  if (mediaType(call) === "" && (await readBody(call, SMALL)).length === 0) return {};
  return readSmallJson(call);
}

export function versionTag(version: number): string {
  return `"${version}"`;
}

/** The one version that `If-Match` names; null if the header is missing. Throws InputError `bad-etag`. */
export function ifVersionOf({ headers }: HttpRequest): number | null {
  const header = headers.get("if-match");
  const hint =
    'If-Match takes the one ETag that a read returned, such as "42", or "0" for something that was never set';
  if (headers.has("if-none-match")) throw new InputError("bad-etag", `If-None-Match is for reads here: ${hint}`);
  if (header === null) return null;
  const tags = parseTags(header);
  const tooWeak = whyTooWeak(tags);
  if (tooWeak !== null) throw new InputError("precondition-failed", tooWeak);
  const [tag, ...others] = tags === "*" ? [] : tags;
  if (!tag || others.length > 0 || !/^\d{1,15}$/.test(tag.opaque)) throw new InputError("bad-etag", hint);
  return Number(tag.opaque);
}

/** Reads `Starling-Forward`. Throws InputError `bad-forward`. */
export function mayForward({ headers }: HttpRequest): boolean {
  const forward = headers.get("starling-forward") ?? "yes";
  if (forward !== "yes" && forward !== "no") throw new InputError("bad-forward", "Starling-Forward is yes or no");
  return forward === "yes";
}

/** Returns a redirect to the leader if the client sent `Starling-Forward: no` to a node that doesn't lead. Null means: handle the
 *  call here. Throws 503 `no-leader`. */
export function redirectToLeader(api: Api, call: HttpRequest): Response | null {
  if (mayForward(call)) return null;
  const { leader, role } = api.plane.status();
  if (role === "leader") return null;
  if (leader === null) throw new ProblemError("no-leader", "the group has no leader now: try again");
  const address = clientAddressOf(api, leader);
  if (address === null)
    throw new ProblemError(
      "no-leader",
      `${leader} is the leader, but gossip hasn't delivered its client address yet: try again`,
    );
  const query = call.search === "" ? "" : `?${call.search}`;
  const location = `${urlOf(api, address, call)}${call.path}${query}`;
  return new Response(null, { status: 307, headers: { ...baseHeaders(api, call), location } });
}
