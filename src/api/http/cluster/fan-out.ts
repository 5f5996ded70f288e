import { GRANTS_HEADER, grantsText } from "../../../security/auth/principal.ts";
import type { HttpRequest } from "../../listener/request.ts";
import type { Api } from "../handler/api.ts";

// Asks other members for their pages, so that any node can answer for the whole cluster.

/** What a node says about itself, or why it doesn't. */
export type NodeReply = { readonly text: string } | { readonly why: string };

/** Asks a node, or this one, for one of its pages. The caller needs the same rights as if it asked there.
 *  @param evenIfWrong whether an answer that isn't 200 counts, too: a node that isn't well says so */
export async function askNode(
  api: Api,
  call: HttpRequest,
  node: string,
  target: string,
  evenIfWrong = false,
): Promise<NodeReply> {
  const grants = grantsText(call.caller);
  try {
    const headers = grants === null ? {} : { [GRANTS_HEADER]: grants };
    const { status, body } = await api.others.askNode(node, { target, headers });
    const text = typeof body === "string" ? body : new TextDecoder().decode(body ?? undefined);
    return status === 200 || evenIfWrong ? { text } : { why: `it answered ${status}` };
  } catch (error) {
    return { why: error instanceof Error ? error.message : String(error) };
  }
}

/** All members, this node included. Before this node knows the configuration, the nodes that hold the data. */
export function memberIds({ plane, replica }: Api): readonly string[] {
  return [...(plane.state?.members.keys() ?? replica.owners.all.map(({ id }) => id))].sort();
}
