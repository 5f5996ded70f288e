import { type MemoryAccount, SMALL_CLAIM_BYTES } from "./memory-account.ts";

// What a handler and the Env's HTTP server agree on about the memory of responses.

/** A body from this size on counts in the account while it waits for its client. A smaller one fits into the system's buffers. */
export const LARGE_BODY_BYTES: number = 2 ** 16;
/** The server drops stalled clients while less than this part of the account is free. No response needs more to be accepted. */
export const RESPONSES_SHARE: number = 1 / 4;

/** False if the response to a read should be refused, because there would be no room for it while it waits for its client. */
export function hasRoomForBody(account: MemoryAccount, bytes: number): boolean {
  if (bytes < LARGE_BODY_BYTES) return true;
  const claim = account.claim("requests");
  // Ask for more than a small claim, so that responses leave the reserve to small requests.
  const fits = claim.tryResize(Math.max(SMALL_CLAIM_BYTES + 1, Math.min(bytes, RESPONSES_SHARE * account.bytesMax)));
  claim.release();
  return fits;
}

/** The queues of links count as `replication`. They may take this part of the account before replies to other nodes are refused. */
const LINKS_SHARE = 1 / 2;

/** False if the reply to another node's read should be refused, because the links can't send as fast as replies are made. Other work
 *  that fills the account doesn't matter here, so that it can't hold up the streams of other nodes. */
export function hasRoomOnLinks(account: MemoryAccount, bytes: number): boolean {
  return bytes < LARGE_BODY_BYTES || account.bytesOf("replication") < LINKS_SHARE * account.bytesMax;
}

const paced = new WeakSet<Response>();

/** Asks the server to read each chunk of the body only when the socket has taken the previous one, and to close the connection as soon as
 *  the body fails. The body then knows what waits for its client. */
export function asPaced(response: Response): Response {
  paced.add(response);
  return response;
}

export function isPaced(response: Response): boolean {
  return paced.has(response);
}
