// Reading a whole chain of backups before each backup would cost too much. So each backup reads a bounded part, and the
// next one continues where it stopped, until the round begins again.

const FILES_PER_BACKUP = 16;
const BYTES_PER_BACKUP = 16 * 2 ** 20;

/** A position in a list of files that grows at its end. */
export class ScrubRound {
  #next: number | null = null;

  /** The positions that the next backup may check.
   *  @param seed chooses the first position of this process, so that a node which often restarts still reaches all files */
  upcoming(count: number, seed: number): number[] {
    this.#next ??= seed % Math.max(1, count);
    const first = this.#next < count ? this.#next : 0;
    return Array.from({ length: Math.min(count, FILES_PER_BACKUP) }, (_, step) => (first + step) % count);
  }

  /** Checks files until the budget is spent. If `check` throws, the next call begins with the same file, so damage stays known.
   *  @param check returns the size of the file */
  async advance(positions: readonly number[], check: (position: number) => Promise<number>): Promise<void> {
    let bytes = 0;
    for (const position of positions) {
      if (bytes >= BYTES_PER_BACKUP) return;
      this.#next = position;
      bytes += await check(position);
      this.#next = position + 1;
    }
  }
}
