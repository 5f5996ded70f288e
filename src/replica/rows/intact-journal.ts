import type { Env } from "../../runtime/env/env.ts";
import type { JournalFilter, JournalRecord, Store } from "../../storage/store.ts";

// Reads the conflict journal past its damaged records. Each node has its own journal, so no peer can repair one.

/** How much of the journal is in memory at a time. A single record may have several MiB. */
const PAGE = { limit: 500, maxBytes: 2 ** 20 };

/** Yields the newest records that match the filter, and logs each damaged one that it skips. Damaged and hidden records
 *  don't count towards `limit`. */
export async function* readIntactJournal(
  store: Pick<Store, "readJournal">,
  log: Env["log"],
  filter: JournalFilter,
  isHidden: (record: Omit<JournalRecord, "body">) => boolean = () => false,
): AsyncGenerator<JournalRecord, void> {
  let left = filter.limit;
  for (let page = { ...filter, limit: Math.min(left, PAGE.limit) }; left > 0;) {
    const reads = await store.readJournal(page, PAGE.maxBytes);
    for (const { body, ...record } of reads) {
      if (!body) log.warn("journal.damaged", { seq: record.seq, bucket: record.bucket });
      else if (!isHidden(record)) {
        yield { ...record, body };
        if (--left === 0) return;
      }
    }
    const last = reads.at(-1);
    if (!last) return;
    page = { ...page, beforeSeq: last.seq };
  }
}
