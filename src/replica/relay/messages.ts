import { z } from "zod";
import { type NodeId, parseNodeId } from "../../kernel/ids.ts";
import { bytes, count, MAX_PARTITIONS, text } from "../../runtime/transport/frames.ts";
import { defineRpc } from "../../runtime/transport/rpc.ts";
import { OWNERS_MAX, type Owner } from "../types/replica-set.ts";

// The schemas of the relay protocol. All of it travels on the link that the receiver has opened, so a receiver needs no
// open port.

const nodes = z.array(text.transform((name) => parseNodeId(name))).max(OWNERS_MAX);

/** A note of the receiver: whose entries and whose watermarks it wants on this link from now on. */
export const subscriptionNote = z.object({ entries: nodes, watermarks: nodes });
export type Subscription = z.infer<typeof subscriptionNote>;

/** The source requests the receiver's vectors (sync/vector-diff.ts). */
export const STREAM_START = defineRpc("stream-start", z.object({ writers: nodes, question: bytes }), bytes);

export const sourceNote = z.union([
  /** A bit for each owner, in the order of their names: the writers that the sender can relay. */
  z.object({ owners: count, offers: bytes }),
  /** Watermarks of other writers, each with its age. The note left `sincePingMs` after the sender's last pong. */
  z.object({ sincePingMs: count, watermarks: z.array(z.tuple([text, count, bytes])).max(OWNERS_MAX) }),
]);

/** The node responds as soon as it has these entries, which come to it over a relay. `lacking`: the partitions in which
 *  they did not come in time. */
export const AWAIT_ENTRIES = defineRpc(
  "await",
  z.object({ seen: z.array(z.tuple([count, bytes])).max(MAX_PARTITIONS) }),
  z.object({ lacking: z.array(count).max(MAX_PARTITIONS) }),
);

function namesInOrder(owners: readonly Owner[]): NodeId[] {
  return owners.map(({ id }) => id).sort();
}

export function bitsOf(chosen: ReadonlySet<NodeId>, owners: readonly Owner[]): Uint8Array {
  const bits = new Uint8Array(Math.ceil(owners.length / 8));
  for (const [i, node] of namesInOrder(owners).entries())
    if (chosen.has(node)) bits[i >> 3] = (bits[i >> 3] ?? 0) | (1 << (i % 8));
  return bits;
}

export function chosenBy(bits: Uint8Array, owners: readonly Owner[]): Set<NodeId> {
  return new Set(namesInOrder(owners).filter((_, i) => (bits[i >> 3] ?? 0) & (1 << (i % 8))));
}
