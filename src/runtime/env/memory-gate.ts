import type { MemoryAccount, MemoryPart } from "./memory-account.ts";

/** Runs jobs that end by themselves and must not be refused. They run together while the account has ample room, and
 *  otherwise one at a time, in the order of arrival. A job must not wait for another job of the same gate. */
export class MemoryGate {
  readonly #account: MemoryAccount;
  readonly #part: MemoryPart;
  readonly #waiting: { readonly bytes: number; start(): void }[] = [];
  #running = 0;

  constructor(account: MemoryAccount, part: MemoryPart) {
    this.#account = account;
    this.#part = part;
  }

  /** True if a job of this size would start at once. */
  admits(bytes: number): boolean {
    return this.#running === 0 || this.#account.stepBytes(this.#part, bytes) >= bytes;
  }

  async run<T>(bytes: number, job: () => Promise<T>): Promise<T> {
    const claim = this.#account.claim(this.#part);
    const enter = (): void => {
      this.#running += 1;
      claim.resize(bytes);
    };
    if (this.admits(bytes)) enter();
    else await new Promise<void>((resolve) => this.#waiting.push({ bytes, start: () => resolve(enter()) }));
    try {
      return await job();
    } finally {
      this.#running -= 1;
      claim.release();
      while (this.#waiting[0] && this.admits(this.#waiting[0].bytes)) this.#waiting.shift()?.start();
    }
  }
}
