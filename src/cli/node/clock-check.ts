import { formatSpan } from "../output/format.ts";

// Checks this machine's clock, because certificates that are made with a wrong clock can't be used.

const DAY_MS = 86_400_000;
/** The largest difference that counts as correct: answers give the time in whole seconds, and take a while. A synchronized clock is
 *  never this far off. */
const OFF_MS = 10_000;

/** Returns what is wrong with this clock; null if nothing is, as far as one can tell without another clock.
 *  @param version of this program, with the day on which it was built */
export function whyBehind(version: string, nowMs: number): string | null {
  const [, year, month, day] = /\+(\d{4})(\d\d)(\d\d)\./.exec(version) ?? [];
  const builtMs = Date.UTC(Number(year), Number(month) - 1, Number(day));
  if (!(nowMs < builtMs - DAY_MS)) return null;
  return `this machine's clock says ${new Date(nowMs).toISOString()}, which is before this program was built: set it right, or certificates end too early`;
}

/** Returns how this machine's clock differs from the node's; null if both show about the same time. @param date the date of its answer */
export function whyOff(date: string | null, url: string, nowMs: number): string | null {
  const offMs = nowMs - Date.parse(date ?? "");
  if (!(Math.abs(offMs) >= OFF_MS)) return null;
  const where = offMs > 0 ? "ahead of" : "behind";
  return `this machine's clock is ${formatSpan(Math.abs(offMs))} ${where} that of ${url}: set it right before the node starts`;
}

const REASONS: Readonly<Record<string, string>> = {
  CERT_NOT_YET_VALID: "isn't valid yet",
  CERT_HAS_EXPIRED: "has ended",
};

/** Returns why a node's certificate is refused, if a wrong clock may be the cause; otherwise null. @param code the error code of OpenSSL */
export function whyNotNow(code: string, nowMs: number): string | null {
  const reason = REASONS[code];
  if (reason === undefined) return null;
  const now = new Date(nowMs).toISOString();
  return `its certificate ${reason} by this machine's clock, which says ${now}. If that is right, the node's clock is or was wrong: its log says more`;
}
