import type { MemorySizes } from "../../kernel/memory-sizes.ts";

// The one account of a node's memory (I12). Whatever holds users' data beyond the fixed caches takes a claim here, in
// bytes, so that the needs of all protocols add up. kernel/memory-sizes.ts derives the account's size from the memory limit.
//
// A part's kind decides what happens when the account is full:
//
// - `brief` work ends by itself. It may fill the account, and is then refused or waits. Small claims have a reserve
//   beyond that, so that large requests can't keep out small ones. On a small node, brief work also takes a margin from
//   the room of others. So one request may take the whole account, but many large ones together may not.
// - `lasting` claims stay as long as a client likes. Together they get only a share, so that requests still fit.
// - `essential` work is never refused, and never waits. It sizes each step by `stepBytes`, and takes at least one record.

export const MEMORY_PARTS = {
  requests: "brief",
  uploads: "brief",
  streams: "lasting",
  documents: "lasting",
  "live-queries": "lasting",
  redis: "lasting",
  postgres: "lasting",
  replication: "essential",
  background: "essential",
  /** What the process holds beyond its plan (memory-guard.ts). */
  overhead: "essential",
} as const;

export type MemoryPart = keyof typeof MEMORY_PARTS;

/** The part of the account that lasting claims may take together. */
export const LASTING_SHARE: number = 2 / 3;
/** A claim up to this size is small. */
export const SMALL_CLAIM_BYTES: number = 2 ** 20;
/** One step takes at most this part of the free memory. Steps that begin together must leave room for each other, and for the copies
 *  that the store makes of their rows. */
const STEP_SHARE = 1 / 8;

export interface PartUsage {
  readonly part: MemoryPart;
  readonly bytes: number;
  /** How often a claim of this part didn't fit. */
  readonly refusals: number;
}

/** What one request, stream or step holds. Its owner must release it. */
export interface MemoryClaim {
  readonly bytes: number;
  /** To be called before the memory is used. Returns false, and changes nothing, if a growth doesn't fit. */
  tryResize(bytes: number): boolean;
  /** Counts memory that is in use already, or that essential work needs. Others are refused until it is released. */
  resize(bytes: number): void;
  /** Waits for room, and resolves with false if the claim is released meanwhile. While it waits, its owner should hold
   *  no memory that other waiters need. */
  resizeWhenFree(bytes: number): Promise<boolean>;
  /** Also ends a wait. The claim can grow again afterwards. */
  release(): void;
}

type AccountSizes = Pick<MemorySizes, "accountBytes" | "reserveBytes"> &
  Partial<Pick<MemorySizes, "lastingExtraBytes" | "briefMargin">>;

export class MemoryAccount {
  /** Called with each growth of a claim, and with the negative bytes of each release. */
  onChange: (part: MemoryPart, bytes: number) => void = () => {};
  onRefusal: () => void = () => {};
  /** Raises the size of the account, for settings that apply whatever the memory limit is. */
  bytesMin: () => number = () => 0;
  readonly #sizes: AccountSizes;
  readonly #usage = new Map<MemoryPart, { part: MemoryPart; bytes: number; refusals: number }>(
    (Object.keys(MEMORY_PARTS) as MemoryPart[]).map((part) => [part, { part, bytes: 0, refusals: 0 }]),
  );
  /** In the order of arrival. Each takes its memory if that fits now. */
  readonly #waiting = new Set<() => void>();
  #bytes = 0;
  #lastingBytes = 0;
  #briefBytes = 0;

  constructor(sizes: AccountSizes) {
    this.#sizes = sizes;
  }

  get bytesMax(): number {
    return Math.max(this.#sizes.accountBytes, this.bytesMin());
  }

  /** The most that the claims of this part can hold at an idle node. A larger claim never fits. */
  bytesMaxOf(part: MemoryPart): number {
    const { lastingExtraBytes = 0 } = this.#sizes;
    return MEMORY_PARTS[part] === "lasting"
      ? Math.floor(LASTING_SHARE * this.bytesMax) + lastingExtraBytes
      : this.bytesMax;
  }

  /** How much more this part may take now. Negative if the account is overdrawn. */
  freeBytes(part: MemoryPart): number {
    const { lastingExtraBytes = 0, briefMargin = 0 } = this.#sizes;
    const free = this.bytesMax - this.#bytes - Math.floor(briefMargin * this.#briefBytes);
    if (MEMORY_PARTS[part] !== "lasting") return free + Math.min(lastingExtraBytes, this.#lastingBytes);
    return Math.min(free + lastingExtraBytes, this.bytesMaxOf(part) - this.#lastingBytes);
  }

  /** The size for the next page or step of this part: from 1 to `wanted`. */
  stepBytes(part: MemoryPart, wanted: number): number {
    return Math.max(1, Math.min(wanted, Math.floor(STEP_SHARE * this.freeBytes(part))));
  }

  bytesOf(part: MemoryPart): number {
    return this.#usageOf(part).bytes;
  }

  /** How often a claim of any part didn't fit. */
  get refusals(): number {
    return this.#usage.values().reduce((sum, { refusals }) => sum + refusals, 0);
  }

  usage(): PartUsage[] {
    return [...this.#usage.values()].map((usage) => ({ ...usage }));
  }

  /** Returns an empty claim. */
  claim(part: MemoryPart): MemoryClaim {
    return new MemoryAccount.#Claim(this, part);
  }

  #fits(part: MemoryPart, from: number, to: number): boolean {
    const kind = MEMORY_PARTS[part];
    if (to <= from || kind === "essential") return true;
    const { reserveBytes, briefMargin = 0 } = this.#sizes;
    const free = this.freeBytes(part);
    if (kind === "lasting") return to - from <= free;
    const extra = to <= SMALL_CLAIM_BYTES ? reserveBytes + briefMargin * this.#briefBytes : briefMargin * from;
    return to - from <= free + extra;
  }

  #add(part: MemoryPart, bytes: number): void {
    this.#usageOf(part).bytes += bytes;
    this.#bytes += bytes;
    if (MEMORY_PARTS[part] === "lasting") this.#lastingBytes += bytes;
    else if (MEMORY_PARTS[part] === "brief") this.#briefBytes += bytes;
    this.onChange(part, bytes);
    if (bytes < 0) for (const retry of this.#waiting) retry();
  }

  #usageOf(part: MemoryPart): { bytes: number; refusals: number } {
    return this.#usage.get(part) as { bytes: number; refusals: number };
  }

  static readonly #Claim = class implements MemoryClaim {
    bytes = 0;
    readonly #account: MemoryAccount;
    readonly #part: MemoryPart;
    #endWait: ((isGranted: boolean) => void) | undefined;

    constructor(account: MemoryAccount, part: MemoryPart) {
      this.#account = account;
      this.#part = part;
    }

    tryResize(bytes: number): boolean {
      const fits = this.#account.#fits(this.#part, this.bytes, bytes);
      if (fits) this.resize(bytes);
      else {
        this.#account.#usageOf(this.#part).refusals += 1;
        this.#account.onRefusal();
      }
      return fits;
    }

    resize(bytes: number): void {
      const growth = bytes - this.bytes;
      this.bytes = bytes;
      this.#account.#add(this.#part, growth);
    }

    async resizeWhenFree(bytes: number): Promise<boolean> {
      this.#endWait?.(false);
      if (this.tryResize(bytes)) return true;
      const account = this.#account;
      const { promise, resolve } = Promise.withResolvers<boolean>();
      const end = (isGranted: boolean): void => {
        account.#waiting.delete(retry);
        this.#endWait = undefined;
        if (isGranted) this.resize(bytes);
        resolve(isGranted);
      };
      const retry = (): void => {
        if (account.#fits(this.#part, this.bytes, bytes)) end(true);
      };
      account.#waiting.add(retry);
      this.#endWait = end;
      return promise;
    }

    release(): void {
      this.#endWait?.(false);
      this.resize(0);
    }
  };
}
