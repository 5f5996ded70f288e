import type { Env } from "../../runtime/env/env.ts";
import type { MemoryAccount, MemoryPart } from "../../runtime/env/memory-account.ts";
import { type Finding, found, warning } from "./finding.ts";

// The health check of the node's memory account. It never fails, because a node that refuses some work still serves the rest.

/** The warning ends this long after the last refusal. */
export const QUIET_MS = 30_000;

/** The last refusal of a part: its number, and when the check first saw it. The node's health reports run the check every few
 *  seconds, whether or not anybody asks. */
type LastRefusals = Map<MemoryPart, { readonly refusals: number; readonly seenMs: number }>;
const lastRefusals = new WeakMap<MemoryAccount, LastRefusals>();

export function memoryFinding({ env }: { readonly env: Pick<Env, "account" | "clock"> }): Finding {
  const { account, clock } = env;
  const [usage, nowMs] = [account.usage(), clock.monotonicMs()];
  const last: LastRefusals = lastRefusals.get(account) ?? new Map();
  lastRefusals.set(account, last);
  for (const { part, refusals } of usage)
    if (refusals > (last.get(part)?.refusals ?? 0)) last.set(part, { refusals, seenMs: nowMs });
  const refusing = [...last].flatMap(([part, { seenMs }]) => (nowMs - seenMs < QUIET_MS ? [part] : []));
  if (refusing.length === 0) return found(true, "all work fits into memory");
  const holders = usage
    .filter(({ bytes }) => bytes > 0)
    .sort((a, b) => b.bytes - a.bytes)
    .map(({ part, bytes }) => `${part} ${mebibytes(bytes)}`);
  return warning(
    `work was refused or had to wait for memory in: ${refusing.join(", ")}. ` +
      `In use now, of ${mebibytes(account.bytesMax)}: ${holders.join(", ") || "nothing"}. ` +
      "Reduce that load, or give the node more memory",
  );
}

function mebibytes(bytes: number): string {
  return `${(bytes / 2 ** 20).toFixed(1)} MiB`;
}
