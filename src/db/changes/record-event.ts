import { type Cell, startsWith } from "../../../crdt/index.ts";
import { latest, originOf } from "../../core/conflicts/orderings.ts";
import { UNDOES } from "../../core/conflicts/undo.ts";
import type { RowKey } from "../../storage/store.ts";
import { forReaders } from "../values/file-values.ts";
import { toJson, type View } from "../values/json.ts";
import { besideShown } from "../values/record-line.ts";
import type { RecordView } from "../values/record-view.ts";
import { rfc3339 } from "../values/rfc3339.ts";
import { typedView } from "../values/typed-values.ts";

/** What only a device is told of a record. */
export interface DeviceFacts {
  readonly revision?: string | undefined;
  readonly lacks?: View | undefined;
}

/** A record as the feed tells it. It is a line of an export, except that a file is only its reference and that siblings have authors. */
export function recordEvent({ bucket, key }: RowKey, facts: RecordView, forDevice: DeviceFacts): string {
  return toJson({
    bucket,
    key,
    ...typedView(facts.shown, forReaders),
    siblings: siblingsWithAuthors(facts),
    conflict: facts.conflict ?? undefined,
    expires: facts.expires,
    ...forDevice,
  });
}

/** Each sibling says who wrote it and when, and the same of the value that shows in its place. All of this
 *  stands inside the siblings, because an import refuses a line with other members. */
function siblingsWithAuthors({ conflicts }: Pick<RecordView, "conflicts">): View[] | undefined {
  if (conflicts.length === 0) return undefined;
  const clashes = conflicts.filter(({ kind }) => kind === "clash");
  const views = conflicts.flatMap((conflict) => {
    if (conflict.kind === "clash") return [];
    // A clash of types above a place may hide it.
    const above = clashes.filter(({ path }) => startsWith(conflict.path, path));
    const shown = conflict.shown ? authorOf(conflict.shown) : undefined;
    return conflict.siblings.flatMap((sibling) =>
      (besideShown({ conflicts: [...above, { ...conflict, siblings: [sibling] }] }) ?? []).map((view) => ({
        ...(view as { readonly [name: string]: View }),
        ...authorOf(latest(sibling.cells)),
        shown,
      })),
    );
  });
  return views.length > 0 ? views : undefined;
}

/** The time is the one that policies go by: a device's value has that of its edit, and not that of its arrival. But an undo has
 *  an author of its own, who wrote nothing at that time. */
function authorOf(cell: Cell): { readonly by: string; readonly at: string } {
  const { author, reason } = cell.stamp;
  const { hlc } = reason?.startsWith(UNDOES) ? cell.stamp : originOf(cell);
  return { by: author, at: rfc3339(hlc.ms) };
}
