import { InputError } from "./assert.ts";

/** The values of the `Prefer` header (RFC 7240) that nodes support. A node ignores an unknown preference, but
 *  refuses an unknown parameter. */
export type Preference = "return=minimal" | "default-level" | "session";

/** True if a `Prefer` header states this preference. If it gives one name several values, the first counts. */
export function isPreferred(header: string | null | undefined, preference: Preference): boolean {
  if (!header) return false;
  if (header === preference) return true;
  return statedIn(header, preference.split("=")[0]) === preference;
}

/** How long ago the client first sent this request. Throws InputError `bad-parameter`. */
export function retryAgeMsIn(header: string | null | undefined): number | undefined {
  const stated = header && /retry-age-ms/i.test(header) ? statedIn(header, "retry-age-ms") : undefined;
  if (stated === undefined) return undefined;
  const digits = /=(\d{1,15})$/.exec(stated)?.[1];
  if (!digits) throw new InputError("bad-parameter", "Prefer: retry-age-ms takes a whole number of milliseconds");
  return Number(digits);
}

function statedIn(header: string, name: string | undefined): string | undefined {
  const stated = header.split(",").map((preference) => preference.toLowerCase().replace(/;.*|[\s"]/g, ""));
  return stated.find((preference) => preference.split("=")[0] === name);
}
