import { InputError } from "./assert.ts";
import { concatBytes, EMPTY_BYTES, fromUtf8, utf8 } from "./bytes.ts";

// Decodes users' files by one rule: UTF-16 if the file begins with its byte order mark, otherwise the encoding that the
// user named, otherwise UTF-8. Bytes that are invalid in that encoding are an error.

const UTF8_BOM = [0xef, 0xbb, 0xbf];
const NEWLINE = 10;
/** How many bytes at the start of a file must be free of NUL, however the file is split into pieces. */
const START_BYTES = 512;

export const NOT_UTF8 =
  "is not UTF-8: the file was saved as Latin-1 (Windows-1252) or in another old encoding. Save it as UTF-8";

/** Returns the label of a file's encoding, for TextDecoder. */
export function encodingOf([first, second]: Uint8Array, named: string | null = null): string {
  if (first === 0xff && second === 0xfe) return "utf-16le";
  if (first === 0xfe && second === 0xff) return "utf-16be";
  return named ?? "utf-8";
}

/** Like `encodingOf`, but throws InputError `not-text` if the file's start has a NUL character. NUL is valid UTF-8, but
 *  none of our formats allows it. Without this check, an import would refuse each "line" of an archive separately. */
export function checkedEncodingOf(start: Uint8Array, named: string | null = null): string {
  const encoding = encodingOf(start, named);
  if (new TextDecoder(encoding).decode(start.subarray(0, START_BYTES)).includes("\0"))
    throw new InputError(
      "not-text",
      "this is not text, because it contains NUL bytes. Unpack an archive, and save a spreadsheet as CSV. " +
        "Save UTF-16 without a byte order mark as UTF-8",
    );
  return encoding;
}

function invalidText(encoding: string): InputError {
  return new InputError("not-text", `this is not valid ${encoding.toUpperCase()} text: save it as UTF-8`);
}

/** Returns the text of a whole file, without its byte order mark. Throws InputError `not-text`, or `not-utf8` with the
 *  number of the line. */
export function textOf(file: Uint8Array): string {
  const encoding = checkedEncodingOf(file);
  try {
    return new TextDecoder(encoding, { fatal: true }).decode(file);
  } catch {
    if (encoding !== "utf-8") throw invalidText(encoding);
    throw new InputError("not-utf8", `line ${badLineOf(file).line} ${NOT_UTF8}`);
  }
}

/** Finds the first line that isn't UTF-8, in bytes that have one. Returns its number and its range of bytes. */
export function badLineOf(bytes: Uint8Array, firstLine = 1): { line: number; from: number; to: number } {
  for (let line = firstLine, from = 0; ; line++) {
    const to = bytes.indexOf(NEWLINE, from) + 1 || bytes.length;
    if (to === bytes.length) return { line, from, to };
    try {
      fromUtf8(bytes.subarray(from, to));
    } catch {
      return { line, from, to };
    }
    from = to;
  }
}

/** Converts a streamed file to UTF-8 without a byte order mark. Unless an encoding is named, UTF-8 passes through
 *  unchecked, because the caller decodes each line and can refuse that line alone. Throws InputError `not-text`. */
export class TextTranscoder {
  readonly #named: string | null;
  /** The first bytes, until there are enough to check. */
  #start: Uint8Array | null = EMPTY_BYTES;
  #decoder: TextDecoder | null = null;

  constructor(named: string | null = null) {
    this.#named = named;
  }

  /** Takes the next piece, and returns what is ready. */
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
    const encoding = checkedEncodingOf(start, this.#named);
    if (encoding === "utf-8" && this.#named === null) return withoutBom(start);
    this.#decoder = new TextDecoder(encoding, { fatal: true });
    return this.#decode(start);
  }

  #decode(bytes: Uint8Array, stream = true): Uint8Array {
    if (!this.#decoder) return bytes;
    try {
      return utf8(this.#decoder.decode(bytes, { stream }));
    } catch {
      throw invalidText(this.#decoder.encoding);
    }
  }
}

export function withoutBom(text: Uint8Array): Uint8Array {
  return UTF8_BOM.every((byte, i) => text[i] === byte) ? text.subarray(UTF8_BOM.length) : text;
}
