import { InputError } from "./assert.ts";
import { concatBytes, EMPTY_BYTES, fromUtf8, utf8 } from "./bytes.ts";

// Detects the encoding of text files and converts them to UTF-8. Windows programs and spreadsheets put a byte-order mark before UTF-8, or
// write UTF-16.

export type Encoding = "UTF-8" | "UTF-16LE" | "UTF-16BE";

const UTF8_BOM = [0xef, 0xbb, 0xbf];

/** The magic numbers of formats that users mistake for text. */
const NON_TEXT_FORMATS: readonly (readonly [name: string, start: readonly number[]])[] = [
  ["gzip: unpack it first", [0x1f, 0x8b]],
  ["Zstandard: unpack it first", [0x28, 0xb5, 0x2f, 0xfd]],
  ["a ZIP archive, as .xlsx and .docx are: unpack it, or save it as text", [0x50, 0x4b, 0x03, 0x04]],
  ["UTF-32: save it as UTF-8", [0xff, 0xfe, 0x00, 0x00]],
  ["UTF-32: save it as UTF-8", [0x00, 0x00, 0xfe, 0xff]],
];
/** How many bytes are inspected to detect the format, however the file is split into pieces. Text may contain a stray control character;
 *  in binary data, about every tenth byte is one. */
const START_BYTES = 512;
const BYTES_PER_CONTROL = 32;

function startsWith(bytes: Uint8Array, start: readonly number[]): boolean {
  return start.every((byte, i) => bytes[i] === byte);
}

/** Finds a text's encoding from its first bytes. Throws InputError `not-text`, which says what the file is instead. */
export function encodingOf(start: Uint8Array): Encoding {
  const other = NON_TEXT_FORMATS.find(([, bytes]) => startsWith(start, bytes));
  if (other) throw notText(other[0]);
  // Our inputs begin with ASCII characters, so in UTF-16 without a byte-order mark every other byte is 0.
  const [a, b, c, d] = start;
  if (startsWith(start, [0xff, 0xfe]) || (a && b === 0 && c && d === 0)) return "UTF-16LE";
  if (startsWith(start, [0xfe, 0xff]) || (a === 0 && b && c === 0 && d)) return "UTF-16BE";
  const sample = start.subarray(0, START_BYTES);
  if (sample.filter(isControl).length * BYTES_PER_CONTROL > sample.length) throw notText("some binary format");
  return "UTF-8";
}

function notText(what: string): InputError {
  return new InputError("not-text", `this is not text but ${what}`);
}

/** Tab, line ends, form feed and the escape character of ANSI colours count as text. */
function isControl(byte: number): boolean {
  return byte < 0x09 || (byte > 0x0d && byte < 0x20 && byte !== 0x1b);
}

/** Converts streamed text to UTF-8 without a byte-order mark. Invalid UTF-8 is passed through, because the caller can report the line
 *  that contains it. */
export class TextTranscoder {
  #start: Uint8Array | null = EMPTY_BYTES;
  #decoder: TextDecoder | null = null;

  /** Takes the next piece, and returns what is ready. Throws InputError `not-text`. */
  take(piece: Uint8Array): Uint8Array {
    if (this.#start === null) return this.#decode(piece);
    const start = this.#start.length === 0 ? piece : concatBytes([this.#start, piece]);
    if (start.length >= START_BYTES) return this.#begin(start);
    this.#start = start.slice();
    return EMPTY_BYTES;
  }

  /** Returns the rest after the last piece. */
  end(): Uint8Array {
    const begun = this.#start === null ? EMPTY_BYTES : this.#begin(this.#start);
    return this.#decoder ? concatBytes([begun, this.#decode(EMPTY_BYTES, false)]) : begun;
  }

  #begin(start: Uint8Array): Uint8Array {
    this.#start = null;
    const encoding = encodingOf(start);
    if (encoding !== "UTF-8") this.#decoder = new TextDecoder(encoding, { fatal: true });
    return this.#decode(encoding === "UTF-8" ? withoutBom(start) : start);
  }

  #decode(bytes: Uint8Array, stream = true): Uint8Array {
    if (!this.#decoder) return bytes;
    try {
      return utf8(this.#decoder.decode(bytes, { stream }));
    } catch {
      throw notText("damaged UTF-16: save it as UTF-8");
    }
  }
}

export function withoutBom(text: Uint8Array): Uint8Array {
  return startsWith(text, UTF8_BOM) ? text.subarray(UTF8_BOM.length) : text;
}

/** The text of a whole file, without its byte-order mark. Throws InputError `not-text`, or `not-utf8` with the number of the line. */
export function textOf(file: Uint8Array): string {
  const transcoder = new TextTranscoder();
  const text = concatBytes([transcoder.take(file), transcoder.end()]);
  try {
    return fromUtf8(text);
  } catch {
    throw new InputError("not-utf8", `line ${badLineOf(text)} ${NOT_UTF8}`);
  }
}

export const NOT_UTF8 =
  "is not UTF-8: the file was saved as Latin-1 (Windows-1252) or in another old encoding. Save it as UTF-8";

const NEWLINE = 10;

function badLineOf(text: Uint8Array): number {
  let line = 1;
  for (let from = 0; from < text.length; line++) {
    const end = text.indexOf(NEWLINE, from) + 1 || text.length;
    try {
      fromUtf8(text.subarray(from, end));
    } catch {
      break;
    }
    from = end;
  }
  return line;
}
