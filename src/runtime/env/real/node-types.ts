import type { AddressInfo, ListenOptions, Socket } from "node:net";
import { InputError, InternalError } from "../../../kernel/assert.ts";
import { type Address, formatAddress } from "../env.ts";

// Converts Node's buffers, addresses and errors to the Env's types, so that none of Node's leak out.

/** Returns the same bytes as a plain Uint8Array. A Buffer's `slice` shares memory instead of copying it, and code outside these files
 *  should not have to know that. */
export function plainBytes(buffer: Buffer): Uint8Array {
  return new Uint8Array(buffer.buffer, buffer.byteOffset, buffer.length);
}

/** Can something be sent to this port? Addresses also come from the network, so a bad one is an ordinary failure. */
export function isPort(port: number): boolean {
  return Number.isInteger(port) && port > 0 && port < 65_536;
}

/** The connections of a burst wait at a busy node. Beyond Node's default of 511, the system would drop or reset them. This is the
 *  default of `limits.connections`, and the most that Linux allows by default. */
const BACKLOG = 4_096;

export function listenOptions({ host, port }: Address): ListenOptions {
  return { host, port, exclusive: true, backlog: BACKLOG };
}

export function localAddress(info: AddressInfo | string | null): Address {
  if (info === null || typeof info === "string") throw new InternalError("a bound socket has an IP address");
  return { host: info.address, port: info.port };
}

/** The address of a connection's other side. `host` is empty if the connection is already gone. */
export function remoteAddress(socket: Socket): Address {
  return { host: unmapped(socket.remoteAddress ?? ""), port: socket.remotePort ?? 0 };
}

/** True if the client has reset the connection while it waited to be accepted. Its request can still be read, but nobody would get the
 *  response. */
export function wasReset(accepted: Socket): boolean {
  return !accepted.remoteAddress;
}

/** Removes the prefix `::ffff:` that a dual-stack socket adds to the address of an IPv4 peer (`::ffff:192.0.2.1`). */
export function unmapped(host: string): string {
  return host.startsWith("::ffff:") && host.includes(".") ? host.slice(7) : host;
}

/** Makes an error that tells an operator what to do about an address that can't be bound. */
export function bindError(local: Address, error: NodeJS.ErrnoException): InputError {
  return new InputError("cannot-bind", `cannot listen on ${formatAddress(local)}: ${advice(error)}`);
}

function advice(error: NodeJS.ErrnoException): string {
  switch (error.code) {
    case "EADDRINUSE":
      return "the address is in use; stop what listens there or choose another port";
    case "EACCES":
      return "no permission; choose a port above 1023";
    case "EADDRNOTAVAIL":
      return "this machine has no such address; choose one that it has";
    case "ENOTFOUND":
    case "EAI_AGAIN":
      return "the name has no address; give an IP address";
    default:
      return error.code ?? error.message;
  }
}
