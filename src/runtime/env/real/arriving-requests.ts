import type { IncomingMessage, ServerResponse } from "node:http";
import type { MemoryAccount } from "../memory-account.ts";
import { LARGE_BODY_BYTES } from "../responses.ts";

// Admits the requests whose bodies are still arriving. A handler counts only the body. But the objects around it stay for as long as the
// client sends, even if the handler has refused the body. A request that is refused here costs little more than its connection.

/** Measured with slow uploads: the Request, its streams, the handler's state and the last chunk. */
export const REQUEST_BYTES: number = 64 * 2 ** 10;
/** A fast client with a large body also fills the buffers of those streams. */
export const LARGE_REQUEST_BYTES: number = 256 * 2 ** 10;
/** These requests may always take this share of the account, so that their handlers can let them wait for room. */
const GRANTED_SHARE = 1 / 6;
/** Beyond that, those with large bodies leave this share free. Otherwise none of them might have room to finish. */
const SPARED_SHARE = 1 / 2;

/** False also if the body's size is unknown. */
export function hasSmallBody({ headers }: IncomingMessage): boolean {
  return Number(headers["content-length"]) <= LARGE_BODY_BYTES;
}

export class ArrivingRequests {
  readonly #account: MemoryAccount;
  #bytes = 0;

  constructor(account: MemoryAccount) {
    this.#account = account;
  }

  /** Counts a request until its body has arrived or its response has ended. Returns false if it doesn't fit. */
  admit(incoming: IncomingMessage, outgoing: ServerResponse): boolean {
    if (incoming.destroyed) return true; // it may have closed already
    const { bytesMax } = this.#account;
    const claim = this.#account.claim("requests");
    const isSmall = hasSmallBody(incoming);
    const isGranted = this.#bytes < GRANTED_SHARE * bytesMax;
    if (!isGranted && !claim.tryResize(isSmall ? REQUEST_BYTES : Math.floor(SPARED_SHARE * bytesMax))) return false;
    claim.resize(isSmall ? REQUEST_BYTES : LARGE_REQUEST_BYTES);
    this.#bytes += claim.bytes;
    const release = (): void => {
      this.#bytes -= claim.bytes;
      claim.release();
    };
    // A request of HTTP/2 closes only with its response.
    incoming.once("end", release).once("close", release);
    outgoing.once("close", release);
    return true;
  }
}
