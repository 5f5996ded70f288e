import { fromUtf8 } from "../../kernel/bytes.ts";
import { badLineOf, checkedEncodingOf, TextTranscoder } from "../../kernel/text-encoding.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { preview } from "../output/output.ts";

// Decodes the input of an import. `encoding` is the value of `--encoding`, or null.

/** Converts the bytes of a file to UTF-8. Throws InputError `not-text`. */
export async function* utf8Of(source: AsyncIterable<Uint8Array>, encoding: string | null): AsyncGenerator<Uint8Array> {
  const transcoder = new TextTranscoder(knownEncoding(encoding));
  for await (const piece of source) yield transcoder.take(piece);
  yield transcoder.end();
}

/** Decodes the first bytes of a file, to find its format. Invalid bytes are reported later, with their line. Throws
 *  InputError `not-text`. */
export function textOfHead(head: Uint8Array, encoding: string | null): string {
  return new TextDecoder(checkedEncodingOf(head, knownEncoding(encoding))).decode(head);
}

/** Returns the standard name of an encoding. Throws a CliError if there is no such encoding. */
export function knownEncoding(encoding: string | null): string | null {
  if (encoding === null) return null;
  try {
    return new TextDecoder(encoding).encoding;
  } catch {
    throw new CliError(EXIT.usage, `no encoding is called ${preview(encoding)}: try windows-1252, or gb18030`);
  }
}

/** Decodes complete lines. Throws a CliError that names the first line that isn't UTF-8, because wrong characters would be stored. */
export function textOfLines(bytes: Uint8Array, firstLine: number): string {
  try {
    return fromUtf8(bytes);
  } catch {
    const { line } = badLineOf(bytes, firstLine);
    throw new CliError(
      EXIT.usage,
      `line ${line} is not UTF-8: save the file as UTF-8, or name its encoding, such as --encoding windows-1252`,
    );
  }
}
