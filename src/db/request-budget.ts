import { InputError } from "../kernel/assert.ts";
import type { MemorySizes } from "../kernel/memory-sizes.ts";
import { Unavailable } from "../replica/types/unavailable.ts";
import type { Limits } from "../runtime/config/types.ts";
import type { MemoryAccount, MemoryClaim } from "../runtime/env/memory-account.ts";
import { accountBytesMin, lineWeightMax, requestWeightMax } from "./request-limits.ts";

// Admission by memory. Each request has one budget, which all its parts share, and all budgets draw on the node's account.
// A request that is too heavy by itself gets 413. One that doesn't fit beside the others gets 503. It doesn't wait, because
// requests that each hold a part of the memory could wait for each other.

/** How long a read waits behind reads of large records. Thousands of clients can ask for more than a small node reads in minutes. */
export const READ_QUEUE_MS = 5_000;

/** What a request holds while it waits for the store or for another node. Measured with exports and listings of a home. */
export const RUNNING_BYTES: number = 32 * 2 ** 10;
/** So many requests may always run. They aren't counted, which also keeps the account off the path of small requests. */
export const GRANTED_REQUESTS = 128;

/** The node has no room for a request now. */
export class NoMemory extends Unavailable {
  constructor() {
    super("overloaded", "other work in progress takes the memory that this one needs: retry shortly");
  }
}

/** A read has waited for READ_QUEUE_MS. It is no NoMemory, after which callers wait for room and try again. */
export function queueTooLong(): Unavailable {
  return new Unavailable("overloaded", "reads of large records wait for this node's memory: retry shortly");
}

/** Makes the budgets of a node's requests. */
export class RequestMemory {
  readonly #config: { readonly limits: Limits };
  readonly #sizes: MemorySizes;
  readonly #account: MemoryAccount;
  readonly #runningClaim: MemoryClaim;
  #running = 0;

  constructor(config: { readonly limits: Limits }, sizes: MemorySizes, account: MemoryAccount) {
    this.#config = config;
    this.#sizes = sizes;
    this.#account = account;
    this.#runningClaim = account.claim("requests");
    account.bytesMin = () => accountBytesMin(config.limits);
  }

  /** Counts a running request until `leave`, or throws NoMemory. The limit of connections doesn't bound such requests, because they
   *  run on after their clients have left. */
  enter(): void {
    const counted = this.#running + 1 - GRANTED_REQUESTS;
    if (counted > 0 && !this.#runningClaim.tryResize(counted * RUNNING_BYTES)) throw new NoMemory();
    this.#running += 1;
  }

  leave(): void {
    this.#running -= 1;
    const counted = this.#running - GRANTED_REQUESTS;
    if (counted >= 0) this.#runningClaim.resize(counted * RUNNING_BYTES);
  }

  /** The caller must release the budget. */
  forRequest(): RequestBudget {
    const weightMax = requestWeightMax(this.#config.limits, this.#sizes);
    return new RequestBudget(this.#account.claim("requests"), weightMax, requestTooHeavy);
  }

  /** A budget for one line of an import. The caller must release it. */
  forLine(): RequestBudget {
    const weightMax = lineWeightMax(this.#config.limits, this.#sizes);
    return new RequestBudget(this.#account.claim("requests"), weightMax, lineTooHeavy);
  }
}

export class RequestBudget {
  readonly #claim: MemoryClaim;
  readonly #weightMax: number;
  readonly #tooHeavy: (mebibytes: number) => InputError;
  #weight = 0;

  constructor(claim: MemoryClaim, weightMax: number, tooHeavy: (mebibytes: number) => InputError) {
    this.#claim = claim;
    this.#weightMax = weightMax;
    this.#tooHeavy = tooHeavy;
  }

  get weight(): number {
    return this.#weight;
  }

  /** False if the request could not take this much more even at an idle node. */
  allows(weight: number): boolean {
    return this.#weight + weight <= this.#weightMax;
  }

  mustAllow(weight: number): void {
    if (!this.allows(weight)) throw this.#tooHeavy(Math.floor(this.#weightMax / 2 ** 20));
  }

  /** To be called before something of this weight is built. Throws InputError or NoMemory. */
  charge(weight: number): void {
    this.mustAllow(weight);
    this.receive(weight);
    this.#weight += weight;
  }

  /** Returns weight that was charged for something that is no longer in use. */
  refund(weight: number): void {
    const held = Math.min(weight, this.#weight);
    this.#claim.resize(this.#claim.bytes - held);
    this.#weight -= held;
  }

  /** To be called before a chunk of a large body is kept. It lies outside the heap, and has no weight. Throws NoMemory. */
  receive(bytes: number): void {
    if (!this.#claim.tryResize(this.#claim.bytes + bytes)) throw new NoMemory();
  }

  release(): void {
    this.#weight = 0;
    this.#claim.release();
  }
}

/** Offline clients halve their batches after this error type. */
function requestTooHeavy(mebibytes: number): InputError {
  return new InputError(
    "body-too-large",
    `the values, operations and elements of this request need more than ${mebibytes} MiB of memory: split the request`,
  );
}

function lineTooHeavy(mebibytes: number): InputError {
  return new InputError(
    "line-too-large",
    `the values of this line need more than ${mebibytes} MiB of memory: split the record, or give the node more memory`,
  );
}
