/** The preferences that nodes know (RFC 7240). Nodes of earlier releases ignore one, while they would refuse a parameter. */
export type Preference = "return=minimal" | "default-level" | "session";

/** True if a `Prefer` header states this preference. If it gives one name several values, the first counts. */
export function isPreferred(header: string | null | undefined, preference: Preference): boolean {
  if (!header) return false;
  if (header === preference) return true;
  const stated = header.split(",").map((one) => one.toLowerCase().replace(/;.*|[\s"]/g, ""));
  const [name] = preference.split("=");
  return stated.find((one) => one.split("=")[0] === name) === preference;
}
