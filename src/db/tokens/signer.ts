import { InputError } from "../../kernel/assert.ts";
import { fromBase64Url, Reader, Writer } from "../../kernel/bytes.ts";
import { MAC_BYTES, type Mac } from "../../kernel/mac.ts";

// The envelope that all kinds of token share: a version, a body and a MAC, as base64url.

/** The longest context or session token, in characters of base64url. A higher limit would fit more conflicts and partitions, but
 *  proxies drop requests with large headers. */
export const MAX_TOKEN_CHARS = 700;

/** The first byte of a token, unless its kind has further versions. */
export const VERSION = 1;

export type Purpose = "context" | "session" | "cursor" | "feed" | "receipt";

/** A token that is being written, after the other data that its MAC covers. Both share one buffer for speed: each response to a
 *  write carries two tokens. */
export interface Draft {
  readonly out: Writer;
  /** Where the token's own bytes begin. */
  readonly start: number;
}

/** The cluster's key for tokens. */
export interface SigningKey {
  readonly mac: Mac;
  readonly clusterId: string;
}

/** Signs and verifies the tokens of one purpose. A token is valid only for its cluster, purpose and scope. */
export class Signer {
  readonly #mac: Mac;
  readonly #purpose: Purpose;
  /** The prefix of the messages from which MACs are computed. */
  readonly #macPrefix: Uint8Array;
  readonly #refusalMessage: string;

  constructor({ mac, clusterId }: SigningKey, purpose: Purpose, refusalMessage: string) {
    this.#mac = mac;
    this.#purpose = purpose;
    this.#macPrefix = mac.begin().text(purpose).text(clusterId).finish();
    this.#refusalMessage = refusalMessage;
  }

  /** Begins a token with the data that its MAC covers in addition; the token's own bytes follow. */
  draft(scope: string): Draft {
    const out = new Writer().raw(this.#macPrefix).text(scope);
    return { out, start: out.length };
  }

  signIfFits(token: Draft, maxChars: number = MAX_TOKEN_CHARS): string | null {
    const bytes = token.out.length - token.start + MAC_BYTES;
    return Math.ceil((bytes * 4) / 3) > maxChars ? null : this.sign(token);
  }

  sign({ out, start }: Draft): string {
    return this.#mac.end(out).finishInto((bytes) => base64Url(bytes, start));
  }

  /** Like `verify`, for a kind of token that has only one version. */
  open(scope: string, text: string, maxChars: number): Reader {
    const { version, input } = this.verify(scope, text, maxChars);
    if (version !== VERSION) throw this.refusal();
    return input;
  }

  /** Returns a token's version, and a reader of its body. Throws `refusal()` unless the token is authentic. */
  verify(scope: string, text: string, maxChars: number): { version: number; input: Reader } {
    const bytes = text.length > maxChars ? new Uint8Array(0) : tryBase64Url(text);
    const signedBytes = bytes.length - MAC_BYTES;
    const isAuthentic =
      signedBytes > 0 && this.#mac.verify(this.draft(scope).out.raw(bytes, signedBytes), bytes, signedBytes);
    if (!isAuthentic) throw this.refusal();
    const input = new Reader(bytes, signedBytes);
    return { version: input.u8(), input };
  }

  refusal(): InputError {
    return new InputError(`bad-${this.#purpose}`, this.#refusalMessage);
  }
}

export function base64Url({ buffer, byteOffset, length }: Uint8Array, from: number): string {
  return Buffer.from(buffer, byteOffset + from, length - from).toString("base64url");
}

export function tryBase64Url(text: string): Uint8Array {
  try {
    return fromBase64Url(text);
  } catch {
    return new Uint8Array(0); // refused like any other forgery
  }
}
