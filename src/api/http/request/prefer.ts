import type { HttpRequest } from "./request.ts";

/** The value of the header `Preference-Applied` if the new value is left out of an answer. */
export const MINIMAL = "return=minimal";

/** Does the client want an answer without the new value (RFC 7240)? If it states several wishes, the first one counts. */
export function wantsMinimal({ headers }: Pick<HttpRequest, "headers">): boolean {
  const [, how] = /(?:^|,)\s*return\s*=\s*"?([\w-]+)/i.exec(headers.get("prefer") ?? "") ?? [];
  return how?.toLowerCase() === "minimal";
}
