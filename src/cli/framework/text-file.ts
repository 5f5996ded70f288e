import { isUtf8 } from "node:buffer";
import { readFileSync } from "node:fs";
import { InputError } from "../../kernel/assert.ts";
import { utf8 } from "../../kernel/bytes.ts";
import { isJsonType, isTextType } from "../../kernel/content-types.ts";
import { textOf } from "../../kernel/text-encoding.ts";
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

/** Decodes a file, and adds its name to any error. */
function decoded(file: string | 0, bytes: Uint8Array): string {
  try {
    return textOf(bytes);
  } catch (error) {
    if (!(error instanceof InputError)) throw error;
    throw new CliError(EXIT.usage, `${nameOf(file)}: ${error.message}`);
  }
}

/** Returns the text of a file in UTF-8 or UTF-16, without its byte order mark; null if there is no such file. */
export function textIfThere(file: string | 0): string | null {
  const bytes = bytesIfThere(file);
  return bytes === null ? null : decoded(file, bytes);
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
  const isDecoded = isJsonType(type) || (isTextType(type) && !isUtf8(bytes));
  return { type, bytes: isDecoded ? utf8(decoded(file, bytes)) : bytes };
}
