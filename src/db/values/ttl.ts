import { InputError } from "../../kernel/assert.ts";
import { parseTimeMs } from "../../kernel/parse-time.ts";
import type { ClientWrite } from "../../replica/api.ts";
import { parseDurationMs } from "../../runtime/config/units.ts";

// Parses and checks the TTLs and expiry times that clients give to records.

export const TTL_MS_MIN = 1;
export const TTL_MS_MAX: number = 3_650 * 86_400_000;

/** Reads a duration such as `90s`, `12h`, `30d`. Throws InputError `bad-ttl`. */
export function parseTtlMs(text: string): number {
  let ttlMs: number;
  try {
    ttlMs = parseDurationMs(text);
  } catch {
    throw new InputError("bad-ttl", "ttl must be a duration with a unit (ms, s, m, h, d), such as 90s or 12h, or none");
  }
  return checkTtlMs(ttlMs);
}

function checkTtlMs(ttlMs: number): number {
  if (!(ttlMs >= TTL_MS_MIN && ttlMs <= TTL_MS_MAX))
    throw new InputError("bad-ttl", "ttl must be between 1ms and 3650d");
  return ttlMs;
}

/** The lifetime that a write gives its record. */
export function lifeFrom(ttl: string | undefined): Pick<ClientWrite, "life"> {
  return ttl === undefined ? {} : { life: lifeOf(ttl === "none" ? null : parseTtlMs(ttl)) };
}

/** Like `lifeFrom`, for a TTL in milliseconds. Null: the record never expires. */
export function lifeOf(ttlMs: number | null): { readonly ttlMs: number } | null {
  return ttlMs === null ? null : { ttlMs: checkTtlMs(ttlMs) };
}

/** Reads an expiry time, which must name its zone. Throws InputError `bad-expires`. */
export function parseExpiresMs(text: unknown): number {
  const atMs = typeof text === "string" ? parseTimeMs(text, "zone", "expires", "bad-expires") : 0;
  if (!(atMs > 0)) throw new InputError("bad-expires", "expires must be a time such as 2026-11-30T09:00:00.000Z");
  return atMs;
}
