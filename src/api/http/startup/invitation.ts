import type { Invitations } from "../../../cluster/bootstrap/invitations.ts";
import type { BootstrapRequest, BootstrapResponse } from "../../../cluster/bootstrap/messages.ts";
import { QUESTION_BYTES_MAX } from "../../../cluster/bootstrap/shared-secret.ts";
import { InputError } from "../../../core/kernel/assert.ts";
import { ProblemError } from "../../../core/kernel/problem-error.ts";
import { readBody } from "../../listener/body.ts";
import type { HttpRequest } from "../../listener/request.ts";

const SMALL = { bytes: QUESTION_BYTES_MAX, slug: "body-too-large", setting: "of this call" } as const;

/** Returns the encrypted answer to a node that looks for a cluster (`POST /cluster/invite`). If the question was not written with the
 *  cluster's secret, the connection is closed without an answer. */
export async function answerInvited(
  invitations: Invitations | undefined,
  call: HttpRequest,
  node: string,
  tell: (question: BootstrapRequest) => BootstrapResponse | Promise<BootstrapResponse>,
): Promise<Uint8Array<ArrayBuffer>> {
  const question = invitations && (await questionIn(call));
  const sealed = question ? await invitations.answer(question, node, tell) : null;
  if (sealed) return new Uint8Array(sealed);
  call.connection?.drop();
  // Only a client behind a proxy can read this: the same as for a path that isn't there.
  throw new ProblemError("not-found", "there is no such call: see /openapi.json");
}

async function questionIn(call: HttpRequest): Promise<Uint8Array | null> {
  try {
    return await readBody(call, SMALL);
  } catch (error) {
    if (error instanceof InputError) return null;
    throw error;
  }
}
