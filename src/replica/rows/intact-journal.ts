import type { Env } from "../../runtime/env/env.ts";
import type { JournalRecord, Store } from "../../storage/store.ts";

// Reads the conflict journal past its damaged records. Each node has its own journal, so no peer can repair one.

/** Returns the newest records that match the filter, and logs each damaged one that it skips. Older records take the
 *  place of skipped ones, so a page that is shorter than `limit` is the last. */
export async function readIntactJournal(
  store: Pick<Store, "readJournal">,
  log: Env["log"],
  filter: Parameters<Store["readJournal"]>[0],
): Promise<JournalRecord[]> {
  const intact: JournalRecord[] = [];
  for (let page = filter; ; ) {
    const reads = await store.readJournal(page);
    for (const { body, ...record } of reads)
      if (body) intact.push({ ...record, body });
      else log.warn("journal.damaged", { seq: record.seq, bucket: record.bucket });
    const last = reads.at(-1);
    if (!last || reads.length < page.limit || intact.length >= filter.limit) return intact;
    page = { ...filter, beforeSeq: last.seq, limit: filter.limit - intact.length };
  }
}
