import { InputError } from "../../kernel/assert.ts";
import type { Address, Env, Timer } from "../env/env.ts";
import { Channels } from "./channels.ts";
import type { Dialer } from "./dialer.ts";
import type { Hello } from "./frames.ts";
import { type Link, LinkError } from "./link.ts";

// A connection pool with at most one link to each node. A link is opened when it is first needed, and closed when it is idle.

export interface ConnectionPoolOptions {
  readonly env: Env;
  readonly dialer: Dialer;
  /** Makes the hello of a new link, which names its kind of traffic. */
  readonly hello: () => Hello;
  readonly heartbeatMs: number;
  readonly addressOf: (node: string) => Address | null;
  /** A link is closed this long after its last use. If it has requests or channels then, it is checked again after the same time. */
  readonly idleMs: number;
  readonly onDialFailed?: (node: string, reason: string) => void;
}

export interface Connection {
  readonly link: Link;
  readonly channels: Channels;
}

interface Entry extends Connection {
  /** On the monotonic clock. */
  usedMs: number;
  idleTimer?: Timer;
}

const STOPPING = "this node is stopping";

export class ConnectionPool {
  readonly #options: ConnectionPoolOptions;
  readonly #open = new Map<string, Entry>();
  readonly #dialing = new Map<string, Promise<Connection>>();
  #isStopped = false;

  constructor(options: ConnectionPoolOptions) {
    this.#options = options;
  }

  /** Returns the node's connection if it is open, and restarts its idle time. */
  use(node: string): Connection | undefined {
    const entry = this.#open.get(node);
    if (entry) entry.usedMs = this.#options.env.clock.monotonicMs();
    return entry;
  }

  /** Like `use`, but dials if no connection is open. Concurrent callers share one attempt. Rejects with LinkError. */
  async connect(node: string): Promise<Connection> {
    const known = this.use(node) ?? this.#dialing.get(node);
    if (known) return known;
    const dialing = this.#dial(node)
      .catch((error: unknown) => {
        if (!(error instanceof LinkError || error instanceof InputError)) throw error;
        this.#options.onDialFailed?.(node, error.message);
        throw new LinkError(error.message);
      })
      .finally(() => this.#dialing.delete(node));
    this.#dialing.set(node, dialing);
    return dialing;
  }

  stop(): void {
    this.#isStopped = true;
    for (const { link } of [...this.#open.values()]) link.close(STOPPING);
  }

  async #dial(node: string): Promise<Connection> {
    const { env, dialer, hello, heartbeatMs, addressOf, idleMs } = this.#options;
    const address = addressOf(node);
    if (!address) throw new LinkError(`the peer address of ${node} is not known yet`);
    let entry: Entry | undefined;
    const onNote = (body: unknown): void => entry?.channels.note(body);
    const onClose = (reason: string): void => {
      if (!entry) return;
      this.#open.delete(node);
      entry.idleTimer?.cancel();
      entry.channels.closed(reason);
    };
    const { link } = await dialer.dial({
      env,
      address,
      node,
      hello: hello(),
      heartbeatMs,
      handlers: { onNote, onClose },
    });
    if (this.#isStopped) link.close(STOPPING);
    if (link.isClosed) throw new LinkError("the connection closed at once");
    entry = { link, channels: new Channels(link, null), usedMs: env.clock.monotonicMs() };
    this.#open.set(node, entry);
    this.#closeIfIdle(entry, idleMs);
    return entry;
  }

  /** `use` only records the time, and this timer re-arms itself, so that a request costs no timer. */
  #closeIfIdle(entry: Entry, afterMs: number): void {
    const { env, idleMs } = this.#options;
    entry.idleTimer = env.timers.after(afterMs, () => {
      const leftMs = entry.usedMs + idleMs - env.clock.monotonicMs();
      if (leftMs > 0) this.#closeIfIdle(entry, Math.ceil(leftMs));
      else if (entry.channels.size > 0 || entry.link.pendingRequests > 0) this.#closeIfIdle(entry, idleMs);
      else entry.link.close("it is not needed any more");
    });
  }
}
