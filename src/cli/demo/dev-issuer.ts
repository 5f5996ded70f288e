import { DEV_HOST, type DevPlan } from "./dev-plan.ts";
import { type ServedIssuer, serveTrialIssuer, TRIAL_AUDIENCE } from "./trial-issuer.ts";

/** The issuer's port comes after those of the first region: 7010 by default. */
const PORT_AFTER_BASE = 9;
const ISSUER = "trial";
const ROLE = "customer";
/** The rules of the example shop. */
const GRANTS = [
  { verb: "read", bucketPrefix: "shop", keyPattern: "product/" },
  { verb: "write", bucketPrefix: "shop", keyPattern: "stock/" },
  { verb: "write", bucketPrefix: "shop", keyPattern: "cart/{sub}/" },
];
const TIMEOUT_MS = 15_000;

/** Runs the dev cluster's trial issuer. Its keys come from the cluster's salt, so tokens outlast a restart. Rejects if its port is taken. */
export function startDevIssuer({ basePort, salt }: DevPlan): Promise<ServedIssuer> {
  return serveTrialIssuer(basePort + PORT_AFTER_BASE, salt);
}

/** Lets the dev cluster accept the issuer's tokens. What its user has changed of the issuer or the role stays. Rejects with an Error that
 *  says why not. */
export async function nameDevIssuer({ basePort }: DevPlan, url: string): Promise<void> {
  const ask = async <T>(method: string, path: string, data?: object): Promise<T> => {
    const response = await fetch(`http://${DEV_HOST}:${basePort}/v1/${path}`, {
      method,
      signal: AbortSignal.timeout(TIMEOUT_MS),
      ...(data && { headers: { "content-type": "application/json" }, body: JSON.stringify(data) }),
    });
    const answer = (await response.json()) as T & { detail?: string };
    if (!response.ok) throw new Error(answer.detail);
    return answer;
  };
  const { issuers } = await ask<{ issuers: { issuer: string; url: string; roles: string[] }[] }>("GET", "issuers");
  if (issuers.some((one) => one.url === url)) return;
  const { roles } = await ask<{ roles: { role: string }[] }>("GET", "roles");
  if (!roles.some(({ role }) => role === ROLE)) await ask("PUT", `roles/${ROLE}`, { grants: GRANTS });
  const before = issuers.find(({ issuer }) => issuer === ISSUER);
  await ask("PUT", `issuers/${ISSUER}`, { url, audiences: [TRIAL_AUDIENCE], roles: before?.roles ?? [ROLE] });
}
