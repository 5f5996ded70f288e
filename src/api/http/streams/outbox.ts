import type { MessageSocket } from "../../../runtime/env/env.ts";

/** Messages that wait for one socket. With one more, all are sent at once: a sender that is faster than the turns must not fill the memory. */
const WAITING_MAX = 16;

/** What a socket is about to be sent. One edit may be for thousands of sockets, which then get it over several turns of the event loop. */
export class Outbox {
  readonly #socket: MessageSocket;
  readonly #inTurn: (job: () => void) => void;
  readonly #maySend: () => boolean;
  #waiting: Uint8Array[] = [];

  /** @param maySend is asked just before messages leave. If it says no, they are dropped */
  constructor(socket: MessageSocket, inTurn: (job: () => void) => void, maySend: () => boolean) {
    this.#socket = socket;
    this.#inTurn = inTurn;
    this.#maySend = maySend;
  }

  get queuedBytes(): number {
    return this.#waiting.reduce((sum, { length }) => sum + length, this.#socket.queuedBytes);
  }

  send(message: Uint8Array): void {
    const count = this.#waiting.push(message);
    if (count === 1) this.#inTurn(this.flush);
    else if (count > WAITING_MAX) this.flush();
  }

  readonly flush = (): void => {
    const messages = this.#waiting;
    this.#waiting = [];
    if (messages.length > 0 && this.#maySend()) for (const message of messages) this.#socket.send(message);
  };
}
