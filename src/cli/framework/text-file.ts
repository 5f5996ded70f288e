import { readFileSync } from "node:fs";
import { InputError } from "../../kernel/assert.ts";
import { fromUtf8, utf8 } from "../../kernel/bytes.ts";
import { isJsonType, isTextType } from "../../kernel/content-types.ts";
import { encodingOf, textOf, withoutBom } from "../../kernel/text-encoding.ts";
import { CliError, EXIT } from "./exit.ts";

// Reads the files that commands are given, and handles their encodings and byte order marks.

/** Returns the bytes of a file, or of standard input (0); null if there is no such file. */
export function bytesIfThere(file: string | 0): Uint8Array | null {
  try {
    return readFileSync(file);
  } catch (error) {
    if (error instanceof Error && "code" in error && error.code === "ENOENT") return null;
    const why = error instanceof Error ? error.message : String(error);
    throw new CliError(EXIT.failed, `cannot read ${nameOf(file)}: ${why}`);
  }
}

function nameOf(file: string | 0): string {
  return file === 0 ? "standard input" : file;
}

/** Calls a function, and adds the name of the file to its errors. */
function withFileName<T>(file: string | 0, read: () => T): T {
  try {
    return read();
  } catch (error) {
    if (!(error instanceof InputError)) throw error;
    throw new CliError(EXIT.usage, `${nameOf(file)}: ${error.message}`);
  }
}

/** Returns the text of a file in UTF-8 or UTF-16, without its byte order mark; null if there is no such file. */
export function textIfThere(file: string): string | null {
  const bytes = bytesIfThere(file);
  return bytes === null ? null : withFileName(file, () => textOf(bytes));
}

/** Returns the text of a TOML file, which is always UTF-8. */
export function tomlOf(path: string, bytes: Uint8Array): string {
  return withFileName(path, () => {
    const encoding = encodingOf(bytes);
    if (encoding !== "UTF-8") throw new InputError("not-utf8", `from line 1 on it is ${encoding}. Save it as UTF-8`);
    return textOf(bytes);
  });
}

export const TEXT_TYPE = "text/plain; charset=utf-8";
const BYTES_TYPE = "application/octet-stream";

/** Returns the value in a file, with its content type. Without a given type, the bytes stay unchanged, and count as text only if they are
 *  UTF-8. With a type for text or JSON, UTF-16 is converted to UTF-8, and JSON loses its byte order mark, which it must not have. */
export function fileValue(
  file: string | 0,
  bytes: Uint8Array,
  type: string | null,
): { type: string; bytes: Uint8Array } {
  if (type === null) return { type: isUtf8(bytes) ? TEXT_TYPE : BYTES_TYPE, bytes };
  if (!isJsonType(type) && !isTextType(type)) return { type, bytes };
  if (isUtf8(bytes)) return { type, bytes: isJsonType(type) ? withoutBom(bytes) : bytes };
  return { type, bytes: withFileName(file, () => utf8(textOf(bytes))) };
}

function isUtf8(bytes: Uint8Array): boolean {
  try {
    fromUtf8(bytes);
    return true;
  } catch {
    return false; // the bytes have another encoding, or are binary
  }
}
