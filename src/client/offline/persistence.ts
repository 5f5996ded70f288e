import type { Change, News } from "./device.ts";
import { confirmed } from "./journal.ts";
import { exists, type LocalStore } from "./local-store.ts";

// 50,000 records as values of their own take six times as long to read as in blocks, and fifty times as long to write.
const BLOCK_RECORDS = 500;
// After so many changes of records, all blocks are rewritten.
const LOOSE_MAX = 2_000;

/** Stores what the leading tab learns, and then notifies all tabs. Resolves with false if the disk is full. The tabs then continue from
 *  memory, so that the queue is still sent.
 *  @param make is called when all earlier steps are done */
export type Save = (make: () => News) => Promise<boolean>;

export function makeSave(store: LocalStore): Save {
  // What the disk has refused so far: the next step writes it, too.
  let owed: Change[] = [];
  let turn = Promise.resolve(true);
  const save = async (news: News): Promise<boolean> => {
    const { gone = [], place = store.place, sending = store.sending } = news;
    const { sent, answered } = sending;
    const changed = new Map(news.edits?.map((edit) => [edit.name, edit]));
    // An edit joins the journal once the feed has confirmed it, and no response to its batch is awaited.
    const ended = store.queue
      .map((edit) => changed.get(edit.name) ?? edit)
      .filter(({ n, refusal }) => !refusal && n <= place.counted && !(sent && n > answered));
    for (const edit of ended) changed.set(edit.name, confirmed(edit));
    for (const { name } of gone) changed.delete(name);
    const edits = [...changed.values()];
    let { records = [] } = news;
    store.loose += records.length;
    // A record that a snapshot leaves out must not stay on the disk: the user may have lost the right to read it.
    const isWhole = records.length > 0 && (news.isWhole || store.loose > LOOSE_MAX);
    if (isWhole) {
      const byKey = new Map([...store.records, ...records.map((record) => [record.key, record] as const)]);
      records = [...byKey.values()].filter(exists);
      owed = [...owed.filter(([table]) => table === "queue"), ["copy"]];
      store.loose = 0;
    }
    for (let at = 0; at < records.length; at += BLOCK_RECORDS)
      owed.push(["copy", undefined, { records: records.slice(at, at + BLOCK_RECORDS), isWhole }]);
    for (const { n } of gone) owed.push(["queue", n]);
    for (const edit of edits) owed.push(["queue", edit.n, edit]);
    try {
      await store.device.write([...owed, ["copy", "state", { place, sending }]]);
      owed = [];
      store.diskError = undefined;
      return true;
    } catch (error) {
      store.diskError = `${error}`;
      // A full disk still deletes, which makes room.
      await store.device.write([...ended, ...gone].map(({ n }): Change => ["queue", n])).catch(() => {});
      return false;
    } finally {
      store.share({ ...news, edits });
    }
  };
  return (make) => {
    turn = turn.then(() => save(make()));
    return turn;
  };
}
