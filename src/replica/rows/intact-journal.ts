import type { Env } from "../../runtime/env/env.ts";
import type { JournalRecord, Store } from "../../storage/store.ts";

// Reads the conflict journal past its damaged records. Each node has its own journal, so no peer can repair one.

/** Returns the newest records that match the filter, and logs each damaged one that it skips. Older records take the
 *  place of damaged and hidden ones, so a page that is shorter than `limit` is the last. */
export async function readIntactJournal(
  store: Pick<Store, "readJournal">,
  log: Env["log"],
  filter: Parameters<Store["readJournal"]>[0],
  isHidden: (record: Omit<JournalRecord, "body">) => boolean = () => false,
): Promise<JournalRecord[]> {
  const intact: JournalRecord[] = [];
  for (let page = filter; ;) {
    const reads = await store.readJournal(page);
    for (const { body, ...record } of reads) {
      if (intact.length >= filter.limit) break;
      if (!body) log.warn("journal.damaged", { seq: record.seq, bucket: record.bucket });
      else if (!isHidden(record)) intact.push({ ...record, body });
    }
    const last = reads.at(-1);
    if (!last || reads.length < page.limit || intact.length >= filter.limit) return intact;
    page = { ...filter, beforeSeq: last.seq };
  }
}
