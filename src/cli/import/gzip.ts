import { pipeline, Readable } from "node:stream";
import { createGunzip } from "node:zlib";
import { CliError, EXIT } from "../framework/exit.ts";

/** Exports shrink to a tenth or a fiftieth. A file that grows more than this was probably made to fill a disk: gzip can reach 1,000. */
const RATIO_MAX = 250;
/** Up to this size, a file may have any ratio. */
export const ANY_RATIO_BYTES: number = 64 * 1024 ** 2;

export function isGzip(head: Uint8Array): boolean {
  return head[0] === 0x1f && head[1] === 0x8b;
}

/** Unpacks gzip while it is read. Throws a CliError if it is damaged, or grows beyond the limit. */
export async function* gunzipped(packed: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  const gunzip = createGunzip({ chunkSize: 64 * 1024 });
  // What fails is thrown by the loop.
  pipeline(Readable.from(packed), gunzip, () => {});
  let bytes = 0;
  try {
    for await (const piece of gunzip as AsyncIterable<Uint8Array>) {
      bytes += piece.length;
      if (bytes > ANY_RATIO_BYTES && bytes > RATIO_MAX * gunzip.bytesWritten)
        throw new CliError(
          EXIT.usage,
          `the gzip unpacks to more than ${RATIO_MAX} times its size: if that is right, unpack it first`,
        );
      yield piece;
    }
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    throw code?.startsWith("Z_") ? new CliError(EXIT.usage, `the gzip is damaged or cut off (${message})`) : error;
  }
}
