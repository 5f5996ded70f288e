import { concatBytes, equalBytes } from "../../src/kernel/bytes.ts";
import type { Sha256 } from "../../src/kernel/hashing.ts";
import { writeNodeState } from "../wire/messages.ts";
import { MsgpackWriter } from "../wire/msgpack.ts";
import type { PushPull, StreamMessage } from "../wire/stream.ts";

// Hashes of member tables. Memberlist compares tables by sending them whole, so an idle pool's traffic grows with N. Members that
// advertise support in a tag first get a hash of the table, in a user message on a stream, and respond with their own hash. Serf agents
// never get a hash, because they would log each one as an unknown message.

/** The tag of members that respond to such messages, and its value: the version of the hashing scheme. */
export const DIGEST_TAG = "digest";
export const DIGEST_VERSION = "1";

/** Message type of a hash. Serf's own types go up to 10. */
const DIGEST = 200;
/** A short hash is enough, because nobody gains by forging one: only members can, and they could also keep what they know to
 *  themselves. */
const DIGEST_BYTES = 16;

/** @param table rows and user state in an order that doesn't depend on the order of arrival */
export function digestOf({ nodes, userState }: PushPull, sha256: Sha256): Uint8Array {
  const out = new MsgpackWriter();
  for (const node of nodes) writeNodeState(out, node);
  return sha256(out.plain(userState).finish()).slice(0, DIGEST_BYTES);
}

export function digestMessage(digest: Uint8Array): Extract<StreamMessage, { type: "user" }> {
  return { type: "user", payload: concatBytes([Uint8Array.of(DIGEST), digest]) };
}

export function isDigest(message: StreamMessage): boolean {
  return message.type === "user" && message.payload.length === 1 + DIGEST_BYTES && message.payload[0] === DIGEST;
}

/** True if the response has the same digest, so the other member's table is equal. */
export function isSameTable(response: StreamMessage, digest: Uint8Array): boolean {
  return isDigest(response) && response.type === "user" && equalBytes(response.payload.subarray(1), digest);
}
