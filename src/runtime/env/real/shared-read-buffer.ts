import { Socket } from "node:net";
import { TLSSocket } from "node:tls";

// One read buffer for many sockets, which saves an allocation for each read.

/** The most bytes that Node's sockets hand over at once. */
export const CHUNK_BYTES_MAX = 65_536;

/** What the system reads into, for all connections. */
const buffer = Buffer.allocUnsafeSlow(CHUNK_BYTES_MAX);

/** A server's socket as far as it is taken apart here. */
interface Served {
  _handle: { useUserBuffer?(buffer: Buffer): void } | null;
  _server: unknown;
}

/** Returns the same socket, or one that replaces it, which reads into one shared buffer. Node's own sockets take new memory for each
 *  read. That is a twentieth of the main thread's time for a small write, and more with encryption. Returns null if this version of Node
 *  can't do it.
 *  @param onChunk returns false to stop reading until `resume` */
export function withSharedReadBuffer(accepted: Socket, onChunk: (chunk: Buffer) => boolean): Socket | null {
  const callback = (sizeBytes: number): boolean => {
    const chunk = Buffer.allocUnsafe(sizeBytes);
    buffer.copy(chunk, 0, 0, sizeBytes);
    return onChunk(chunk);
  };
  const served = accepted as unknown as Served;
  // What was read already would be lost.
  if (typeof served._handle?.useUserBuffer !== "function" || accepted.readableLength > 0) return null;
  return accepted instanceof TLSSocket ? tellToRead(accepted, callback) : replace(accepted, callback);
}

type OnRead = (sizeBytes: number) => boolean;

/** Node documents `onread` for clients alone; a Socket over the handle of another is what its child processes make of sockets
 *  that are passed to them. */
function replace(accepted: Socket, callback: OnRead): Socket {
  const served = accepted as unknown as Served;
  const { _handle: handle, _server: server } = served;
  served._handle = null;
  served._server = null; // which counts its connections until they close
  const options = { handle, allowHalfOpen: true, onread: { buffer, callback } };
  return Object.assign(new Socket(options), { _server: server });
}

/** Where Node keeps what `onread` says. */
const [BUFFER, CALLBACK] = ["kBuffer", "kBufferCb"].map((name) =>
  Object.getOwnPropertySymbols(new Socket()).find(({ description }) => description === name),
);

/** One that is encrypted can't be replaced: so it is given what `tls.connect` would give it. */
function tellToRead(accepted: TLSSocket, callback: OnRead): TLSSocket | null {
  if (!BUFFER || !CALLBACK) return null;
  const { _handle: handle } = accepted as unknown as Served;
  const readInto = handle?.useUserBuffer;
  Object.assign(accepted, { [BUFFER]: buffer, [CALLBACK]: callback });
  readInto?.call(handle, buffer);
  return accepted;
}
