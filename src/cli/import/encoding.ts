import { isUtf8 } from "node:buffer";
import { TextTranscoder } from "../../kernel/text-encoding.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { preview } from "../output/output.ts";

/** Converts the bytes of a file to UTF-8. */
export async function* utf8Of(source: AsyncIterable<Uint8Array>, encoding: string | null): AsyncGenerator<Uint8Array> {
  const transcoder = new TextTranscoder();
  const decoder = encoding === null ? null : textDecoder(encoding);
  for await (const piece of source)
    yield decoder ? Buffer.from(decoder.decode(piece, { stream: true })) : transcoder.take(piece);
  yield decoder ? Buffer.from(decoder.decode()) : transcoder.end();
}

function textDecoder(encoding: string) {
  try {
    return new TextDecoder(encoding);
  } catch {
    throw new CliError(EXIT.usage, `no encoding is called ${preview(encoding)}: try windows-1252, or gb18030`);
  }
}

/** Decodes complete lines. Throws a CliError that names the first line that isn't UTF-8, because wrong characters would be stored. */
export function textOfLines(bytes: Uint8Array, firstLine: number): string {
  const text = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  if (isUtf8(text)) return text.toString();
  let line = firstLine;
  for (let from = 0; from < text.length; line++) {
    const end = text.indexOf(10, from) + 1 || text.length;
    if (!isUtf8(text.subarray(from, end))) break;
    from = end;
  }
  throw new CliError(
    EXIT.usage,
    `line ${line} is not UTF-8: save the file as UTF-8, or name its encoding, such as --encoding windows-1252`,
  );
}
