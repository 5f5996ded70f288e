import type { Config } from "../../runtime/config/types.ts";
import type { HttpLimits } from "../../runtime/env/env.ts";

// The limits of the client port, from which those of the gateways' ports are derived.

/** An editor sends its whole document in one message. Messages that are somewhat too large are still read, because only then can the
 *  error name the refused document. */
export const MESSAGE_DOCUMENTS = 4;
/** Extra bytes for the document's address in the protocol, and for the sender. */
export const MESSAGE_ADDRESS_BYTES: number = 64 * 2 ** 10;

/** Uses getters, so that a listener sees limits that a reload has changed. */
export function clientLimits({ limits }: Config): HttpLimits {
  return {
    headerBytes: limits.headerBytes,
    get requestTimeoutMs() {
      return limits.requestTimeoutMs;
    },
    get idleTimeoutMs() {
      return limits.idleTimeoutMs;
    },
    get connections() {
      return limits.connections;
    },
    get messageBytes() {
      return MESSAGE_DOCUMENTS * limits.documentBytes + MESSAGE_ADDRESS_BYTES;
    },
  };
}
