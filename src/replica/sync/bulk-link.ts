import { InputError } from "../../kernel/assert.ts";
import { Backoff, type BackoffState } from "../../runtime/async/backoff.ts";
import type { Env } from "../../runtime/env/env.ts";
import { type Link, LinkError } from "../../runtime/transport/link.ts";

// A separate connection for bulk transfers, with exponential backoff, so that they don't delay pushes.

/** Longer: an interrupted transfer resumes later; shorter: a connection that fails on large transfers is retried more
 *  often. */
const PAUSE_MS = { firstMs: 200, maxMs: 10_000 };
/** A connection that lasted this long has transferred data, so the backoff is reset. */
const STEADY_MS = 10_000;

/** The connection on which a peer sends rows and snapshots. It opens on first use. If it breaks, it can be reopened
 *  after a backoff that grows with each failure. */
export class BulkLink {
  readonly #env: Env;
  readonly #open: () => Promise<Link>;
  readonly #backoff: Backoff<"link">;
  #opening: Promise<Link> | null = null;
  #link: Link | null = null;
  #openedMs = 0;

  /** @param open rejects with LinkError or InputError */
  constructor(env: Env, open: () => Promise<Link>) {
    this.#env = env;
    this.#open = open;
    this.#backoff = new Backoff(env, PAUSE_MS);
  }

  /** Null unless the link is open. */
  get current(): Link | null {
    return this.#link;
  }

  /** Null while no problem is known. */
  get waiting(): BackoffState | null {
    return this.#link ? null : this.#backoff.waiting("link");
  }

  /** Rejects with LinkError, also during a backoff. */
  get(): Promise<Link> {
    if (this.#opening) return this.#opening;
    const leftMs = this.#backoff.leftMs("link");
    if (leftMs > 0) {
      const reason = this.#backoff.waiting("link")?.reason;
      return Promise.reject(
        new LinkError(`the connection for copies broke (${reason}); it is opened again in ${Math.ceil(leftMs)} ms`),
      );
    }
    const opening = this.#open().then((link) => {
      if (this.#opening !== opening) link.close("it is not needed any more");
      if (link.isClosed) throw new LinkError("the connection for copies closed at once");
      this.#link = link;
      this.#openedMs = this.#env.clock.monotonicMs();
      return link;
    });
    this.#opening = opening;
    opening.catch((error: unknown) => {
      if (!(error instanceof LinkError || error instanceof InputError)) throw error;
      if (this.#opening === opening) this.#broke(error.message);
    });
    return opening;
  }

  /** To be called when a link that `open` gave has closed. */
  onClose(closed: Link, reason: string): void {
    if (closed !== this.#link) return;
    if (this.#env.clock.monotonicMs() - this.#openedMs >= STEADY_MS) this.#backoff.succeeded("link");
    this.#broke(reason);
  }

  #broke(reason: string): void {
    this.#opening = null;
    this.#link = null;
    this.#backoff.failed("link", reason);
  }

  /** Closes the link. Dropping the reference wouldn't be enough, because heartbeats keep the link alive. The next call
   *  of `get` opens a new link at once. */
  close(reason: string): void {
    const link = this.#link;
    this.#opening = null;
    this.#link = null;
    this.#backoff.succeeded("link");
    link?.close(reason);
  }
}
