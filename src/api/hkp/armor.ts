import { bigEndian } from "../../kernel/binary-cursor.ts";
import { fromBase64, toBase64 } from "../../kernel/bytes.ts";
import { TextTranscoder } from "../../kernel/text-encoding.ts";
import { malformed } from "./packets.ts";
import { atOnce, type Steps, slicesOf, TURN_BYTES } from "./throttle.ts";

// Encodes and decodes ASCII armor, the text form of OpenPGP (RFC 9580, section 6).

const BEGIN = /^-----BEGIN PGP ([A-Z ]+)-----$/;
/** The number of bytes in a line of 64 characters. */
const LINE_BYTES = 48;

/** The packets of a file, which may be binary or text. Throws InputError. */
export function packetBytesOf(file: Uint8Array): Uint8Array {
  return atOnce(unarmoring(file));
}

/** Decodes and joins all armored blocks of a text. Text between blocks is ignored, and so are checksums, as the RFC requires. */
export function* unarmoring(file: Uint8Array): Steps<Uint8Array> {
  const [first = 0, second = 0] = file;
  const hasByteOrderMark = (first === 0xef && second === 0xbb) || first + second === 0xff + 0xfe;
  if (first >= 0x80 && !hasByteOrderMark) return file;
  const [transcoder, decoder, blocks] = [new TextTranscoder(), new TextDecoder(), new Blocks(file.length)];
  let rest = "";
  for (const slice of slicesOf(file)) {
    yield slice.length;
    const lines = (rest + decoder.decode(transcoder.take(slice), { stream: true })).split(/[\r\n]+/);
    // Only base64 produces a line this long, and base64 can be split anywhere.
    rest = (lines.at(-1) as string).length > TURN_BYTES ? "" : (lines.pop() as string);
    blocks.take(lines);
  }
  blocks.take((rest + decoder.decode(transcoder.end())).split(/[\r\n]+/));
  return blocks.end();
}

/** Decodes lines as they arrive, without keeping an object for each line or block. */
class Blocks {
  readonly #bytes: Uint8Array;
  #length = 0;
  /** The end of the last complete block; null before the first block. */
  #completeLength: number | null = null;
  /** The base64 of the open block that isn't decoded yet; null between blocks. */
  #pending: string | null = null;
  /** Only checked at the end of a block, because the text of a signed message is a block that never ends. */
  #isDamaged = false;

  constructor(textBytes: number) {
    this.#bytes = new Uint8Array(Math.ceil((textBytes * 3) / 4));
  }

  take(lines: readonly string[]): void {
    for (const line of lines) this.#takeLine(line.trim());
    // Hold back the last group of four characters, because only the final group may have padding.
    if (this.#pending) this.#decode(this.#pending, 4 * Math.floor((this.#pending.length - 1) / 4), /^[A-Za-z0-9+/]*$/);
  }

  #takeLine(line: string): void {
    const kind = BEGIN.exec(line)?.[1];
    if (kind?.startsWith("PRIVATE")) throw secretSent();
    if (kind !== undefined) [this.#pending, this.#length, this.#isDamaged] = ["", this.#completeLength ?? 0, false];
    else if (this.#pending === null) return;
    else if (line.startsWith("-----END PGP ")) {
      this.#decode(this.#pending, this.#pending.length, /^[A-Za-z0-9+/]*={0,2}$/);
      if (this.#isDamaged)
        throw malformed(
          "a block is not valid base64: was it changed in transit, or sent in a form without escaping + and =?",
        );
      [this.#pending, this.#completeLength] = [null, this.#length];
    } else if (!line.includes(":") && !/^=[^=]{4}$/.test(line)) this.#pending += line;
  }

  #decode(pending: string, length: number, pattern: RegExp): void {
    const text = pending.slice(0, length);
    this.#pending = pending.slice(length);
    this.#isDamaged ||= length % 4 !== 0 || !pattern.test(text);
    if (this.#isDamaged) return;
    const bytes = fromBase64(text);
    this.#bytes.set(bytes, this.#length);
    this.#length += bytes.length;
  }

  end(): Uint8Array {
    if (this.#pending !== null) throw malformed("the text is cut off: a block has no line -----END PGP …");
    if (this.#completeLength === null) throw malformed("the text has no line -----BEGIN PGP PUBLIC KEY BLOCK-----");
    return this.#bytes.subarray(0, this.#completeLength);
  }
}

export function secretSent(): Error {
  return malformed("this is a secret key, and nothing of it was stored: send the output of `gpg --export`");
}

export function withArmor(bytes: Uint8Array): string {
  return atOnce(armoring(bytes));
}

/** Old versions of gpg need the checksum. */
export function* armoring(bytes: Uint8Array): Steps<string> {
  let [lines, crc] = ["", 0xb704ce];
  for (const slice of slicesOf(bytes, 1_024 * LINE_BYTES)) {
    yield slice.length;
    lines += toBase64(slice).replaceAll(/.{1,64}/g, "$&\n");
    crc = crc24(crc, slice);
  }
  const sum = toBase64(bigEndian(crc, 3));
  return `-----BEGIN PGP PUBLIC KEY BLOCK-----\n\n${lines}=${sum}\n-----END PGP PUBLIC KEY BLOCK-----\n`;
}

function crc24(initial: number, bytes: Uint8Array): number {
  let crc = initial;
  for (const byte of bytes) {
    crc ^= byte << 16;
    for (let bit = 0; bit < 8; bit++) crc = (crc << 1) ^ (crc & 0x800000 ? 0x1864cfb : 0);
  }
  return crc;
}
