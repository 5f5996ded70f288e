import { type Cell, isOfCounter, type Row, runsOf, samePath } from "../../../crdt/index.ts";

// The twin of a record with counters. Each increment has a bit of its own as its amount, so any sum shows which increments it holds.

export class TwinDiffers extends Error {}

export type Path = readonly string[];

/** Every second bit stays free, so that an increment that counts twice shows. */
const FREE_BITS = 0xaaaa_aaaa_aaaa_aaaan;
const INCREMENTS_MAX = 31;

/** The increments that count in these cells, of one counter or several. */
export function bitsIn(cells: Iterable<Cell>): bigint {
  let bits = 0n;
  for (const { plus, minus, cancelled } of runsOf([...cells], null))
    bits += plus - cancelled.plus + minus - cancelled.minus;
  if (bits & FREE_BITS) throw new TwinDiffers(`an increment counts twice: ${bits.toString(4)}`);
  return bits;
}

export class Twin {
  readonly key: string;
  readonly paths: readonly Path[];
  readonly #amounts: { readonly path: Path; readonly by: bigint }[] = [];
  acknowledged = 0n;
  removed = 0n;
  /** A context with dots only has seen them, but they had other dots by then. */
  missed = 0n;
  /** Counted on a disk that was then away. */
  late = 0n;
  /** What that disk had when it left. */
  away = 0n;
  /** What the log names as ignored. */
  logged = 0n;

  constructor(key: string, paths: readonly Path[]) {
    this.key = key;
    this.paths = paths;
  }

  /** Null once all bits are taken. */
  nextAmount(path: Path, sign: bigint): bigint | null {
    if (this.#amounts.length === INCREMENTS_MAX) return null;
    const by = sign * 4n ** BigInt(this.#amounts.length);
    this.#amounts.push({ path, by });
    return by;
  }

  /** Compares the row that all nodes have in the end. Returns the limits that it has needed. */
  compare(row: Row): string[] {
    const cells = [...row.cells.values()].filter(({ content }) => isOfCounter(content));
    const shown = bitsIn(cells);
    const lost = this.acknowledged & ~this.removed & ~this.missed & ~shown;
    const back = shown & (this.removed | ~this.acknowledged);
    this.#mustBeNone(lost & ~this.late, "are lost");
    this.#mustBeNone(lost & ~this.logged, "are ignored in silence");
    this.#mustBeNone(back & ~this.away, "count although they were removed");
    if (this.away === 0n) this.#mustBeNone(this.logged, "are logged although no disk was away");
    for (const path of this.paths) {
      const here = this.#amounts.filter((one, at) => samePath(one.path, path) && (shown >> BigInt(2 * at)) & 1n);
      const runs = runsOf(
        cells.filter((cell) => samePath(cell.path, path)),
        null,
      );
      const value = runs.reduce(
        (sum, run) => sum + run.plus - run.cancelled.plus - run.minus + run.cancelled.minus,
        0n,
      );
      if (value !== here.reduce((sum, { by }) => sum + by, 0n))
        throw new TwinDiffers(`${this.key} ${path} shows ${value}`);
    }
    return [
      ...(lost ? ["limit 1: a late increment is ignored, and logged"] : []),
      ...(back ? ["limit 2: a late disk has left or brought back removed counts"] : []),
    ];
  }

  #mustBeNone(bits: bigint, what: string): void {
    if (bits !== 0n) throw new TwinDiffers(`these increments of ${this.key} ${what}: ${bits.toString(4)}`);
  }
}
