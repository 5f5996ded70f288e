import type { Line } from "../../../db/api.ts";
import { concatBytes, EMPTY_BYTES } from "../../../kernel/bytes.ts";
import { TextTranscoder, withoutBom } from "../../../kernel/text-encoding.ts";
import { arrived } from "../../listener/body.ts";

export type { Line };

const NEWLINE = 10;

/** Splits a text into lines and leaves out blank ones. Each list holds the lines of one received chunk. The function keeps one
 *  chunk and at most `maxLineBytes` of an incomplete line in memory. It reads only on demand, so a slow consumer slows the
 *  sender. Throws InputError `not-text`. */
export async function* linesOf(
  body: { getReader(): ReadableStreamDefaultReader<Uint8Array> },
  maxLineBytes: number,
): AsyncGenerator<Line[]> {
  const reader = body.getReader();
  const text = new TextTranscoder();
  let pending: Uint8Array[] = [];
  let pendingBytes = 0;
  let number = 1;
  const take = (end: Uint8Array): Line[] => {
    const complete = pending.length === 0 ? end : concatBytes([...pending, end]);
    const bytes = pendingBytes + end.length > maxLineBytes ? null : trimLine(complete);
    pending = [];
    pendingBytes = 0;
    const line = { number: number++, bytes };
    return bytes?.length === 0 ? [] : [line];
  };
  const splitLines = (piece: Uint8Array): Line[] => {
    const lines: Line[] = [];
    let from = 0;
    for (let at = piece.indexOf(NEWLINE); at >= 0; at = piece.indexOf(NEWLINE, from)) {
      lines.push(...take(piece.subarray(from, at)));
      from = at + 1;
    }
    const rest = piece.subarray(from);
    pendingBytes += rest.length;
    if (pendingBytes > maxLineBytes) pending = [];
    else if (rest.length > 0) pending.push(rest.slice());
    return lines;
  };
  try {
    for (;;) {
      const { done, value } = await arrived(reader.read());
      if (done) break;
      yield splitLines(text.take(value));
    }
    yield splitLines(text.end());
    if (pendingBytes > 0) yield take(EMPTY_BYTES);
  } finally {
    await reader.cancel().catch(() => undefined); // the body has ended, or its sender is gone: nothing is left to read
  }
}

/** Removes the CR that some programs write before each LF, and the byte order mark that remains before each file that `cat` has
 *  joined. The result is empty if the line has only spaces. */
function trimLine(line: Uint8Array): Uint8Array {
  const text = withoutBom(line);
  let end = text.length;
  while (end > 0 && BLANKS.has(text[end - 1] as number)) end -= 1;
  return text.subarray(0, end);
}

/** The characters that JSON treats as space inside a line. */
const BLANKS: ReadonlySet<number> = new Set([0x20, 0x09, 0x0d]);
