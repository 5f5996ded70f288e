import { InputError } from "../../kernel/assert.ts";
import type { HttpRequest } from "./request.ts";

// Conditional writes (RFC 9110, 13). Only a handler can check a condition atomically with its write. Each port refuses the
// conditions of all other requests before a handler runs, because the client would take a success to mean that they held.
// No resource has a Last-Modified, so conditions on dates must be ignored.

const CONDITIONS = ["If-Match", "If-None-Match"] as const;

/** Throws `precondition-not-offered` if a request other than a read has a condition.
 *  @param instead the alternative that the error suggests */
export function refuseWriteConditions({ method, headers }: HttpRequest, instead = "leave the header out"): void {
  if (method === "GET" || method === "HEAD") return;
  const name = CONDITIONS.find((header) => headers.has(header.toLowerCase()));
  if (name) throw new InputError("precondition-not-offered", `this call takes no ${name}: ${instead}`);
}
