import { setTimeout as sleep } from "node:timers/promises";
import type { ResponseAt } from "../../api/http/response-types.ts";
import type { WrittenGrant } from "../../security/auth/grant-text.ts";
import type { Problem } from "../framework/http-client.ts";
import { DEV_HOST, type DevPlan } from "./dev-plan.ts";
import { type ServedIssuer, serveTrialIssuer, TRIAL_AUDIENCE } from "./trial-issuer.ts";

/** The issuer's port comes after those of the first region: 7010 by default. */
const PORT_AFTER_BASE = 9;
export const TRIAL_ISSUER = "trial";
export const TRIAL_ROLE = "customer";
/** The rules of the example shop. */
export const TRIAL_GRANTS: readonly WrittenGrant[] = [
  { verb: "read", bucketPrefix: "shop", keyPattern: "product/" },
  { verb: "write", bucketPrefix: "shop", keyPattern: "stock/" },
  { verb: "write", bucketPrefix: "shop", keyPattern: "cart/{sub}/" },
];
const TIMEOUT_MS = 15_000;
const POLL_MS = 20;

/** Runs the dev cluster's trial issuer. Its keys come from the cluster's salt, so tokens survive restarts. Rejects if its port is taken. */
export function startDevIssuer({ basePort, salt }: DevPlan, registered?: Promise<void>): Promise<ServedIssuer> {
  return serveTrialIssuer(basePort + PORT_AFTER_BASE, salt, registered);
}

/** Resolves when each node that responds has an issuer, or after a timeout. */
export async function untilNodesHaveIssuer({ nodes }: DevPlan): Promise<void> {
  const signal = AbortSignal.timeout(TIMEOUT_MS);
  const lacksIssuer = async (url: string): Promise<boolean> => {
    const response = await fetch(`${url}/v1/issuers`, { signal });
    return ((await response.json()) as Partial<ResponseAt<"GET", "/v1/issuers">>).issuers?.length === 0;
  };
  for (const { url } of nodes) while (await lacksIssuer(url).catch(() => false)) await sleep(POLL_MS);
}

export function devIssuerUrl({ basePort }: DevPlan): string {
  return `http://${DEV_HOST}:${basePort + PORT_AFTER_BASE}`;
}

/** Configures the dev cluster to accept the issuer's tokens, and keeps the user's changes to the issuer or the role. Rejects with an Error
 *  that gives the reason. */
export async function nameDevIssuer({ basePort }: DevPlan, url: string): Promise<void> {
  const request = async <M extends string, P extends string>(
    method: M,
    path: P,
    data?: object,
  ): Promise<ResponseAt<M, `/v1/${P}`>> => {
    const response = await fetch(`http://${DEV_HOST}:${basePort}/v1/${path}`, {
      method,
      signal: AbortSignal.timeout(TIMEOUT_MS),
      ...(data && { headers: { "content-type": "application/json" }, body: JSON.stringify(data) }),
    });
    const body: unknown = await response.json();
    if (!response.ok) throw new Error((body as Problem).detail);
    return body as ResponseAt<M, `/v1/${P}`>;
  };
  const { issuers } = await request("GET", "issuers");
  if (issuers.some((issuer) => issuer.url === url)) return;
  const { roles } = await request("GET", "roles");
  if (!roles.some(({ role }) => role === TRIAL_ROLE))
    await request("PUT", `roles/${TRIAL_ROLE}`, { grants: TRIAL_GRANTS });
  const existing = issuers.find(({ issuer }) => issuer === TRIAL_ISSUER);
  await request("PUT", `issuers/${TRIAL_ISSUER}`, {
    url,
    audiences: [TRIAL_AUDIENCE],
    roles: existing?.roles ?? [TRIAL_ROLE],
  });
}
