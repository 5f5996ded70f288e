import type { MemoryAccount } from "./memory-account.ts";

// Admits new connections. Open ones have no claims, because thousands of idle ones would fill the account of a node that has room for
// them. They show as overhead once the process is larger than its plan (memory-guard.ts).

/** Measured: the socket, its parser and a request that waits. */
const CONNECTION_BYTES = 16 * 2 ** 10;
/** A port may always have this many. */
export const GRANTED_CONNECTIONS = 512;

/** @param open the connections that the port has already */
export function hasRoomForConnection(account: MemoryAccount, open: number): boolean {
  if (open < GRANTED_CONNECTIONS) return true;
  // The guard measures the process only when the account grants memory.
  const claim = account.claim("requests");
  claim.resize(CONNECTION_BYTES);
  claim.release();
  return account.bytesOf("overhead") === 0;
}
