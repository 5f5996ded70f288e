import { z } from "@hono/zod-openapi";
import { versionOfRole } from "../../../core/metadata/access-commands.ts";
import { apply } from "../../../core/metadata/apply.ts";
import { exactRightRefusal } from "../../../core/metadata/bucket-rights.ts";
import { type Command, levelNeeded } from "../../../core/metadata/commands.ts";
import { newlyShared, type Rights } from "../../../core/metadata/issuer-overlap.ts";
import { REFUSALS } from "../../../core/metadata/refusals.ts";
import { type AccessRole, accessRoleSchema, name } from "../../../core/metadata/schemas.ts";
import { sorted } from "../../../core/metadata/state.ts";
import { check, type View } from "../../../db/api.ts";
import { hasFeature } from "../../../kernel/features.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import { BUILT_IN } from "../../../security/auth/built-in-roles.ts";
import { type FilledGrant, grantText } from "../../../security/auth/key-rules.ts";
import { checkParameters, flagOf, type HttpRequest, parseQuery } from "../../listener/request.ts";
import { type Api, baseHeaders, jsonResponse, rfc3339 } from "../handler/api.ts";
import {
  checkWrite,
  commitChange,
  type ProposedChange,
  proposalOf,
  readSmallJson,
  redirectToLeader,
  stateOf,
  versionTag,
} from "../handler/control.ts";
import { casesSchema, tryCases } from "./rule-tests.ts";

// The handlers that manage roles, which say what a token or a user may do.

/** Large enough for all cases of a trial. */
const BODY_BYTES = 2 ** 18;

const { grants } = accessRoleSchema.shape;
export const roleRequestSchema = z.strictObject({ grants, cases: casesSchema.exactOptional() }).openapi("Role", {
  description:
    "A grant allows one kind of request on all buckets whose names begin with `bucketPrefix`, or with `exact` only on the bucket of that name. With a `keyPattern`, such as `cart/{sub}/`, " +
    "it allows it on those keys of the bucket with exactly this name. There the verb may also be `create`, `update` or `delete`, and `fields` may demand that a field is `unchanged`, or a claim such as `{sub}`. The role stays as it is unless each case gets the decision that it expects.",
});
export const trialRequestSchema = z
  .strictObject({ grants: grants.exactOptional(), cases: casesSchema })
  .openapi("RoleTrial", { description: "With `grants`, these decide instead of the role's own." });

/** `GET /v1/roles`. */
export function listRoles(api: Api, call: HttpRequest): Response {
  checkParameters(parseQuery(call.search), []);
  const { version, roles } = stateOf(api);
  const own = sorted(roles).filter(({ role }) => !BUILT_IN.has(role));
  const all = [...[...BUILT_IN.keys()].map((role) => roleNamed(api, role)), ...own];
  return jsonResponse(api, call, { version, roles: all.map(roleView) });
}

function roleView(accessRole: AccessRole): View {
  const { role, grants } = accessRole;
  return { role, builtIn: BUILT_IN.has(role), version: versionOfRole(accessRole), grants: grants.map(grantView) };
}

export function grantView({ verb, bucketPrefix, exact, keyPattern, fields }: FilledGrant): View {
  return { verb, bucketPrefix, exact, keyPattern, fields: fields?.map(({ field, is }) => ({ field, is })) };
}

/** Throws 404. */
function roleNamed(api: Api, id: string): AccessRole {
  const role = check(name, id, "bad-role");
  const builtIn = BUILT_IN.get(role);
  const found = builtIn ? { role, grants: [...builtIn] } : stateOf(api).roles.get(role);
  if (!found) throw new ProblemError("no-such-role", `there is no role ${role}`, { status: 404 });
  return found;
}

/** `GET /v1/roles/{id}/history`: the current version, then the earlier ones that are kept. */
export function roleHistory(api: Api, call: HttpRequest, id: string): Response {
  checkParameters(parseQuery(call.search), []);
  const current = roleNamed(api, id);
  const history = [current, ...(current.history ?? [])].map(
    (accessRole): View => ({
      version: versionOfRole(accessRole),
      grants: accessRole.grants.map(grantView),
      by: accessRole.set?.by ?? null,
      reason: accessRole.set?.reason ?? null,
      at: accessRole.set ? rfc3339(accessRole.set.atMs) : null,
    }),
  );
  const headers = { etag: versionTag(versionOfRole(current)) };
  return jsonResponse(api, call, { role: current.role, history }, { headers });
}

/** `POST /v1/roles/{id}/try`: evaluates test cases and explains each decision. Changes nothing, and reads no record. */
export async function tryRole(api: Api, call: HttpRequest, id: string): Promise<Response> {
  checkParameters(parseQuery(call.search), []);
  const request = check(trialRequestSchema, await readSmallJson(call, BODY_BYTES), "bad-trial");
  const tried = request.grants ?? roleNamed(api, id).grants;
  const cases = (await tryCases(api.env.timers, tried, request.cases)).map(({ json }) => json);
  return jsonResponse(api, call, { role: id, cases });
}

/** `PUT /v1/roles/{id}`: changes a role. Everyone with the role has the new rights at once. */
export async function putRole(api: Api, call: HttpRequest, id: string): Promise<Response> {
  const query = parseQuery(call.search);
  checkParameters(query, ["timeoutMs", "dryRun"]);
  const isDryRun = flagOf(query, "dryRun");
  const forwarded = redirectToLeader(api, call);
  if (forwarded) return forwarded;
  const role = ownRole(id);
  const { grants, cases = [] } = check(roleRequestSchema, await readSmallJson(call, BODY_BYTES), "bad-role");
  if (cases.some(({ expect }) => expect === undefined))
    throw new ProblemError("bad-role", "each case must say what it expects: allow or deny", { status: 400 });
  const failed = (await tryCases(api.env.timers, grants, cases))
    .map(({ verdict }) => verdict)
    .filter(({ passed }) => !passed);
  if (failed.length > 0)
    throw new ProblemError(
      "cases-failed",
      `${failed.length} of ${cases.length} cases fail: role ${role} stays as it is`,
      {
        status: 409,
        members: { failed },
      },
    );
  const state = stateOf(api);
  const tooEarly = hasFeature(state, "exactBuckets") ? null : exactRightRefusal(grants);
  if (tooEarly !== null) throw new ProblemError("level-not-final", tooEarly, { status: REFUSALS["level-not-final"] });
  mustStayApart(state, { roles: new Map(state.roles).set(role, { role, grants }) });
  const change = { kind: "set-role", role, grants } as const;
  const [before, after] = [(state.roles.get(role)?.grants ?? []).map(grantText), grants.map(grantText)];
  const view = {
    role,
    grants: grants.map(grantView),
    added: after.filter((right) => !before.includes(right)),
    removed: before.filter((right) => !after.includes(right)),
  };
  if (isDryRun)
    return jsonResponse(api, call, { ...view, dryRun: true, version: dryRunChange(api, call, role, change) });
  const version = await commitChange(api, call, change);
  return jsonResponse(api, call, { ...view, version }, { headers: { etag: versionTag(version) } });
}

/** Throws the refusal that the change would get in this node's state. Returns the role's current version. */
function dryRunChange(api: Api, call: HttpRequest, role: string, change: ProposedChange): number {
  const state = stateOf(api);
  const proposal = proposalOf(api, call, change);
  const command = {
    ...proposal,
    id: "dry-run-",
    basis: state.version,
    level: levelNeeded(proposal),
    atMs: 0,
  } as Command;
  const { result } = apply({ state, recent: { entries: [], floor: 0 } }, state.version + 1, command);
  if (!result.ok) throw new ProblemError(result.slug, result.message, { status: result.status });
  return versionOfRole(state.roles.get(role));
}

export async function deleteRole(api: Api, call: HttpRequest, id: string): Promise<Response> {
  checkWrite(call);
  const forwarded = redirectToLeader(api, call);
  if (forwarded) return forwarded;
  await commitChange(api, call, { kind: "set-role", role: ownRole(id), grants: null });
  return new Response(null, { status: 204, headers: baseHeaders(api, call) });
}

function ownRole(id: string): string {
  const role = check(name, id, "bad-role");
  if (BUILT_IN.has(role))
    throw new ProblemError("built-in-role", `${role} is built in and stays as it is: choose another name`, {
      status: 409,
    });
  return role;
}

const SLUG = "issuers-share-records";

/** Throws if the change would give users of two issuers, or tokens and users, access to the same records. */
export function mustStayApart(before: Rights, change: Partial<Rights>): void {
  const why = newlyShared(before, { ...before, ...change });
  if (why !== null) throw new ProblemError(SLUG, why, { status: REFUSALS[SLUG] });
}
