import { fromBinaryString, toBinaryString } from "../../../kernel/binary-string.ts";
import { EMPTY_BYTES } from "../../../kernel/bytes.ts";
import { type Cryptography, hashOf } from "../../../runtime/env/cryptography.ts";
import { bodyIncomplete } from "../../listener/body.ts";
import { s3Error } from "./errors.ts";
import type { ChunkVerifier } from "./sigv4.ts";

const LINE_BYTES_MAX = 1_024;
/** The bytes of a signed chunk are passed on before its signature is checked. Clients send 64 KiB to 1 MiB. */
const SIGNED_BYTES_MAX = 16 * 2 ** 20;
const TRAILERS_MAX = 16;
const TRAILER_SIGNATURE = "x-amz-trailer-signature";
const LINE_FEED = 10;

/** Decodes an `aws-chunked` body: chunks that begin with their size and an optional signature, then an empty chunk, then trailers.
 *  The caller may use the bytes only after all were read without an error. */
export async function* unframed(
  hashing: Cryptography,
  source: AsyncIterator<Uint8Array>,
  check: ChunkVerifier | null,
  trailers: Map<string, string>,
): AsyncGenerator<Uint8Array> {
  const input = new Input(source);
  for (let size = -1; size !== 0;) {
    const line = await input.line();
    if (line === null) throw bodyIncomplete();
    const [, digits, signature = ""] = /^([0-9a-fA-F]{1,9})(?:;chunk-signature=(\w+))?$/.exec(line) ?? [];
    size = Number.parseInt(digits ?? "", 16);
    if (!(size <= (check ? SIGNED_BYTES_MAX : Number.POSITIVE_INFINITY))) throw badFraming();
    const hasher = check && hashing.hasher("sha256");
    for await (const part of input.take(size)) {
      hasher?.update(part);
      yield part;
    }
    if (hasher) check?.("PAYLOAD", hasher.digest(), signature);
    if (size > 0 && (await input.line()) !== "") throw badFraming();
  }
  for (let lines = 0, line = await input.line(); line !== null; line = await input.line()) {
    if (++lines > TRAILERS_MAX) throw badFraming();
    const colon = line.indexOf(":");
    if (colon > 0) trailers.set(line.slice(0, colon).toLowerCase(), line.slice(colon + 1).trim());
  }
  if (!check || trailers.size === 0) return;
  const lines = [...trailers].flatMap(([name, value]) => (name === TRAILER_SIGNATURE ? [] : [`${name}:${value}\n`]));
  check("TRAILER", hashOf(hashing, "sha256", fromBinaryString(lines.join(""))), trailers.get(TRAILER_SIGNATURE) ?? "");
}

function badFraming(): Error {
  return s3Error("InvalidRequest", "the body is not framed as aws-chunked, or a signed piece has more than 16 MiB");
}

class Input {
  readonly #source: AsyncIterator<Uint8Array>;
  #buffered: Uint8Array = EMPTY_BYTES;

  constructor(source: AsyncIterator<Uint8Array>) {
    this.#source = source;
  }

  /** False at the end. */
  async #fill(): Promise<boolean> {
    while (this.#buffered.length === 0) {
      const next = await this.#source.next();
      if (next.done) return false;
      this.#buffered = next.value;
    }
    return true;
  }

  #consume(length: number): Uint8Array {
    const part = this.#buffered.subarray(0, length);
    this.#buffered = this.#buffered.subarray(length);
    return part;
  }

  /** Null at the end. */
  async line(): Promise<string | null> {
    let text = "";
    while (!text.endsWith("\n") && (await this.#fill())) {
      const length = this.#buffered.indexOf(LINE_FEED) + 1 || this.#buffered.length;
      if (text.length + length > LINE_BYTES_MAX) throw badFraming();
      text += toBinaryString(this.#consume(length));
    }
    return text === "" ? null : text.trimEnd();
  }

  async *take(size: number): AsyncGenerator<Uint8Array> {
    for (let left = size; left > 0;) {
      if (!(await this.#fill())) throw bodyIncomplete();
      const part = this.#consume(left);
      left -= part.length;
      yield part;
    }
  }
}
