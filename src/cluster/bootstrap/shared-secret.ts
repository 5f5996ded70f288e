import type { Aead } from "../../core/kernel/aead.ts";
import { InputError } from "../../core/kernel/assert.ts";
import { fromHex, fromUtf8, toHex, utf8, Writer } from "../../core/kernel/bytes.ts";
import type { Sha256 } from "../../core/kernel/hashing.ts";
import { equalMacs, MAC_BYTES, Mac } from "../../core/kernel/mac.ts";
import { answerSchema, type BootstrapRequest, type BootstrapResponse, questionSchema } from "./messages.ts";

// Mutual authentication by a pre-shared key, for the bootstrap protocol.

/** Shorter secrets could be guessed from one recorded question. */
const CHARS_MIN = 32;
const CHARS_MAX = 1_024;
/** Longest question and answer. */
export const QUESTION_BYTES_MAX = 512;
export const ANSWER_BYTES_MAX = 8_192;

interface Crypto {
  readonly sha256: Sha256;
  readonly aead: Aead;
}

/** The secret by which nodes of one cluster recognise each other before they have certificates. It is never sent. A question carries a MAC,
 *  and the answer is encrypted by a key that follows from the secret and the question's nonce. So each side proves that it has the secret. */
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

  /** Returns the question as it is sent. */
  sign(question: BootstrapRequest): Uint8Array {
    return utf8(JSON.stringify({ ...question, mac: toHex(this.#macOf(question)) }));
  }

  /** Returns null unless somebody who has the secret wrote this question. */
  read(bytes: Uint8Array): BootstrapRequest | null {
    const { mac, ...rest } = objectIn(bytes) ?? {};
    const { data } = questionSchema.safeParse(rest);
    if (!data || typeof mac !== "string" || !/^[0-9a-f]{32}$/.test(mac)) return null;
    return equalMacs(this.#macOf(data), fromHex(mac)) ? data : null;
  }

  seal(question: BootstrapRequest, answer: BootstrapResponse): Uint8Array {
    const key = this.#keyFor("answer", question.nonce);
    return this.#crypto.aead.seal(key, utf8(JSON.stringify(answer)), utf8(question.node));
  }

  /** Returns null unless somebody who has the secret answered this very question. */
  open(question: BootstrapRequest, sealed: Uint8Array): BootstrapResponse | null {
    const plain = this.#crypto.aead.open(this.#keyFor("answer", question.nonce), sealed, utf8(question.node));
    return (plain && answerSchema.safeParse(objectIn(plain)).data) ?? null;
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
    return null; // bytes of somebody who doesn't speak this
  }
}
