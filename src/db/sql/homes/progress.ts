import type { Notes } from "../backend.ts";
import { checkWatermark } from "../watermarks.ts";
import type { Resume } from "./feed-messages.ts";

// Pure: the checkpoint of a table's feed from one shard, from which any holder can resume.

/** The size limit for the keys that are remembered for one shard, in characters. Beyond it the watermark is dropped: if
 *  the holder is lost before the next watermark, all rows of the shard are sent again. */
export const DOUBTED_SIZE_MAX: number = 2 ** 22;
const KEY_SIZE = 32;

/** The keys of one transaction. */
interface Written {
  readonly number: number;
  readonly keys: readonly string[];
}

const sizeOf = ({ keys }: Written): number => keys.reduce((sum, key) => sum + KEY_SIZE + key.length, 0);

/** The rows of a shard match its records at a watermark, except for the keys that were written since. A holder that has
 *  all changes up to the watermark reads these keys again, and so corrects rows that only the previous holder had. The
 *  checkpoint is the second newest watermark, because other holders have had some seconds to get its changes. Each
 *  method returns the notes to write in the same transaction as the rows. */
export class FeedProgress {
  readonly #name: string;
  #watermark: string | null;
  #newest: { readonly watermark: string; readonly after: number } | null = null;
  #written: Written[];
  #size: number;
  #last: number;
  /** False if the file never had rows of this shard. */
  hasRows: boolean;

  /** Throws if a note can't be read. */
  constructor(shard: number, notes: ReadonlyMap<string, string>) {
    this.#name = `shard ${shard}`;
    this.hasRows = notes.has(this.#name);
    this.#watermark = notes.get(this.#name) || null;
    if (this.#watermark !== null) checkWatermark(this.#watermark);
    const prefix = `${this.#name} `;
    this.#written = [...notes]
      .filter(([name]) => name.startsWith(prefix))
      .map(([name, text]) => ({ number: Number(name.slice(prefix.length)), keys: JSON.parse(text) as string[] }));
    this.#size = this.#written.reduce((sum, written) => sum + sizeOf(written), 0);
    this.#last = this.#written.reduce((last, { number }) => Math.max(last, number), 0);
  }

  get watermark(): string | null {
    return this.#watermark;
  }

  /** The position from which the next holder resumes. */
  resume(): Resume {
    this.#newest = null;
    return { mark: this.#watermark, doubted: [...new Set(this.#written.flatMap(({ keys }) => keys))] };
  }

  /** Drops the watermark, because the rows no longer match any watermark. */
  withoutWatermark(): Notes {
    this.hasRows = true;
    this.#newest = null;
    return this.#relyOn(null, this.#last);
  }

  wrote(keys: readonly string[]): Notes {
    if (this.#watermark === null) return new Map();
    const written = { number: this.#last + 1, keys };
    if (this.#size + sizeOf(written) > DOUBTED_SIZE_MAX) return this.withoutWatermark();
    this.#last = written.number;
    this.#size += sizeOf(written);
    this.#written.push(written);
    return new Map([[`${this.#name} ${written.number}`, JSON.stringify(keys)]]);
  }

  atWatermark(watermark: string): Notes {
    const newest = { watermark, after: this.#last };
    const previous = this.#watermark === null ? newest : this.#newest;
    this.#newest = newest;
    return previous ? this.#relyOn(previous.watermark, previous.after) : new Map();
  }

  /** @param after the last transaction that the watermark covers */
  #relyOn(watermark: string | null, after: number): Notes {
    const covered = this.#written.filter(({ number }) => number <= after);
    this.#written = this.#written.filter(({ number }) => number > after);
    for (const written of covered) this.#size -= sizeOf(written);
    this.#watermark = watermark;
    const notes = new Map<string, string | null>(covered.map(({ number }) => [`${this.#name} ${number}`, null]));
    return notes.set(this.#name, watermark ?? "");
  }
}
