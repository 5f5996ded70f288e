import { prefersMinimal } from "../../../db/records/codecs.ts";
import type { HttpRequest } from "../../listener/request.ts";

/** The value of the header `Preference-Applied` if the new value is left out of an answer. */
export const MINIMAL = "return=minimal";

/** Does the client want an answer without the new value (RFC 7240)? */
export function wantsMinimal({ headers }: Pick<HttpRequest, "headers">): boolean {
  return prefersMinimal(headers.get("prefer") ?? "");
}
