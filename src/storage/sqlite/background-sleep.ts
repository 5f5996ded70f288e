import { setTimeout as sleep } from "node:timers/promises";

// Cancellable sleeps, so that closing a store doesn't wait for its background work.

/** The pauses of work that a file's owner does in the background. They keep no process alive, and end when the file closes. */
export class BackgroundSleep {
  readonly #stopping = new AbortController();

  /** Resolves to false if the work must end. */
  readonly pause = (ms: number): Promise<boolean> =>
    sleep(ms, true, { ref: false, signal: this.#stopping.signal }).catch(() => false);

  get isStopped(): boolean {
    return this.#stopping.signal.aborted;
  }

  stop(): void {
    this.#stopping.abort();
  }
}
