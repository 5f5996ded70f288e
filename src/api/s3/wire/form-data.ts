import { concatBytes, fromUtf8, utf8 } from "../../../kernel/bytes.ts";
import { bodyIncomplete } from "../../listener/body.ts";
import { s3Error } from "./errors.ts";

/** Kept small, because a node reads the fields before it has authenticated the sender. */
export const FIELDS_BYTES_MAX: number = 64 * 2 ** 10;
const LINE_END = utf8("\r\n");
const HEAD_END = utf8("\r\n\r\n");

export interface Form {
  /** By names in lower case. */
  readonly fields: ReadonlyMap<string, string>;
  readonly fileName: string;
  readonly file: AsyncIterable<Uint8Array>;
}

/** Reads `multipart/form-data` up to the field `file`. As in S3, fields after the file are ignored. */
export async function readForm(source: AsyncIterator<Uint8Array>, contentType: string): Promise<Form> {
  const [, boundary] = /;\s*boundary="?([^";]{1,70})/i.exec(contentType) ?? [];
  if (boundary === undefined) throw malformed("its Content-Type names no boundary");
  const delimiter = utf8(`\r\n--${boundary}`);
  // The first boundary has no line before it.
  let rest: Uint8Array = LINE_END;
  async function* upTo(pattern: Uint8Array): AsyncGenerator<Uint8Array> {
    for (;;) {
      const at = indexOf(rest, pattern);
      const part = rest.subarray(0, at < 0 ? Math.max(0, rest.length - pattern.length) : at);
      rest = rest.subarray(at < 0 ? part.length : at + pattern.length);
      yield part;
      if (at >= 0) return;
      const next = await source.next();
      if (next.done) throw bodyIncomplete();
      rest = concatBytes([rest, next.value]);
    }
  }
  let bytesLeft = FIELDS_BYTES_MAX;
  const textUpTo = async (pattern: Uint8Array): Promise<string> => {
    const parts: Uint8Array[] = [];
    bytesLeft -= pattern.length;
    for await (const part of upTo(pattern)) {
      bytesLeft -= part.length;
      if (bytesLeft < 0) throw malformed("the fields before the file have more than 64 KiB");
      parts.push(part);
    }
    return fromUtf8(concatBytes(parts));
  };
  async function* file(): AsyncGenerator<Uint8Array> {
    yield* upTo(delimiter);
    // A digest of the request is verified at the end of its body.
    while (!(await source.next()).done);
  }
  await textUpTo(delimiter);
  for (const fields = new Map<string, string>(); ;) {
    const head = await textUpTo(HEAD_END);
    const name = parameterIn(head, "name")?.toLowerCase();
    if (name === undefined || fields.has(name)) throw malformed("each field needs a unique name");
    if (name === "file") return { fields, fileName: parameterIn(head, "filename") ?? "", file: file() };
    fields.set(name, await textUpTo(delimiter));
  }
}

/** Browsers put a value in quotes, and .NET doesn't. */
function parameterIn(head: string, wanted: string): string | undefined {
  for (const [, name = "", quoted, bare] of head.matchAll(/; *([\w*-]+)=(?:"([^"]*)"|([^";\s]+))/g))
    if (name.toLowerCase() === wanted) return quoted ?? bare;
  return undefined;
}

function indexOf(bytes: Uint8Array, pattern: Uint8Array): number {
  const first = pattern[0] as number;
  for (let at = bytes.indexOf(first); at >= 0; at = bytes.indexOf(first, at + 1))
    if (pattern.every((byte, i) => bytes[at + i] === byte)) return at;
  return -1;
}

function malformed(reason: string): Error {
  return s3Error("MalformedPOSTRequest", `the form can't be read: ${reason}`);
}
