import type { Edit, Refusal } from "../device.ts";
import type { Journal } from "../edit-index.ts";
import { collides, type Origins } from "../legacy/collisions.ts";
import type { Sender } from "../sender.ts";
import type { OfflineOptions } from "../types.ts";
import { MOVED, removalsOf, upgraded } from "../upgrade.ts";

const OLD_TAB = { ...MOVED, detail: "an older tab has sent an earlier edit without upgrade" };

/** Rewrites the edits of older versions on the disk, and returns those that can be sent. */
export async function upgradeStored({ copy, save }: Sender, stored: readonly Edit[]): Promise<readonly Edit[]> {
  const { sent } = copy.sending;
  // A batch that another version may have sent stays as it is. One of this version is still old on a disk that was full.
  if (sent && sent.version !== copy.options.version) return stored;
  const all = upgradedQueue(stored, copy.options, copy.journal);
  const changed = all.filter((edit, at) => edit !== stored[at]);
  // An edit that was dismissed meanwhile must not come back. With `sending`, the news doesn't wake the sender again.
  if (changed.length > 0)
    await save(() => ({ edits: changed.filter(({ name }) => copy.has(name)), sending: copy.sending }));
  return all.filter(({ refusal }) => !refusal);
}

/** Upgrades a queue. An old edit that builds on a refused one is refused, too: it would land on a record that it was not meant for. */
function upgradedQueue(queue: readonly Edit[], options: OfflineOptions, journal: Journal): Edit[] {
  const failed = new Map<string, Refusal>();
  const origins: Origins = new Map();
  const confirmed = (key: string): Edit[] => journal.on(key).map(({ edit }) => edit);
  return queue.map((old) => {
    const edit = upgraded(old, options);
    if (edit === old) return missesOlder(edit, queue, options, journal) ? { ...edit, refusal: OLD_TAB } : edit;
    const refusal =
      edit.refusal ??
      old.parts.map(({ key }) => failed.get(key)).find(Boolean) ??
      (!edit.id && collides(old, edit, origins, confirmed) && MOVED);
    if (!refusal) return edit;
    for (const { key } of old.parts) failed.set(key, refusal);
    return { ...edit, refusal };
  });
}

/** A newer tab shows older edits as it would rewrite them, but this one sends them as they are. So that tab's removals may miss their values. */
function missesOlder(edit: Edit, queue: readonly Edit[], { version = 0 }: OfflineOptions, journal: Journal): boolean {
  const { parts, counted, n, version: own = 0 } = edit;
  if (own <= version || removalsOf(parts).length === 0) return false;
  return [...queue, ...journal.all()].some((one) => one.n > counted && one.n < n && (one.version ?? 0) < own);
}
