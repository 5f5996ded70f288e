import { writeSync } from "node:fs";
import type { Socket } from "node:net";

// A fast path for small responses that bypasses Node's streams.

/** A socket as far as it is taken apart here. */
interface Plain {
  readonly encrypted?: boolean;
  readonly _handle?: { readonly fd?: number } | null;
  /** Starts the socket's time-out anew, as each of its own writes does. */
  _unrefTimer?(): void;
}

/** Longer texts often don't fit into the system's buffer, and would be encoded twice. */
const DIRECT_CHARS_MAX = 8_192;

/** Writes a short text straight to the socket's file descriptor, and everything else through its stream. For a small answer, the
 *  stream's bookkeeping costs a twentieth of the whole request. `socket.bytesWritten` doesn't count what went the direct way.
 *  @returns false when the client hasn't read what it was sent before */
export function writeText(socket: Socket, text: string, encoding: "latin1" | "utf8"): boolean {
  const plain = socket as Plain;
  // Windows has no descriptors for sockets.
  const fd = plain._handle?.fd ?? -1;
  const isIdle = socket.writable && socket.writableLength === 0;
  if (fd < 0 || plain.encrypted || !plain._unrefTimer || !isIdle || text.length > DIRECT_CHARS_MAX)
    return socket.write(text, encoding);
  const sentBytes = tryWrite(fd, text, encoding);
  if (sentBytes < Buffer.byteLength(text, encoding))
    return socket.write(Buffer.from(text, encoding).subarray(sentBytes));
  plain._unrefTimer();
  return true;
}

function tryWrite(fd: number, text: string, encoding: BufferEncoding): number {
  try {
    return writeSync(fd, text, null, encoding);
  } catch {
    // The buffer is full, or the client is gone. The stream finds the same, and waits or closes.
    return 0;
  }
}
