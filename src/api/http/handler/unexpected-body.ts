import { InputError } from "../../../kernel/assert.ts";
import { type BodyLimit, readBody } from "../../listener/body.ts";
import type { HttpRequest } from "../../listener/request.ts";

// A write that takes its options from the query must not ignore a body. For example, the sender of {"dryRun":true} doesn't
// expect the request to drop a bucket.

const LIMIT: BodyLimit = { bytes: 64 * 2 ** 10, slug: "body-too-large", setting: "this call takes no body" };
/** Some HTTP libraries send one of these with each POST. */
const ASKS_NOTHING = /^\s*(?:\{\s*\}|null)?\s*$/;

/** True unless the request certainly has no body. */
export function mayHaveBody({ body, source }: HttpRequest): boolean {
  return body ? body.length > 0 : Boolean(source?.body);
}

/** Rejects with `unexpected-body` if the request's body says anything. */
export async function refuseBody(call: HttpRequest): Promise<void> {
  call.body = await readBody(call, LIMIT);
  if (!ASKS_NOTHING.test(new TextDecoder().decode(call.body)))
    throw new InputError("unexpected-body", "this call takes no body: put its options into the query, as in ?dryRun");
}
