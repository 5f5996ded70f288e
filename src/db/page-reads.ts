import type { Env } from "../runtime/env/env.ts";
import type { MemoryAccount } from "../runtime/env/memory-account.ts";
import { hasRoomForBody } from "../runtime/env/responses.ts";
import { Semaphore } from "../storage/mutex.ts";
import { NoMemory, queueTooLong, READ_QUEUE_MS } from "./request-budget.ts";
import { PAGE_COPIES } from "./stream-memory.ts";

/** Smaller pages would need too many requests. */
const PAGE_BYTES_MIN = 2 ** 16;
/** One read runs at a time for this much of the account: the largest page, with its copies. */
const READ_BYTES = 12 * 2 ** 20;

/** Counts the parts of a page while it waits for other shards. */
export interface Gathering {
  /** The most that the caller may keep, besides one record. */
  readonly bytesMax: number;
  /** Throws NoMemory. */
  readonly add: (bytes: number) => void;
  readonly release: () => void;
}

/** Bounds the pages of listings that a node reads at a time. A page has at least one record of unknown size, and most pages are small.
 *  So a reservation would either refuse small listings or not cover large ones. Instead, few pages are read at once, and each gets a
 *  part of the free memory. A page counts from when it waits for other shards or for its client. */
export class PageReads {
  readonly #account: MemoryAccount;
  readonly #clock: Env["clock"];
  readonly #running: Semaphore;
  /** Requests queue here first, so that few of them are ever ahead of a stream. */
  readonly #requests: Semaphore;

  constructor({ account, clock }: Pick<Env, "account" | "clock">) {
    const count = Math.max(2, Math.floor(account.bytesMax / READ_BYTES));
    this.#account = account;
    this.#clock = clock;
    this.#running = new Semaphore(count);
    this.#requests = new Semaphore(count);
  }

  /** Waits as long as it takes, because streams take turns and so can't form a long queue.
   *  @param read must wait for nothing but the store */
  forStream<T>(wantedBytes: number, read: (maxBytes: number) => Promise<T>): Promise<T> {
    return this.#running.run(() => read(this.pageBytes(wantedBytes)));
  }

  /** Like `forStream`, but rejects with Unavailable after READ_QUEUE_MS. */
  forRequest<T>(wantedBytes: number, read: (maxBytes: number) => Promise<T>): Promise<T> {
    const untilMs = this.#clock.monotonicMs() + READ_QUEUE_MS;
    return this.#requests.run(() => {
      if (this.#clock.monotonicMs() > untilMs) throw queueTooLong();
      return this.forStream(wantedBytes, read);
    });
  }

  gathering(): Gathering {
    const account = this.#account;
    const claim = account.claim("requests");
    const bytesMax = Math.max(PAGE_BYTES_MIN, account.stepBytes("requests", Number.POSITIVE_INFINITY));
    let isReleased = false;
    const add = (bytes: number): void => {
      if (isReleased) return;
      if (!hasRoomForBody(account, bytes)) throw new NoMemory();
      claim.resize(Math.max(claim.bytes, Math.min(claim.bytes + bytes, Math.max(bytesMax, bytes))));
    };
    const release = (): void => {
      isReleased = true;
      claim.release();
    };
    return { bytesMax, add, release };
  }

  /** The size for a page that is built now. */
  pageBytes(wanted: number): number {
    const step = Math.floor(this.#account.stepBytes("requests", PAGE_COPIES * wanted) / PAGE_COPIES);
    return Math.max(Math.min(wanted, PAGE_BYTES_MIN), step);
  }
}
