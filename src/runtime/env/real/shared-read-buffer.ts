import { Socket } from "node:net";
import { TLSSocket } from "node:tls";

// One read buffer for many sockets, which saves an allocation for each read.

/** The most bytes that Node's sockets hand over at once. */
export const CHUNK_BYTES_MAX = 65_536;

/** The buffer that the kernel reads into, for all connections. */
const buffer = Buffer.allocUnsafeSlow(CHUNK_BYTES_MAX);

/** The internals of an accepted socket that this file uses. */
interface SocketInternals {
  _handle: { useUserBuffer?(buffer: Buffer): void } | null;
  _server: unknown;
}

/** Returns the same socket, or one that replaces it, which reads into one shared buffer. Node's own sockets take new memory for each
 *  read. That is a twentieth of the main thread's time for a small write, and more with encryption. Returns null if this version of Node
 *  can't do it.
 *  @param onChunk returns false to stop reading until `resume` */
export function withSharedReadBuffer(accepted: Socket, onChunk: (chunk: Buffer) => boolean): Socket | null {
  if (!maySwitch(accepted)) return null;
  return (accepted instanceof TLSSocket ? patch : replace)(accepted, copying(onChunk));
}

/** Like `withSharedReadBuffer`, but keeps the socket. Its `pause` then stops the reading at once, whereas Node's own sockets read up to
 *  two more chunks. Returns false, and changes nothing, if it can't be done. */
export function readIntoSharedBuffer(socket: Socket, onChunk: (chunk: Buffer) => boolean): boolean {
  return maySwitch(socket) && patch(socket, copying(onChunk)) !== null;
}

/** Bytes that the socket has already read would be lost. */
function maySwitch(socket: Socket): boolean {
  const { _handle: handle } = socket as unknown as SocketInternals;
  return typeof handle?.useUserBuffer === "function" && socket.readableLength === 0;
}

function copying(onChunk: (chunk: Buffer) => boolean): OnRead {
  return (sizeBytes) => {
    const chunk = Buffer.allocUnsafe(sizeBytes);
    buffer.copy(chunk, 0, 0, sizeBytes);
    return onChunk(chunk);
  };
}

/** Drops all that the socket receives from now on, without taking memory for it. A parser on the socket gets no further bytes. */
export function discardInput(socket: Socket): void {
  if ((socket as unknown as SocketInternals)._handle?.useUserBuffer) patch(socket, () => true);
  socket.resume();
}

type OnRead = (sizeBytes: number) => boolean;

/** Node documents `onread` only for client sockets. So wrap the handle in a new Socket, as Node's child processes do with the sockets
 *  that are passed to them. */
function replace(accepted: Socket, callback: OnRead): Socket {
  const internals = accepted as unknown as SocketInternals;
  const { _handle: handle, _server: server } = internals;
  internals._handle = null;
  internals._server = null; // which counts its connections until they close
  const options = { handle: handle as never, allowHalfOpen: true, onread: { buffer, callback } };
  return Object.assign(new Socket(options), { _server: server });
}

/** The symbols under which Node stores the `onread` options. */
const [BUFFER, CALLBACK] = ["kBuffer", "kBufferCb"].map((name) =>
  Object.getOwnPropertySymbols(new Socket()).find(({ description }) => description === name),
);

/** For a socket that can't be replaced, such as one with TLS. Sets the internal fields that `connect` would set for `onread`. */
function patch(accepted: Socket, callback: OnRead): Socket | null {
  if (!BUFFER || !CALLBACK) return null;
  const { _handle: handle } = accepted as unknown as SocketInternals;
  const readInto = handle?.useUserBuffer;
  Object.assign(accepted, { [BUFFER]: buffer, [CALLBACK]: callback });
  readInto?.call(handle, buffer);
  return accepted;
}
