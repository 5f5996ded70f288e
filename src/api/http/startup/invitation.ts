import type { Invitations } from "../../../cluster/bootstrap/invitations.ts";
import type { BootstrapRequest, BootstrapResponse } from "../../../cluster/bootstrap/messages.ts";
import { REQUEST_BYTES_MAX } from "../../../cluster/bootstrap/shared-secret.ts";
import { InputError } from "../../../kernel/assert.ts";
import { readBody } from "../../listener/body.ts";
import type { HttpRequest } from "../../listener/request.ts";
import { unknownRoute } from "../unknown-route.ts";

const SMALL = { bytes: REQUEST_BYTES_MAX, slug: "body-too-large", setting: "of this call" } as const;

/** Returns the encrypted response to a node that is looking for a cluster (`POST /cluster/invite`). If the request was not made with the
 *  cluster's secret, the connection is closed without a response. */
export async function answerInvited(
  invitations: Invitations | undefined,
  call: HttpRequest,
  node: string,
  respond: (request: BootstrapRequest) => BootstrapResponse | Promise<BootstrapResponse>,
): Promise<Uint8Array<ArrayBuffer>> {
  const request = invitations && (await readRequest(call));
  const encrypted = request ? await invitations.answer(request, node, respond) : null;
  if (encrypted) return new Uint8Array(encrypted);
  call.connection?.drop();
  // Only a client behind a proxy sees this error. It is the same as for an unknown path.
  throw unknownRoute();
}

async function readRequest(call: HttpRequest): Promise<Uint8Array | null> {
  try {
    return await readBody(call, SMALL);
  } catch (error) {
    if (error instanceof InputError) return null;
    throw error;
  }
}
