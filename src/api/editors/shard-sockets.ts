import { z } from "zod";
import type { RowKey } from "../../storage/store.ts";

/** The ways from one client's socket to the shards of its bucket. Each shard that the client uses gets a *lane*: a socket of its own to a
 *  holder, where the protocol is served as for any client. What comes back goes to the client as it is. */
export interface ShardSockets {
  /** Sends a message to the shard of this document, and opens its lane if need be. */
  send(key: RowKey, message: Uint8Array): void;
  /** False if the client has used no document of that shard yet. */
  has(key: RowKey): boolean;
}

/** A Caller as it travels to a holder. */
export const callerSchema = z.object({
  editor: z.object({ author: z.string(), requestId: z.string().exactOptional() }),
  mayWrite: z.boolean(),
});
