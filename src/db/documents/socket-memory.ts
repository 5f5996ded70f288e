import type { DocumentMemory } from "../../replica/documents/document-memory.ts";
import type { MessageSocket, Timers } from "../../runtime/env/env.ts";
import type { MemoryClaim } from "../../runtime/env/memory-account.ts";
import { CLOSE, TOO_SLOW } from "./message-socket.ts";

// The memory of the messages that editors' sockets hold. A message that goes to many sockets is counted once, until the last of them
// has sent it. When memory is short, idle documents are unloaded first, and then the editors that are behind are disconnected.

/** What a waiting message takes in memory besides its bytes. */
export const MESSAGE_BYTES = 256;
/** A socket may always hold this much in each direction, as its buffers in the kernel do. */
const SOCKET_BYTES = 64 * 2 ** 10;
/** All sockets together may always hold this share of the part `documents` and one more message, whatever other parts take. */
const ASSURED_SHARE = 1 / 8;
/** Sockets don't report when they have sent a message, so they are polled. */
const CHECK_MS = 1_000;
/** An editor is behind if a message has waited for it during this many checks. */
const BEHIND_CHECKS = 2;

export const NO_MEMORY = "this node has no memory for your messages now: connect again";

interface Backlog {
  readonly messages: { readonly message: Uint8Array; readonly sinceCheck: number }[];
  bytes: number;
}

/** All editors' sockets at a node share one instance. */
export class SocketMemory {
  readonly #documents: DocumentMemory;
  readonly #timers: Timers;
  readonly #claim: MemoryClaim;
  /** The messages that each socket may not have sent yet, the oldest first. */
  readonly #backlogs = new Map<MessageSocket, Backlog>();
  /** In how many backlogs each message is. */
  readonly #holders = new Map<Uint8Array, number>();
  readonly #closed = new WeakSet<MessageSocket>();
  #checks = 0;
  #isChecking = false;

  constructor(documents: DocumentMemory, timers: Timers) {
    this.#documents = documents;
    this.#timers = timers;
    this.#claim = documents.account.claim("documents");
  }

  /** Counts a message that has arrived, until `release`. If this returns false, the caller must close the socket.
   *  @param waitingBytes what the same socket holds already */
  hold(bytes: number, waitingBytes: number): boolean {
    if (waitingBytes + bytes > SOCKET_BYTES && !this.#makeRoom(bytes)) return false;
    this.#add(bytes);
    return true;
  }

  release(bytes: number): void {
    this.#add(-bytes);
  }

  /** Wraps a socket so that its unsent messages are counted. It is closed if one doesn't fit. */
  counting(socket: MessageSocket): MessageSocket {
    return {
      open: ({ onMessage, onClose }) =>
        socket.open({
          onMessage,
          onClose: () => {
            this.#closed.add(socket);
            this.#forgetSent(socket, 0);
            onClose();
          },
        }),
      send: (message) => {
        if (!this.#closed.has(socket)) this.#send(socket, message);
      },
      get queuedBytes() {
        return socket.queuedBytes;
      },
      close: (code, reason) => socket.close(code, reason),
    };
  }

  #send(socket: MessageSocket, message: Uint8Array): void {
    const { queuedBytes } = socket;
    this.#forgetSent(socket, queuedBytes);
    const isNew = !this.#holders.has(message);
    if (isNew && queuedBytes + message.length > SOCKET_BYTES && !this.#makeRoom(message.length))
      this.#close(socket, NO_MEMORY);
    if (this.#closed.has(socket)) return;
    socket.send(message);
    if (socket.queuedBytes === 0) return;
    const backlog = this.#backlogs.getOrInsertComputed(socket, () => ({ messages: [], bytes: 0 }));
    backlog.messages.push({ message, sinceCheck: this.#checks });
    backlog.bytes += message.length;
    this.#countHolder(message, 1);
    this.#checkLater();
  }

  /** Keeps the newest messages of a backlog that make up `queuedBytes`. */
  #forgetSent(socket: MessageSocket, queuedBytes: number): void {
    const backlog = this.#backlogs.get(socket);
    if (!backlog) return;
    let sent = 0;
    for (const { message } of backlog.messages) {
      if (backlog.bytes - message.length < queuedBytes) break;
      backlog.bytes -= message.length;
      this.#countHolder(message, -1);
      sent += 1;
    }
    backlog.messages.splice(0, sent);
    if (backlog.messages.length === 0) this.#backlogs.delete(socket);
  }

  #countHolder(message: Uint8Array, by: 1 | -1): void {
    const before = this.#holders.get(message) ?? 0;
    if (before + by === 0) this.#holders.delete(message);
    else this.#holders.set(message, before + by);
    const isShared = Math.min(before, before + by) > 0;
    this.#add(by * (MESSAGE_BYTES + (isShared ? 0 : message.length)));
  }

  #add(bytes: number): void {
    this.#claim.resize(this.#claim.bytes + bytes);
  }

  /** True if `bytes` more may be counted. */
  #makeRoom(bytes: number): boolean {
    const { account } = this.#documents;
    if (account.freeBytes("documents") >= bytes) return true;
    for (const socket of this.#backlogs.keys()) this.#forgetSent(socket, socket.queuedBytes);
    if (this.#documents.makeRoom(bytes)) return true;
    for (const [socket, backlog] of this.#backlogs)
      if (this.#isBehind(backlog) && account.freeBytes("documents") < bytes) this.#close(socket, TOO_SLOW);
    if (this.#claim.bytes <= ASSURED_SHARE * account.bytesMaxOf("documents")) return true;
    // The attempt makes a refusal appear in the account's figures.
    const fits = this.#claim.tryResize(this.#claim.bytes + bytes);
    if (fits) this.#add(-bytes);
    return fits;
  }

  #isBehind({ messages: [oldest], bytes }: Backlog): boolean {
    return bytes > SOCKET_BYTES && oldest !== undefined && this.#checks - oldest.sinceCheck > BEHIND_CHECKS;
  }

  #close(socket: MessageSocket, reason: string): void {
    this.#closed.add(socket);
    this.#forgetSent(socket, 0);
    socket.close(CLOSE.tryAgainLater, reason);
  }

  #checkLater(): void {
    if (this.#isChecking) return;
    this.#isChecking = true;
    this.#timers.after(CHECK_MS, () => {
      this.#isChecking = false;
      this.#checks += 1;
      for (const socket of this.#backlogs.keys()) this.#forgetSent(socket, socket.queuedBytes);
      if (this.#backlogs.size > 0) this.#checkLater();
    });
  }
}
