import type { Copy } from "./copy.ts";
import type { Change, News } from "./device.ts";
import { exists } from "./own-writes.ts";

// 50,000 records as values of their own take six times as long to read as in blocks, and fifty times as long to write.
const BLOCK_RECORDS = 500;
// After so many changes of records, all blocks are written anew.
const LOOSE_MAX = 2_000;

/** Stores what the leading tab learns, and then tells all tabs. Resolves with false if the disk is full. The tabs then go on from
 *  memory, so that the queue is still sent.
 *  @param make is called when all earlier steps are done */
export type Save = (make: () => News) => Promise<boolean>;

export function makeSave(copy: Copy): Save {
  // What the disk has refused so far: the next step writes it, too.
  let owed: Change[] = [];
  let turn = Promise.resolve(true);
  const save = async (news: News): Promise<boolean> => {
    const { edits = [], place = copy.place, sending = copy.sending } = news;
    const { sent, answered } = sending;
    // A batch without an answer is sent again although it counted: the answer has contexts that later edits need.
    const told = copy.queue.filter(({ n, refusal }) => !refusal && n <= place.counted && !(sent && n > answered));
    // The answer may refuse a part of an edit that the feed has told already.
    const refused = new Set(edits.map(({ name }) => name));
    const gone = [...told.filter(({ name }) => !refused.has(name)), ...(news.gone ?? [])];
    const deletions = gone.map(({ n }): Change => ["queue", n]);
    let { records = [] } = news;
    copy.loose += records.length;
    // A record that a snapshot leaves out must not stay on the disk: the person may have lost the right to read it.
    const isWhole = records.length > 0 && (news.isWhole || copy.loose > LOOSE_MAX);
    if (isWhole) {
      const byKey = new Map([...copy.records, ...records.map((record) => [record.key, record] as const)]);
      records = [...byKey.values()].filter(exists);
      owed = [...owed.filter(([table]) => table === "queue"), ["copy"]];
      copy.loose = 0;
    }
    for (let at = 0; at < records.length; at += BLOCK_RECORDS)
      owed.push(["copy", undefined, { records: records.slice(at, at + BLOCK_RECORDS), isWhole }]);
    owed.push(...edits.map((edit): Change => ["queue", edit.n, edit]), ...deletions);
    try {
      await copy.device.write([...owed, ["copy", "state", { place, sending }]]);
      owed = [];
      copy.diskError = undefined;
      return true;
    } catch (error) {
      copy.diskError = `${error}`;
      // A full disk still deletes, which makes room.
      await copy.device.write(deletions).catch(() => {});
      return false;
    } finally {
      copy.share({ ...news, gone });
    }
  };
  return (make) => {
    turn = turn.then(() => save(make()));
    return turn;
  };
}
