// Until the feed has told a batch, only its answer has the context of its values, and the revisions of its records.

import { joined } from "../batch.ts";
import type { Edit, Saw, Sending } from "../device.ts";
import type { LocalStore } from "../local-store.ts";
import type { Wrote } from "./types.ts";

export type ItemResult = Pick<Wrote, "revision" | "sawMore"> & { readonly context?: string };

/** Returns what later edits need to know of the records that these have written.
 *  @param results absent if the batch has counted, and its answer is lost for good */
export function wroteBy(
  { sending, queue, refused }: LocalStore,
  edits: readonly Edit[],
  results?: readonly ItemResult[],
): Pick<Sending, "own" | "wrote"> {
  // A context is needed while an edit in the queue has a token that doesn't cover it: the next edit may take over that token.
  const least = queue.reduce((least, edit) => (edit.refusal ? least : Math.min(least, edit.counted)), Infinity);
  // A refused edit keeps its token when it is sent again, but may stay for long. So it holds only the contexts of its own records.
  const held = new Set(joined(refused).map(({ key }) => key));
  const own = new Map([...(sending.own ?? [])].filter(([key, [, n]]) => least < n || held.has(key)));
  const wrote = new Map([...(sending.wrote ?? [])].filter(([key, { n }]) => least < n || held.has(key)));
  const needed = new Set(queue.flatMap(({ saw = [] }) => saw.map(({ revision }) => revision)));
  // The first edit of a record gives its item the revision.
  const firsts = new Map(
    edits.flatMap((edit) => edit.parts.map(({ key }, at) => [key, [edit, edit.saw?.[at]]] as const)).reverse(),
  );
  for (const [at, { key }] of joined(edits).entries()) {
    const { n, seen, counted } = edits.at(-1) as Edit;
    const { revision, sawMore, context } = results?.[at] ?? { sawMore: true };
    const last = wrote.get(key);
    if (context) own.set(key, [context, n]);
    const bases = basesAfter(...(firsts.get(key) as [Edit, Saw]), last, needed);
    wrote.set(key, { n, seen, revision, bases, sawMore: sawMore || (last && counted < last.n && last.sawMore) });
  }
  return { own, wrote };
}

/** Returns the revision of what the edit's author saw of a record, with the device's earlier batches on top if an answer has told that.
 *  @param last the device's last batch on the record */
export function revisionFor(edit: Edit, saw: Saw | undefined, last: Wrote | undefined): Saw["revision"] {
  return buildsOn(edit, saw, last) ? last.revision : edit.seen || saw ? saw?.revision : null;
}

/** Returns `Wrote.bases` for the batch of this edit.
 *  @param needed the revisions that queued edits saw. Later edits will see one of these, or the last base */
function basesAfter(
  edit: Edit,
  saw: Saw | undefined,
  last: Wrote | undefined,
  needed: ReadonlySet<Saw["revision"]>,
): Saw["revision"][] {
  if (!buildsOn(edit, saw, last)) return [saw?.revision];
  // An answer adds a suffix to the revision that the feed tells, and has a word for a record that the feed tells as absent.
  const [revision] = last.revision.split(".");
  return [
    ...(last.bases ?? []).filter((one) => needed.has(one) && one !== revision),
    revision === "empty" ? null : revision,
  ];
}

function buildsOn(
  { seen, counted }: Edit,
  saw: Saw | undefined,
  last: Wrote | undefined,
): last is Wrote & { readonly revision: string } {
  if (!last?.revision || counted >= last.n) return false;
  const isKnown = seen && (saw?.revision || saw?.revision === null);
  return last.seen === seen || Boolean(isKnown && last.bases?.includes(saw.revision));
}
