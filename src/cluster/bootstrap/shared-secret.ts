import type { Aead } from "../../kernel/aead.ts";
import { InputError } from "../../kernel/assert.ts";
import { fromHex, fromUtf8, toHex, utf8, Writer } from "../../kernel/bytes.ts";
import type { Sha256 } from "../../kernel/hashing.ts";
import { equalMacs, MAC_BYTES, Mac } from "../../kernel/mac.ts";
import {
  type BootstrapRequest,
  type BootstrapResponse,
  bootstrapRequestSchema,
  bootstrapResponseSchema,
} from "./messages.ts";

// Mutual authentication by a pre-shared key, for the bootstrap protocol.

/** Shorter secrets could be guessed from one recorded request. */
const CHARS_MIN = 32;
const CHARS_MAX = 1_024;
/** Size limits of a request and a response. */
export const REQUEST_BYTES_MAX = 512;
export const RESPONSE_BYTES_MAX = 8_192;

interface Crypto {
  readonly sha256: Sha256;
  readonly aead: Aead;
}

/** The secret by which nodes of one cluster recognise each other before they have certificates. It is never sent. A request carries a MAC,
 *  and the response is encrypted with a key derived from the secret and the request's nonce. So each side proves that it has the secret. */
export class SharedSecret {
  readonly #crypto: Crypto;
  readonly #mac: Mac;
  readonly #text: string;

  /** Throws InputError `bad-secret` if the text is too short or too long. */
  constructor(text: string, crypto: Crypto) {
    this.#text = text.trim();
    if (this.#text.length < CHARS_MIN || this.#text.length > CHARS_MAX)
      throw new InputError(
        "bad-secret",
        `the secret of a cluster has ${CHARS_MIN} to ${CHARS_MAX} characters: \`openssl rand -hex 32\` makes one`,
      );
    this.#crypto = crypto;
    this.#mac = new Mac(crypto.sha256, this.#keyFor("question", ""));
  }

  /** Returns the encoded request with its MAC. */
  sign(request: BootstrapRequest): Uint8Array {
    return utf8(JSON.stringify({ ...request, mac: toHex(this.#macOf(request)) }));
  }

  /** Returns null unless the request was signed with the secret. */
  read(bytes: Uint8Array): BootstrapRequest | null {
    const { mac, ...rest } = objectIn(bytes) ?? {};
    const { data } = bootstrapRequestSchema.safeParse(rest);
    if (!data || typeof mac !== "string" || !/^[0-9a-f]{32}$/.test(mac)) return null;
    return equalMacs(this.#macOf(data), fromHex(mac)) ? data : null;
  }

  encrypt(request: BootstrapRequest, response: BootstrapResponse): Uint8Array {
    const key = this.#keyFor("answer", request.nonce);
    return this.#crypto.aead.seal(key, utf8(JSON.stringify(response)), utf8(request.node));
  }

  /** Returns null unless the response was encrypted with the secret, for exactly this request. */
  open(request: BootstrapRequest, encrypted: Uint8Array): BootstrapResponse | null {
    const plain = this.#crypto.aead.open(this.#keyFor("answer", request.nonce), encrypted, utf8(request.node));
    return (plain && bootstrapResponseSchema.safeParse(objectIn(plain)).data) ?? null;
  }

  #keyFor(use: "question" | "answer", nonce: string): Uint8Array {
    return this.#crypto.sha256(new Writer().text(`starling ${use}`).text(this.#text).text(nonce).finish());
  }

  #macOf({ node, nonce, atMs, wants }: BootstrapRequest): Uint8Array {
    const signed = this.#mac.end(this.#mac.begin().text(node).text(nonce).uint(atMs).text(wants)).finish();
    return signed.slice(-MAC_BYTES);
  }
}

function objectIn(bytes: Uint8Array): Record<string, unknown> | null {
  try {
    const value: unknown = JSON.parse(fromUtf8(bytes));
    return typeof value === "object" && value !== null && !Array.isArray(value) ? { ...value } : null;
  } catch {
    return null; // the sender doesn't speak this protocol
  }
}
