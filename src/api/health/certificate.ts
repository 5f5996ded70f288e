import { rfc3339 } from "../../db/values/rfc3339.ts";
import type { OwnCertificates } from "../../runtime/env/env.ts";

const DAY_MS = 86_400_000;
/** Enough time to get a new certificate where people must do that. */
const SOON_DAYS = 30;
const URGENT_DAYS = 7;

/** What health reports about a certificate: a warning 30 days before it expires, a more urgent one 7 days before, and a warning
 *  if a clock is or was wrong.
 *  @param lifeMs the lifetime of certificates that nodes renew by themselves: if that is short, the warning comes when two thirds
 *  of it are over */
export function certificateFinding(
  { beginsAtMs, expiresAtMs }: Pick<OwnCertificates, "beginsAtMs" | "expiresAtMs">,
  nowMs: number,
  lifeMs: number = Number.POSITIVE_INFINITY,
): { readonly ok: boolean; readonly detail: string } {
  if (beginsAtMs > nowMs) {
    const detail = `not valid before ${rfc3339(beginsAtMs)}: this node's clock is behind, or was ahead when it was made`;
    return { ok: false, detail };
  }
  const days = Math.floor((expiresAtMs - nowMs) / DAY_MS);
  const date = rfc3339(expiresAtMs);
  if (expiresAtMs - nowMs >= Math.min(SOON_DAYS * DAY_MS, lifeMs / 3))
    return { ok: true, detail: `good until ${date}` };
  const what = expiresAtMs < nowMs ? `expired at ${date}` : `expires in ${days} days, at ${date}`;
  const then = days < URGENT_DAYS ? "urgent: without a new one, peers and clients refuse this node" : "renew it";
  return { ok: false, detail: `${what}: ${then}` };
}
