import type { Api } from "../handler/api.ts";
import { get, type Method, type Route, type RouteBase } from "../handler/route.ts";
import {
  apiTokenRequestSchema,
  limitsRequestSchema,
  loginSchema,
  ofClusterSchema,
  renewSchema,
  rotateSchema,
} from "../handler/schemas.ts";
import {
  createApiToken,
  describeCaller,
  listApiTokens,
  login,
  logout,
  renewApiToken,
  revokeApiToken,
} from "./access.ts";
import { readAudit } from "./audit.ts";
import { checkIssuerChange, deleteIssuer, getIssuer, issuerRequestSchema, listIssuers, putIssuer } from "./issuers.ts";
import { deleteLimits, listLimits, putLimits } from "./limits.ts";
import {
  deleteRole,
  listRoles,
  putRole,
  roleHistory,
  roleRequestSchema,
  trialRequestSchema,
  tryRole,
} from "./roles.ts";
import { enableSecurity, finalizeSecurity, getAuthority, getSecurity, rotate } from "./security.ts";

// The routes for tokens, roles, issuers, limits, logins, the audit log and the cluster's certificates.

const JSON_BODY = "application/json";

/** Unlike other routes that change the cluster state, these don't list the control plane's refusals among their responses. */
function change(method: Method, path: string, summary: string, handle: Route["handle"]): RouteBase {
  const headers = ["If-Match", "Starling-Reason", "Starling-Forward"];
  return { method, path, summary, query: ["timeoutMs"], headers, answers: { 200: summary }, handle };
}

/** The routes for the cluster's own authority, its certificates and its gossip keys. */
function securityRoutes(api: Api): Route[] {
  const path = "/cluster/security";
  const unfinished = "`rotation-unfinished`: who is behind; `no-authority-of-its-own`";
  return [
    {
      ...get(
        "/cluster/authority",
        "Returns the certificates of the authorities that nodes and clients trust, as PEM",
        (call) => getAuthority(api, call),
      ),
      id: "getAuthority",
      right: "open",
      types: ["application/x-pem-file"],
    },
    {
      ...get(path, "Lists authorities, gossip keys, and when the certificate of each member expires", (call) =>
        getSecurity(api, call),
      ),
      id: "getSecurity",
      right: "known",
      response: "security.security",
    },
    {
      ...change(
        "post",
        path,
        "Makes certificates for a cluster that has none. Its nodes use them from their next start on",
        (call) => enableSecurity(api, call),
      ),
      id: "enableSecurity",
      right: "admin",
      response: "security.security",
      body: { [JSON_BODY]: ofClusterSchema },
      isBodyOptional: true,
      answers: { 200: "as GET /cluster/security", 409: "`secure-already`" },
    },
    {
      ...change(
        "post",
        `${path}/rotate`,
        "Begins to replace the authority, the certificates or the gossip key on all members",
        (call) => rotate(api, call),
      ),
      id: "rotateSecurity",
      right: "admin",
      response: "security.security",
      body: { [JSON_BODY]: rotateSchema },
      answers: { 200: "as GET /cluster/security", 307: "to a member that has the authority's key", 409: unfinished },
    },
    {
      ...change("post", `${path}/finalize`, "Stops trusting all authorities except the newest one", (call) =>
        finalizeSecurity(api, call),
      ),
      id: "finalizeSecurity",
      right: "admin",
      response: "security.security",
      body: { [JSON_BODY]: ofClusterSchema },
      isBodyOptional: true,
      answers: { 200: "as GET /cluster/security", 409: unfinished },
    },
  ];
}

function issuerRoutes(api: Api): Route[] {
  const path = "/v1/issuers/{id}";
  const missing = { 404: "`no-such-issuer`" };
  return [
    {
      ...get("/v1/issuers", "Lists the issuers whose JWTs sign users in", (call) => listIssuers(api, call)),
      id: "listIssuers",
      right: "admin",
      response: "security.issuersView",
    },
    {
      ...get(path, "Returns an issuer", (call, id) => getIssuer(api, call, id)),
      id: "getIssuer",
      right: "admin",
      response: "security.issuerView",
      answers: { 200: "the issuer, and its keys at this node", ...missing },
    },
    {
      ...change("put", path, "Accepts the JWTs of an issuer", (call, id) => putIssuer(api, call, id)),
      id: "putIssuer",
      right: "admin",
      authorize: (call, issuer) => checkIssuerChange(api, call, { issuer, isRemoval: false }),
      response: "security.issuerView",
      body: { [JSON_BODY]: issuerRequestSchema },
      answers: { 200: "as GET", 404: "`no-such-role`", 409: "`issuer-exists`, `issuers-share-records`" },
    },
    {
      ...change("delete", path, "Removes an issuer", (call, id) => deleteIssuer(api, call, id)),
      id: "deleteIssuer",
      right: "admin",
      authorize: (call, issuer) => checkIssuerChange(api, call, { issuer, isRemoval: true }),
      answers: { 204: "its users are signed out", ...missing, 409: "`last-issuer`" },
    },
  ];
}

const CREATED = { 201: "the secret, which is shown only once" };

/** The routes for tokens, roles, limits and logins. */
export function accessRoutes(api: Api): Route[] {
  const tokens = "/v1/tokens";
  return [
    {
      ...get(tokens, "Lists the tokens of clients, without their secrets", (call) => listApiTokens(api, call)),
      id: "listTokens",
      right: "admin",
      response: "config.apiTokens",
    },
    {
      ...change("post", tokens, "Makes a token for a client", (call) => createApiToken(api, call)),
      id: "createToken",
      right: "admin",
      response: "config.apiTokenMade",
      body: { [JSON_BODY]: apiTokenRequestSchema },
      answers: { ...CREATED, 409: "`issuers-share-records`" },
    },
    {
      ...change(
        "post",
        `${tokens}/{id}/renew`,
        "Creates another token with the same roles; the old token is valid until it expires",
        (call, id) => renewApiToken(api, call, id),
      ),
      id: "renewToken",
      right: "admin",
      response: "config.apiTokenMade",
      body: { [JSON_BODY]: renewSchema },
      isBodyOptional: true,
      answers: { ...CREATED, 404: "`no-such-token`" },
    },
    {
      ...change("delete", `${tokens}/{id}`, "Revokes a token", (call, id) => revokeApiToken(api, call, id)),
      id: "revokeToken",
      right: "admin",
      answers: { 204: "the token is revoked", 404: "`no-such-token`" },
    },
    ...roleRoutes(api),
    ...issuerRoutes(api),
    ...securityRoutes(api),
    {
      ...get("/v1/audit", "Returns the lines of this node's audit log: who did what", (call) => readAudit(api, call)),
      id: "readAuditLog",
      right: "admin",
      query: ["since", "who", "what", "limit"],
      types: ["application/x-ndjson"],
    },
    {
      ...get("/v1/limits", "Lists the limits of callers at each node", (call) => listLimits(api, call)),
      id: "listLimits",
      right: "admin",
      response: "config.limits",
    },
    {
      ...change(
        "put",
        "/v1/limits/{id}",
        "Sets limits for callers with a role or label, or without a token",
        (call, id) => putLimits(api, call, id),
      ),
      id: "putLimits",
      right: "admin",
      response: "config.limitsSet",
      body: { [JSON_BODY]: limitsRequestSchema },
    },
    {
      ...change("delete", "/v1/limits/{id}", "Removes these limits", (call, id) => deleteLimits(api, call, id)),
      id: "deleteLimits",
      right: "admin",
      answers: { 204: "the limits are removed", 404: "`no-such-limits`" },
    },
    {
      ...get("/v1/login", "Returns the name and the rights of the caller", (call) => describeCaller(api, call)),
      id: "whoAmI",
      right: "caller",
      response: "config.caller",
    },
    {
      ...get("/v1/login", "Stores a token in a cookie, for the pages of this node", (call) => login(api, call)),
      id: "logIn",
      // Before a login there is no cookie yet.
      right: "open",
      response: "config.loggedIn",
      method: "post",
      body: { [JSON_BODY]: loginSchema },
    },
    {
      ...get("/v1/login", "Removes the cookie", (call) => logout(api, call)),
      id: "logOut",
      // At a logout the cookie may be invalid.
      right: "open",
      method: "delete",
      answers: { 204: "the cookie is removed" },
    },
  ];
}

function roleRoutes(api: Api): Route[] {
  const role = "/v1/roles/{id}";
  const sets = change(
    "put",
    role,
    "Sets what a role allows. This also changes the rights of all who have the role",
    (call, id) => putRole(api, call, id),
  );
  return [
    {
      ...get("/v1/roles", "Lists roles, with what they allow", (call) => listRoles(api, call)),
      id: "listRoles",
      right: "admin",
      response: "config.roles",
    },
    {
      ...sets,
      id: "putRole",
      right: "admin",
      response: "config.roleSet",
      query: ["timeoutMs", "dryRun"],
      body: { [JSON_BODY]: roleRequestSchema },
      answers: {
        ...sets.answers,
        409: "`cases-failed`, with the verdicts that `failed`; `built-in-role`, `issuers-share-records`, `level-not-final`",
      },
    },
    {
      ...change("delete", role, "Removes a role. No token may have it", (call, id) => deleteRole(api, call, id)),
      id: "deleteRole",
      right: "admin",
      answers: { 204: "the role is removed", 404: "`no-such-role`", 409: "`role-in-use`, `built-in-role`" },
    },
    {
      ...get(`${role}/history`, "Lists the last versions of a role, the newest first", (call, id) =>
        roleHistory(api, call, id),
      ),
      id: "getRoleHistory",
      right: "admin",
      response: "config.roleHistory",
      answers: { 200: "each version with who set it, when and why", 404: "`no-such-role`" },
    },
    {
      method: "post",
      path: `${role}/try`,
      id: "tryRole",
      right: "admin",
      response: "security.roleTried",
      summary: "Evaluates test cases against a role's grants or proposed ones, and says why. Changes nothing",
      body: { [JSON_BODY]: trialRequestSchema },
      answers: { 200: "a verdict for each case", 404: "`no-such-role`" },
      handle: (call, id) => tryRole(api, call, id),
    },
  ];
}
