import { placeOf } from "../../places.ts";
import { numberIn } from "../batch.ts";
import type { Copy } from "../copy.ts";
import { dependentsOf } from "../dependent-edits.ts";
import type { Edit } from "../device.ts";
import { partsOf } from "../edit-index.ts";
import type { FeedGroup, Loss } from "../feed-group.ts";
import { isInMark, isMarked, LEGACY_MARK, type Marks } from "../journal.ts";
import { idIn, rangesIn, rangesLeft } from "../names.ts";
import { type Item, itemsOf, withPart } from "../values.ts";

// Compares the journal with a snapshot after the cluster has lost writes, or the bucket has moved.

const RESTORED = { slug: "restored", detail: "the cluster was restored from a backup that lacks this edit" };
const NODE_LOST = { slug: "outcome-unknown", detail: "the node that has taken this edit is lost" };
const MAY_LACK = { slug: "outcome-unknown", detail: "the cluster has lost writes, and may lack this edit" };
const FORGOTTEN = { slug: "restored", detail: "nodes may lack work, and the device no longer has it" };
const WAS_REMOVED = "others had removed or replaced what it writes";
const WITHOUT_NAMES = "it acts on what shows now, and may undo later work";

/** Returns the confirmed edits that the cluster has lost, and the waiting edits that depend on them. All have their refusal. */
export function lostEdits(copy: Copy, group: FeedGroup, loss: Loss, marks: Marks): Edit[] {
  const { records, batches, shards = [], isForbidden } = group;
  const why = loss === "restore" ? (isForbidden ? MAY_LACK : RESTORED) : NODE_LOST;
  // After a move, only an edit that a mark has listed can be known as lost.
  const isMove = loss === "move";
  const lastBatch = Math.max(0, ...batches.map(numberIn).filter(Boolean));
  // Each of several shards may have lost other batches without names.
  const hasChanged = ({ key }: { key: string }): unknown =>
    shards.length > 1 && records.get(key)?.revision !== copy.records.get(key)?.revision;
  const lost = copy.journal.all().flatMap((edit): Edit[] => {
    const isThere = isInMark(copy, edit, marks);
    if (isThere ?? (isMove || (!edit.taken && edit.n <= lastBatch && !edit.parts.some(hasChanged)))) return [];
    const warning = edit.taken ? (wasRemoved(copy, edit) ? WAS_REMOVED : undefined) : WITHOUT_NAMES;
    const hasFile = edit.parts.some(({ ops }) => ops.some((op) => placeOf(op)[0].upload));
    const { slug, detail } = isThere === undefined && (edit.taken || edit.n <= lastBatch) ? MAY_LACK : why;
    const notes = [detail, warning, hasFile && "the device no longer has its file"].filter(Boolean);
    const id = edit.taken && edit.id;
    return [{ ...edit, id, isConfirmed: false, isLost: true, refusal: { slug, detail: notes.join("; "), warning } }];
  });
  const [, n] =
    Object.entries(copy.place.dropped ?? {}).find(([index, last]) =>
      Number(index) === LEGACY_MARK ? !isMove && last > lastBatch : !isMarked(marks, index, last),
    ) ?? [];
  const { prefix: key = "", version } = copy.options;
  const entry = { name: `dropped-${n}`, seen: "", counted: 0, atMs: copy.device.nowMs(), version, repeats: [] };
  const forgotten = n ? [{ ...entry, n, parts: [{ key, ops: [] }], refusal: FORGOTTEN }] : [];
  // A node may be taking the edits that were sent right now.
  const waiting = copy.unsent.filter((edit) => edit.n > copy.sentTo);
  return [...lost, ...forgotten, ...dependentsOf(lost, waiting, why)];
}

/** True if the device has seen that others removed a value of this edit. */
function wasRemoved(copy: Copy, edit: Edit): boolean {
  return partsOf(edit).some((part) => {
    const told = copy.told(part.key);
    if (told?.without?.includes(edit.id as number)) return false;
    const items = itemsOf(told);
    const ranges = rangesIn(items.flatMap(({ names }) => names));
    const isStill = ({ names, path, element }: Item): boolean =>
      rangesIn(names).some((range) => rangesLeft(range, ranges).length === 0) ||
      // A count without a range went to a counter with bounds.
      (names.length === 1 && names[0]?.endsWith("#")) ||
      items.some(
        (item) =>
          item.element === element && `${item.path}` === `${path}` && item.names.some((name) => idIn(name) === edit.id),
      );
    return !withPart([], { ...part, onlyIf: undefined }, copy.work(part.key)).every(isStill);
  });
}
