import { z } from "@hono/zod-openapi";
import { agreedIssuerSchema, type Issuer, issuerSchema, SKEW_MS_USUAL } from "../../../core/metadata/issuers.ts";
import { count, name } from "../../../core/metadata/schemas.ts";
import { sorted } from "../../../core/metadata/state.ts";
import { check, type View } from "../../../db/api.ts";
import { InputError } from "../../../kernel/assert.ts";
import { hasFeature } from "../../../kernel/features.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import { type IssuerChange, whyIssuerChangeIsRefused } from "../../../security/auth/issuer-changes.ts";
import { checkParameters, type HttpRequest, parseQuery } from "../../listener/request.ts";
import { type Api, baseHeaders, jsonResponse, rfc3339 } from "../handler/api.ts";
import { checkWrite, commitChange, readSmallJson, redirectToLeader, stateOf, versionTag } from "../handler/control.ts";
import { ensureBuiltInRole } from "./access.ts";
import { mustStayApart } from "./roles.ts";

// The handlers that manage the issuers whose JWTs authenticate users.

export const issuerRequestSchema = z
  .strictObject({ ...issuerSchema.shape, skewMs: issuerSchema.shape.skewMs.exactOptional() })
  .openapi("IssuerRequest", {
    description:
      "`url` is exactly what tokens have as `iss`. Without `keysUrl`, discovery finds the keys. An audience must be in `aud`, or in `client_id` or `azp` of a token without `aud`; `azp=VALUE` and `client_id=VALUE` name the claim. With `rolesClaim`, a user has only those of `roles` that this claim names; `slug(CLAIM)` compares its values in lower case, with `-` for other characters. `skewMs` is 60000 by default.",
  });

export const issuerView = z
  .object({
    ...agreedIssuerSchema.shape,
    keys: z
      .object({
        ids: z.array(z.string()),
        fetchedAt: z.string().nullable().openapi({ format: "date-time" }),
        problem: z.string().nullable().openapi({ description: "Why the last fetch has failed." }),
      })
      .openapi({ description: "The issuer's keys, as the responding node knows them." }),
  })
  .openapi("Issuer");
export const issuersView = z.object({ version: count, issuers: z.array(issuerView) }).openapi("Issuers");

/** Throws 403 if the change would lock its caller out, or open the cluster. */
export function checkIssuerChange(api: Api, call: HttpRequest, change: IssuerChange): void {
  if (api.config.clients !== "auto") return;
  const hasAdminToken = api.access.isAdminToken(api.credentials.shownBy(call));
  const why = whyIssuerChangeIsRefused(stateOf(api).issuers, change, hasAdminToken);
  if (why !== null) throw new InputError("forbidden", why);
}

/** `GET /v1/issuers`. */
export function listIssuers(api: Api, call: HttpRequest): Response {
  checkParameters(parseQuery(call.search), []);
  const { version, issuers } = stateOf(api);
  return jsonResponse(api, call, { version, issuers: sorted(issuers).map((issuer) => viewOf(api, issuer)) });
}

/** `GET /v1/issuers/{id}`. */
export function getIssuer(api: Api, call: HttpRequest, id: string): Response {
  checkParameters(parseQuery(call.search), []);
  const issuer = stateOf(api).issuers.get(check(name, id, "bad-issuer"));
  if (!issuer) throw new ProblemError("no-such-issuer", `there is no issuer ${id}`, { status: 404 });
  return jsonResponse(api, call, viewOf(api, issuer), { headers: { etag: versionTag(issuer.version) } });
}

/** `PUT /v1/issuers/{id}`. The response waits for this node's first fetch of the keys, so that a wrong URL is reported at once. */
export async function putIssuer(api: Api, call: HttpRequest, id: string): Promise<Response> {
  checkWrite(call);
  const forwarded = redirectToLeader(api, call);
  if (forwarded) return forwarded;
  const issuer = check(name, id, "bad-issuer");
  const trust = { skewMs: SKEW_MS_USUAL, ...check(issuerRequestSchema, await readSmallJson(call), "bad-issuer") };
  const state = stateOf(api);
  mustStayApart(state, { issuers: new Map(state.issuers).set(issuer, { ...trust, issuer, version: 0 }) });
  for (const role of trust.roles) await ensureBuiltInRole(api, call, role);
  const version = await commitChange(api, call, { kind: "set-issuer", issuer, trust });
  await api.issuers.keys.get(issuer)?.running;
  return jsonResponse(api, call, viewOf(api, { ...trust, issuer, version }), {
    headers: { etag: versionTag(version) },
  });
}

export async function deleteIssuer(api: Api, call: HttpRequest, id: string): Promise<Response> {
  checkWrite(call);
  const forwarded = redirectToLeader(api, call);
  if (forwarded) return forwarded;
  // This node's configuration may be out of date, so only the Raft log can tell whether the issuer is the last one.
  const unlessLast = api.config.clients === "auto" && hasFeature(stateOf(api), "lastIssuer");
  const issuer = check(name, id, "bad-issuer");
  await commitChange(api, call, { kind: "set-issuer", issuer, trust: null, ...(unlessLast && { unlessLast }) });
  return new Response(null, { status: 204, headers: baseHeaders(api, call) });
}

function viewOf({ issuers }: Api, issuer: Issuer): View {
  const { keys = [], fetchedAtMs = null, problem = null } = issuers.keys.get(issuer.issuer) ?? {};
  const fetchedAt = fetchedAtMs === null ? null : rfc3339(fetchedAtMs);
  return { ...issuer, keys: { ids: keys.map(({ kid = "" }) => kid), fetchedAt, problem } };
}
