import type { Id } from "../../core/raft/quorum.ts";
import { InputError } from "../../kernel/assert.ts";
import { withTimeout } from "../../runtime/async/timeout.ts";
import type { Address, Env } from "../../runtime/env/env.ts";
import type { Dialer } from "../../runtime/transport/dialer.ts";
import { bytes, type Hello, MAX_FRAME_BYTES } from "../../runtime/transport/frames.ts";
import { LinkError } from "../../runtime/transport/link.ts";
import { ConnectionPool } from "../../runtime/transport/pool.ts";
import { callRpc, defineRpc } from "../../runtime/transport/rpc.ts";

// Request and response between members, beside Raft's one-way messages.

export interface RaftRpcOptions {
  readonly env: Env;
  readonly dialer: Dialer;
  readonly hello: Omit<Hello, "traffic">;
  readonly heartbeatMs: number;
  readonly addressOf: (node: Id) => Address | null;
  readonly epoch: () => number;
}

/** The maximum number of pending requests to one node; more are refused. */
const IN_FLIGHT_MAX = 8;
/** A link is closed after this long without requests, because the set of nodes to call changes. */
const IDLE_MS = 10_000;
/** The limit for the body of a request or response: one frame, less some space for the rest of the message. */
export const ASK_BYTES_MAX: number = MAX_FRAME_BYTES - 4_096;

/** Returns the response. Throws InputError if it doesn't fit in a frame. */
export function checkResponse(op: string, response: Uint8Array): Uint8Array {
  checkSize(`the response to ${op}`, response);
  return response;
}

function checkSize(what: string, { length }: Uint8Array): void {
  if (length > ASK_BYTES_MAX)
    throw new InputError("too-large", `${what} has ${length} bytes: the limit is ${ASK_BYTES_MAX}`);
}

/** Sends this node's requests on separate `control` links. A link that carries Raft messages of an old incarnation gets closed, and
 *  exactly the nodes that send such messages need to request the newer state. */
export class RaftRpc {
  readonly #env: Env;
  readonly #pool: ConnectionPool;
  readonly #inFlight = new Map<Id, number>();

  constructor({ env, dialer, hello, heartbeatMs, addressOf, epoch }: RaftRpcOptions) {
    this.#env = env;
    const controlHello = (): Hello => ({ ...hello, traffic: "control", epoch: epoch() });
    this.#pool = new ConnectionPool({ env, dialer, hello: controlHello, heartbeatMs, addressOf, idleMs: IDLE_MS });
  }

  async ask(node: Id, op: string, body: Uint8Array, timeoutMs: number): Promise<Uint8Array> {
    checkSize(`the request ${op}`, body);
    const { clock, timers } = this.#env;
    const inFlight = this.#inFlight.get(node) ?? 0;
    if (inFlight >= IN_FLIGHT_MAX) throw new LinkError(`${IN_FLIGHT_MAX} requests to ${node} are already pending`);
    this.#inFlight.set(node, inFlight + 1);
    try {
      const untilMs = clock.monotonicMs() + timeoutMs;
      const { link } = await withTimeout(timers, timeoutMs, this.#pool.connect(node), () => {
        throw new LinkError(`no link to ${node} within ${Math.round(timeoutMs)} ms`);
      });
      return await callRpc(link, defineRpc(op, bytes, bytes), body, Math.max(1, untilMs - clock.monotonicMs()));
    } catch (error) {
      // A malformed response is not the caller's fault.
      throw error instanceof InputError ? new LinkError(error.message) : error;
    } finally {
      const others = (this.#inFlight.get(node) ?? 1) - 1;
      if (others > 0) this.#inFlight.set(node, others);
      else this.#inFlight.delete(node);
      this.#pool.use(node); // the idle time counts from the end of the request
    }
  }

  stop(): void {
    this.#pool.stop();
  }
}
