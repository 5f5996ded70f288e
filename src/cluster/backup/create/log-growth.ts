// Measures the log's growth, so that a backup can run before the entries that it needs are truncated.

/** Into how many steps the limit of the log is divided. More: more marks in memory; fewer: backups begin earlier than they must. */
const STEPS = 64;

/** Follows how many bytes this node's log has got since a time. The size alone doesn't tell that, because a full log is cut as fast as it
 *  grows. The growth between two readings with a cut between them is missed. */
export class LogGrowth {
  #sizeBytes = 0;
  #totalBytes = 0;
  /** The total at some times, the oldest first. The log that the node had at its start counts as new. */
  #marks = [{ atMs: Number.NEGATIVE_INFINITY, totalBytes: 0 }];

  note(atMs: number, sizeBytes: number, maxBytes: number): void {
    const totalBytes = this.#totalBytes + Math.max(0, sizeBytes - this.#sizeBytes);
    [this.#sizeBytes, this.#totalBytes] = [sizeBytes, totalBytes];
    // After the clock was set back, old growth would seem to be later than each new backup.
    for (const mark of this.#marks) mark.atMs = Math.min(mark.atMs, atMs);
    if (totalBytes - (this.#marks.at(-1)?.totalBytes ?? 0) < maxBytes / STEPS) return;
    this.#marks = [...this.#marks.slice(-STEPS), { atMs, totalBytes }];
  }

  /** Returns the growth, or a little more. Of a growth above the limit of the log, it returns at least the limit. */
  bytesSince(atMs: number): number {
    const mark = this.#marks.findLast((one) => one.atMs <= atMs) ?? this.#marks[0];
    return this.#totalBytes - (mark?.totalBytes ?? 0);
  }
}
