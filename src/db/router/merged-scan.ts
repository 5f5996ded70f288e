import { MAX_CHARACTER } from "../../kernel/max-character.ts";
import { scanOrder } from "../../storage/key-order.ts";

// Pure: merges the sorted scans of many shards into one sorted scan.

/** A key with its text for the response, or a folder, whose text is null. */
export type Entry = readonly [name: string, text: string | null];

/** Sorted entries. */
export interface ScanPage {
  readonly entries: readonly Entry[];
  /** The scan has reached this key, and continues after it. Null if nothing is left. */
  readonly next: string | null;
}

export interface Size {
  readonly limit: number;
  readonly maxBytes: number;
}

export type Scan = (after: string | undefined, size: Size) => Promise<ScanPage>;

/** A page ends early after this many rounds of requests, so that a long range of expired records doesn't hold up its client. */
export const ROUNDS_MAX = 10;

interface Source {
  readonly scan: Scan;
  /** Undefined before the first key. */
  next: string | null | undefined;
}

/** Reads about an equal share of a page from each scan, and more from those that run out. Surplus entries are kept for the next page. */
export class MergedScan {
  readonly #sources: readonly Source[];
  #entries: Entry[] = [];
  /** About how much the entries take. */
  bytes = 0;
  /** The position of the last entry returned in a page. */
  #after: string | undefined;
  readonly #isReverse: boolean;
  readonly #compare: (a: string, b: string) => number;

  /** @param isReverse true if all scans are in descending order */
  constructor(scans: readonly Scan[], after: string | undefined, isReverse = false) {
    this.#isReverse = isReverse;
    this.#compare = scanOrder(isReverse);
    this.#sources = scans.map((scan) => ({ scan, next: after }));
    this.#after = after;
  }

  /** @param keptBytes each scan returns at least one record, so many scans can return much more than a page. Entries beyond this size
   *  are dropped, and read again later */
  async page(size: Size, keptBytes: number = Number.POSITIVE_INFINITY): Promise<ScanPage> {
    for (let round = 0; round < ROUNDS_MAX; round++) {
      const end = this.#endOf(size);
      const behind = this.#sources.filter(
        ({ next }) => next !== null && (end === undefined || !this.#covers(next, end)),
      );
      if (behind.length === 0) break;
      const limit = Math.max(1, size.limit - this.#certain().length);
      // Keys may be spread unevenly, and one folder is found in many shards. So each round asks for twice as much.
      const share = {
        limit: Math.min(limit, shareOf(limit, behind.length) * 2 ** round),
        maxBytes: Math.ceil(size.maxBytes * Math.min(1, 2 ** (round + 1) / this.#sources.length)),
      };
      await Promise.all(behind.map((source) => this.#read(source, share, Math.max(keptBytes, size.maxBytes))));
      this.#sort();
    }
    return this.#take(size);
  }

  async #read(source: Source, size: Size, keptBytes: number): Promise<void> {
    const from = source.next;
    const { entries, next } = await source.scan(from ?? undefined, size);
    // The scan was set back meanwhile, so these entries would leave a gap.
    if (source.next !== from) return;
    this.#entries.push(...entries);
    this.bytes += bytesOf(entries);
    source.next = next;
    if (this.bytes > keptBytes) this.#dropBeyond(keptBytes);
  }

  /** Keeps the first entries, and sets back the scans that have passed them. */
  #dropBeyond(maxBytes: number): void {
    this.#sort();
    const end = this.#endOf({ limit: Number.POSITIVE_INFINITY, maxBytes });
    const last = this.#entries.findIndex(([name]) => name === end);
    const [name, text] = this.#entries[last] ?? [];
    if (name === undefined || last + 1 === this.#entries.length) return;
    const place = text === null ? pastFolder(name, this.#isReverse) : name;
    this.#entries.length = last + 1;
    this.bytes = bytesOf(this.#entries);
    for (const source of this.#sources) if (this.#covers(source.next, place)) source.next = place;
  }

  #sort(): void {
    const sorted = this.#entries.sort(([a], [b]) => this.#compare(a, b));
    this.#entries = sorted.filter(([name], i) => name !== sorted[i - 1]?.[0]);
  }

  /** The name with which the page would end if no scan had more; undefined if the entries don't fill it. */
  #endOf({ limit, maxBytes }: Size): string | undefined {
    let bytes = 0;
    return this.#entries.find(([name, text], i) => {
      bytes += (text ?? name).length;
      return i + 1 >= limit || bytes >= maxBytes;
    })?.[0];
  }

  /** The place that all scans have reached. */
  #reached(): Source["next"] {
    let least: string | null = null;
    for (const { next } of this.#sources) {
      if (next === undefined) return undefined;
      if (next !== null && (least === null || this.#compare(next, least) < 0)) least = next;
    }
    return least;
  }

  /** The entries before which no scan can find another one. */
  #certain(): Entry[] {
    const reached = this.#reached();
    // A reverse scan is inside a folder before it reaches the folder's name. If the page ended there without the folder, the next page
    // could find no more keys in it.
    return this.#entries.filter(
      ([name, text]) => this.#covers(reached, name) || (text === null && reached?.startsWith(name)),
    );
  }

  /** True if a scan that has reached `place` has passed this name. */
  #covers(place: Source["next"], name: string): boolean {
    return place === null || (place !== undefined && this.#compare(name, place) <= 0);
  }

  #take(size: Size): ScanPage {
    const [end, reached, certain] = [this.#endOf(size), this.#reached(), this.#certain()];
    const entries = end === undefined ? certain : certain.filter(([name]) => this.#covers(end, name));
    this.#entries = this.#entries.slice(entries.length);
    this.bytes = bytesOf(this.#entries);
    if (reached === null && this.#entries.length === 0) return { entries, next: null };
    const [name, text] = entries.at(-1) ?? [];
    if (name !== undefined) this.#after = text === null ? pastFolder(name, this.#isReverse) : name;
    // The scans may have passed keys that have no visible value.
    const isAllTaken = entries.length === certain.length;
    if (isAllTaken && typeof reached === "string" && !this.#covers(this.#after, reached)) this.#after = reached;
    return { entries, next: this.#after ?? "" };
  }
}

/** The pages of these scans together. A single scan has nothing to merge, so its pages stay as they are. */
export function pagesOver(
  scans: readonly Scan[],
  from: string | undefined,
  isReverse = false,
): Pick<MergedScan, "page" | "bytes"> {
  const [only] = scans;
  if (!only || scans.length > 1) return new MergedScan(scans, from, isReverse);
  let after = from;
  return {
    bytes: 0,
    async page(size) {
      const page = await only(after, size);
      after = page.next ?? after;
      return page;
    },
  };
}

export function bytesOf(entries: readonly Entry[]): number {
  return entries.reduce((sum, [name, text]) => sum + (text ?? name).length, 0);
}

/** The place after which a scan continues to skip this folder's keys. */
export function pastFolder(folder: string, isReverse: boolean | undefined): string {
  return isReverse ? folder : folder + MAX_CHARACTER;
}

/** The mean share of one scan, and two standard deviations more: most pages then need one round. */
function shareOf(limit: number, scans: number): number {
  const mean = limit / scans;
  return Math.ceil(mean + 2 * Math.sqrt(mean)) + 1;
}
