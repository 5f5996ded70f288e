import { InputError } from "../../core/kernel/assert.ts";
import type { Id } from "../../core/raft/quorum.ts";
import type { Address, Env, Timer } from "../../runtime/env/env.ts";
import { dial } from "../../runtime/transport/dial.ts";
import { bytes, type Hello, MAX_FRAME_BYTES, parseBody } from "../../runtime/transport/frames.ts";
import { type Link, LinkError } from "../../runtime/transport/link.ts";

// Request and response between members, beside Raft's one-way messages.

export interface RaftRpcOptions {
  readonly env: Env;
  readonly hello: Omit<Hello, "traffic">;
  readonly heartbeatMs: number;
  readonly addressOf: (node: Id) => Address | null;
  readonly epoch: () => number;
}

/** Most unanswered questions to one node; more are refused. */
const ASKS_MAX = 8;
/** A link is closed after this time without questions, because the nodes to ask change. */
const IDLE_MS = 10_000;
/** Limit for the body of a question or an answer: a frame, less some room for the rest of the message. */
export const ASK_BYTES_MAX: number = MAX_FRAME_BYTES - 4_096;

/** Returns the answer. Throws InputError if it doesn't fit in a frame. */
export function checkAnswer(op: string, answer: Uint8Array): Uint8Array {
  checkSize(`the answer to ${op}`, answer);
  return answer;
}

function checkSize(what: string, { length }: Uint8Array): void {
  if (length > ASK_BYTES_MAX)
    throw new InputError("too-large", `${what} has ${length} bytes: the limit is ${ASK_BYTES_MAX}`);
}

/** Sends this node's questions to others, on separate `control` links. A link with Raft messages is closed if they belong to an
 *  old incarnation. Exactly the nodes that send such messages have to ask for the newer state. */
export class RaftRpc {
  readonly #o: RaftRpcOptions;
  readonly #asked = new Map<Id, Asked>();

  constructor(options: RaftRpcOptions) {
    this.#o = options;
  }

  async ask(node: Id, op: string, body: Uint8Array, timeoutMs: number): Promise<Uint8Array> {
    checkSize(`the question ${op}`, body);
    let asked = this.#asked.get(node);
    if (!asked) {
      asked = new Asked(node, this.#o, () => this.#asked.delete(node));
      this.#asked.set(node, asked);
    }
    return asked.ask(op, body, timeoutMs);
  }

  stop(reason: string): void {
    for (const asked of [...this.#asked.values()]) asked.stop(reason);
  }
}

/** Another node that this node asks. It is kept for a while after the last question. */
class Asked {
  readonly #node: Id;
  readonly #o: RaftRpcOptions;
  readonly #onIdle: () => void;
  #link: Promise<Link> | null = null;
  #inFlight = 0;
  #idle: Timer | null = null;
  #stopReason: string | null = null;

  constructor(node: Id, options: RaftRpcOptions, onIdle: () => void) {
    this.#node = node;
    this.#o = options;
    this.#onIdle = onIdle;
  }

  async ask(op: string, body: Uint8Array, timeoutMs: number): Promise<Uint8Array> {
    const { clock } = this.#o.env;
    if (this.#inFlight >= ASKS_MAX) throw new LinkError(`${ASKS_MAX} questions to ${this.#node} wait for an answer`);
    this.#inFlight += 1;
    this.#idle?.cancel();
    try {
      const untilMs = clock.monotonicMs() + timeoutMs;
      const link = await this.#linkWithin(timeoutMs);
      const answer = await link.request(op, body, Math.max(1, untilMs - clock.monotonicMs()));
      return this.#bytesIn(answer);
    } finally {
      this.#inFlight -= 1;
      if (this.#inFlight === 0) this.#whenIdle();
    }
  }

  #linkWithin(timeoutMs: number): Promise<Link> {
    this.#link ??= this.#dial();
    const dialing = this.#link;
    return new Promise((resolve, reject) => {
      const late = new LinkError(`no link to ${this.#node} within ${timeoutMs} ms`);
      const timer = this.#o.env.timers.after(timeoutMs, () => reject(late));
      void dialing.then(resolve, (error: unknown) => reject(linkErrorOf(error))).finally(() => timer.cancel());
    });
  }

  /** If the connection fails or closes, the next question dials again. */
  #dial(): Promise<Link> {
    const forget = (): void => {
      if (this.#link === dialing) this.#link = null;
    };
    const dialing = this.#connect(forget);
    dialing.catch(forget);
    return dialing;
  }

  async #connect(onClose: () => void): Promise<Link> {
    const { env, hello, heartbeatMs, addressOf, epoch } = this.#o;
    const address = addressOf(this.#node);
    if (!address) throw new LinkError(`the peer address of ${this.#node} is not known yet`);
    const { link } = await dial({
      env,
      address,
      node: this.#node,
      hello: { ...hello, traffic: "control", epoch: epoch() },
      heartbeatMs,
      handlers: { onClose },
    });
    if (this.#stopReason !== null) link.close(this.#stopReason);
    return link;
  }

  #bytesIn(answer: unknown): Uint8Array {
    try {
      return parseBody(bytes, answer);
    } catch (error) {
      throw linkErrorOf(error);
    }
  }

  #whenIdle(): void {
    if (this.#stopReason === null)
      this.#idle = this.#o.env.timers.after(IDLE_MS, () => this.stop("nothing is asked any more"));
  }

  stop(reason: string): void {
    this.#stopReason = reason;
    this.#idle?.cancel();
    this.#onIdle();
    // Whoever waits for a dial that fails hears of it itself.
    this.#link?.then(
      (link) => link.close(reason),
      () => {},
    );
  }
}

/** A refusal or a malformed answer of the other node isn't the fault of the caller here. */
function linkErrorOf(error: unknown): LinkError {
  if (error instanceof LinkError) return error;
  if (error instanceof InputError) return new LinkError(error.message);
  throw error;
}
