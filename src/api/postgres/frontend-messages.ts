import { BufferReader } from "pg-protocol/dist/buffer-reader";
import { InputError } from "../../kernel/assert.ts";

/** The longest first message: user, database and settings. */
const START_BYTES_MAX = 10_000;
/** The longest message with a password. The longest token has half of this. */
const PASSWORD_BYTES_MAX = 2 ** 15;
/** The longest other message: a statement with its parameters. */
export const BYTES_MAX: number = 2 ** 21;

/** Requests that a client can send before it logs in. Their codes take the place of the version in the first message. */
export const TLS_REQUEST = 80_877_103;
export const GSS_REQUEST = 80_877_104;
export const CANCEL = 80_877_102;

export interface Message {
  /** One letter; "" before the session has begun. */
  readonly type: string;
  readonly body: BufferReader;
}

/** Splits the bytes from a client into messages. */
export class FrontendMessageReader {
  #buffer: Buffer = Buffer.alloc(0);
  /** False until the session begins: the messages before that have no letter. */
  hasBegun = false;
  /** True while the next message must be a password, so that nobody can take much memory without one. */
  awaitsPassword = false;
  /** The bytes of a discarded message that haven't arrived yet. */
  #skippedBytes = 0;

  /** The bytes that `next` hasn't returned yet. */
  get unreadBytes(): number {
    return this.#buffer.length;
  }

  push(received: Uint8Array): void {
    const bytes = received.subarray(this.#skippedBytes);
    this.#skippedBytes -= received.length - bytes.length;
    this.#buffer = this.#buffer.length === 0 ? Buffer.from(bytes) : Buffer.concat([this.#buffer, bytes]);
  }

  /** The next complete message, or null if it hasn't arrived completely. Throws InputError `bad-message` if its length is
   *  invalid. */
  next(): Message | null {
    const letter = this.hasBegun ? 1 : 0;
    if (this.#buffer.length < letter + 4) return null;
    const length = this.#buffer.readUInt32BE(letter);
    const max = this.awaitsPassword ? PASSWORD_BYTES_MAX : this.hasBegun ? BYTES_MAX : START_BYTES_MAX;
    if (length < (this.hasBegun ? 4 : 8) || length > max)
      throw new InputError("bad-message", `a message of ${length} bytes: at most ${max} are taken`);
    const end = letter + length;
    if (this.#buffer.length < end) return null;
    const type = this.#buffer.toString("latin1", 0, letter);
    const body = new BufferReader();
    // A slice of its own, so that nothing can read past the message's end.
    body.setBuffer(letter + 4, this.#buffer.subarray(0, end));
    const rest = this.#buffer.subarray(end);
    // A view of a short rest would keep a long message alive.
    this.#buffer = rest.length < end ? Buffer.from(rest) : rest;
    return { type, body };
  }

  /** Discards the incomplete message, whose letter and length have arrived, and returns its letter. */
  discard(): string {
    const type = this.#buffer.toString("latin1", 0, 1);
    this.#skippedBytes = 1 + this.#buffer.readUInt32BE(1) - this.#buffer.length;
    this.#buffer = Buffer.alloc(0);
    return type;
  }
}
