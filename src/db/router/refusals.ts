import { z } from "zod";
import { fromUtf8, utf8 } from "../../kernel/bytes.ts";
import type { Message } from "../../runtime/transport/channels.ts";
import { problemOf } from "../problems.ts";

// Recognizes errors that concern one replica rather than the request, so that the router can try another holder.

/** With these errors a replica says that it has written nothing, and that another replica may succeed. */
const OF_REPLICA: ReadonlySet<string> = new Set([
  "disk-full",
  "disk-low",
  "overloaded",
  "damaged",
  "catching-up",
  "not-serving",
]);

export function isReplicaRefusal(slug: string | undefined): slug is string {
  return slug !== undefined && OF_REPLICA.has(slug);
}

export function slugOf(error: unknown): string | undefined {
  return problemOf(error)?.problem.type;
}

const problemBody = z.looseObject({ type: z.string(), detail: z.string() });

/** Undefined if the body is no problem document. */
export function problemIn(body: Uint8Array | string): z.infer<typeof problemBody> | undefined {
  try {
    const json = JSON.parse(typeof body === "string" ? body : fromUtf8(body));
    // Not the schema's output, which would reorder the fields.
    return problemBody.safeParse(json).success ? json : undefined;
  } catch {
    return undefined;
  }
}

/** Names the sender in a server error that this node passes on. The client would otherwise take "this node" for the node that it called. */
export function withSender(response: Message, node: string): Message {
  const isServerError = response.isLast && Number((response.head as { status?: unknown } | null)?.status) >= 500;
  const problem = isServerError && response.bytes ? problemIn(response.bytes) : undefined;
  if (!problem) return response;
  return { ...response, bytes: utf8(JSON.stringify({ ...problem, detail: `${node} responds: ${problem.detail}` })) };
}
