import { InputError } from "../kernel/assert.ts";
import type { MemorySizes } from "../kernel/memory-sizes.ts";
import { Unavailable } from "../replica/types/unavailable.ts";
import type { Limits } from "../runtime/config/types.ts";
import { receivedBytesMax, requestWeightMax, SMALL_WEIGHT, totalWeightMax } from "./request-limits.ts";

// Admission by memory. Each request has one budget, which all its parts share, and all budgets draw on the node's memory.
// A request that is too heavy by itself gets 413. One that doesn't fit beside the others gets 503. It doesn't wait, because
// requests that each hold a part of the memory could wait for each other.

/** The node has no room for a request now. */
export class NoMemory extends Unavailable {
  constructor() {
    super("overloaded", "other requests in progress take the memory that this one needs: retry shortly");
  }
}

/** What all requests in progress at a node have taken. */
export class RequestMemory {
  weight = 0;
  receivedBytes = 0;
  readonly #config: { readonly limits: Limits };
  readonly #sizes: MemorySizes;

  constructor(config: { readonly limits: Limits }, sizes: MemorySizes) {
    this.#config = config;
    this.#sizes = sizes;
  }

  get weightMax(): number {
    return totalWeightMax(this.#config.limits, this.#sizes);
  }

  get reserveWeight(): number {
    return this.#sizes.reserveWeight;
  }

  get receivedBytesMax(): number {
    return receivedBytesMax(this.#config.limits, this.#sizes);
  }

  /** The caller must release the budget. */
  forRequest(): RequestBudget {
    return new RequestBudget(this, requestWeightMax(this.#config.limits, this.#sizes), requestTooHeavy);
  }

  /** A budget for one line of an import. The caller must release it. */
  forLine(): RequestBudget {
    return new RequestBudget(this, this.weightMax, lineTooHeavy);
  }
}

export class RequestBudget {
  readonly #memory: RequestMemory;
  readonly #weightMax: number;
  readonly #tooHeavy: (mebibytes: number) => InputError;
  #weight = 0;
  #receivedBytes = 0;

  constructor(memory: RequestMemory, weightMax: number, tooHeavy: (mebibytes: number) => InputError) {
    this.#memory = memory;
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
    const memory = this.#memory;
    const reserve = this.#weight + weight <= SMALL_WEIGHT ? 2 * memory.reserveWeight : memory.reserveWeight;
    if (memory.weight + weight > memory.weightMax + reserve) throw new NoMemory();
    memory.weight += weight;
    this.#weight += weight;
  }

  /** Returns weight that was charged for something that is no longer in use. */
  refund(weight: number): void {
    const held = Math.min(weight, this.#weight);
    this.#memory.weight -= held;
    this.#weight -= held;
  }

  /** To be called before a chunk of a large body is kept. Throws NoMemory. */
  receive(bytes: number): void {
    const memory = this.#memory;
    if (memory.receivedBytes + bytes > memory.receivedBytesMax) throw new NoMemory();
    memory.receivedBytes += bytes;
    this.#receivedBytes += bytes;
  }

  release(): void {
    this.refund(this.#weight);
    this.#memory.receivedBytes -= this.#receivedBytes;
    this.#receivedBytes = 0;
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
