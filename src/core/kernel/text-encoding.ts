import { InputError } from "./assert.ts";
import { concatBytes, EMPTY_BYTES, fromUtf8, utf8 } from "./bytes.ts";

// Detects the encoding of text files and converts them to UTF-8. Windows programs and spreadsheets put a byte-order mark before UTF-8, or
// write UTF-16.

export type Encoding = "UTF-8" | "UTF-16LE" | "UTF-16BE";

const UTF8_MARK = [0xef, 0xbb, 0xbf];

/** What people take for text by its name, by its first bytes. */
const NO_TEXT: readonly (readonly [name: string, start: readonly number[]])[] = [
  ["gzip: unpack it first", [0x1f, 0x8b]],
  ["Zstandard: unpack it first", [0x28, 0xb5, 0x2f, 0xfd]],
  ["a ZIP archive, as .xlsx and .docx are: unpack it, or save it as text", [0x50, 0x4b, 0x03, 0x04]],
  ["UTF-32: save it as UTF-8", [0xff, 0xfe, 0x00, 0x00]],
  ["UTF-32: save it as UTF-8", [0x00, 0x00, 0xfe, 0xff]],
];
/** What is looked at to know what a file is, whatever pieces it comes in. Text may hold a control character by mistake; of other
 *  bytes every tenth is one. */
const START_BYTES = 512;
const BYTES_PER_CONTROL = 32;

function startsWith(bytes: Uint8Array, start: readonly number[]): boolean {
  return start.every((byte, i) => bytes[i] === byte);
}

/** Finds a text's encoding from its first bytes. Throws InputError `not-text`, which says what the file is instead. */
export function encodingOf(start: Uint8Array): Encoding {
  const other = NO_TEXT.find(([, bytes]) => startsWith(start, bytes));
  if (other) throw notText(other[0]);
  // What we read begins with a character of ASCII: without a mark, every other byte is 0 then.
  const [a, b, c, d] = start;
  if (startsWith(start, [0xff, 0xfe]) || (a && b === 0 && c && d === 0)) return "UTF-16LE";
  if (startsWith(start, [0xfe, 0xff]) || (a === 0 && b && c === 0 && d)) return "UTF-16BE";
  const looked = start.subarray(0, START_BYTES);
  if (looked.filter(isControl).length * BYTES_PER_CONTROL > looked.length) throw notText("some binary format");
  return "UTF-8";
}

function notText(what: string): InputError {
  return new InputError("not-text", `this is no text but ${what}`);
}

/** Tab, the line ends, form feed and the escape of colours are text. */
function isControl(byte: number): boolean {
  return byte < 0x09 || (byte > 0x0d && byte < 0x20 && byte !== 0x1b);
}

/** Turns a text that comes in pieces into UTF-8 without a byte-order mark. Bytes that aren't UTF-8 pass, because the caller knows in
 *  which line they are. */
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
    return this.#decode(encoding === "UTF-8" ? withoutMark(start) : start);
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

export function withoutMark(text: Uint8Array): Uint8Array {
  return startsWith(text, UTF8_MARK) ? text.subarray(UTF8_MARK.length) : text;
}

/** The text of a whole file, without its byte-order mark. Throws InputError `not-text`, or `not-utf8` with the number of the line. */
export function textOf(file: Uint8Array): string {
  const saved = new TextTranscoder();
  const text = concatBytes([saved.take(file), saved.end()]);
  try {
    return fromUtf8(text);
  } catch {
    throw new InputError("not-utf8", `line ${badLineOf(text)} ${NOT_UTF8}`);
  }
}

export const NOT_UTF8 =
  "is no UTF-8: the file was saved as Latin-1 (Windows-1252) or in another old encoding. Save it as UTF-8";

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
