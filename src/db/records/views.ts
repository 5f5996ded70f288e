import type { Cell, Dot, DotKey, Row, Stamp } from "../../../crdt/index.ts";
import { dotKey, register } from "../../../crdt/index.ts";
import type { Conflict } from "../../core/conflicts/conflict.ts";
import { isDelete } from "../../core/conflicts/deleted-records.ts";
import { isLeftToUsers, LWW } from "../../core/conflicts/policy.ts";
import { cellsOf, nameOfType, placeOf, projectSlot } from "../../core/conflicts/projection.ts";
import { nodeOfActor } from "../../kernel/ids.ts";
import type { RowKey } from "../../storage/store.ts";
import type { LocalShard } from "../local-shard.ts";
import type { View } from "../values/json.ts";
import { type RecordView, withJson } from "../values/record-view.ts";
import { rfc3339 } from "../values/rfc3339.ts";
import { boundsView, contentView, shownView } from "../values/values.ts";

// Builds the JSON views of records, siblings and conflicts that responses contain.

/** Who wrote a dot, where and when. */
export function dotView(local: LocalShard, dot: Dot, stamp: Stamp): { readonly [name: string]: View | undefined } {
  const node = nodeOfActor(dot.actor);
  return {
    dot: dotKey(dot),
    node,
    region: local.replica.owners.regions.get(node) ?? null,
    author: stamp.author,
    reason: stamp.reason,
    time: rfc3339(stamp.hlc.ms),
    hlc: { ms: stamp.hlc.ms, counter: stamp.hlc.counter },
    clockSuspect: stamp.suspect ? true : undefined,
  };
}

/** The dots that the writer of each dot replaced; null if nobody knows them any more. */
export type Replaced = ReadonlyMap<DotKey, readonly Dot[] | null>;
const NOT_REQUESTED: Replaced = new Map();

/** The concurrent values at one place, each with its dots. */
export function siblingViews(
  local: LocalShard,
  conflict: Pick<Conflict, "path" | "cells">,
  { documents }: Pick<RecordView, "documents">,
  replaced: Replaced = NOT_REQUESTED,
): View[] {
  const { slots } = placeOf(conflict.cells, conflict.path.length);
  return [...slots].flatMap(([placeType, cells]): View[] => {
    const type = nameOfType(placeType);
    if (type === "register")
      return register.show(cells).map((sibling) => ({
        type,
        value: contentView(sibling),
        contentType: sibling.contentType,
        deleted: sibling.cells.some(isDelete) || undefined,
        dots: dotViews(local, sibling.cells, replaced),
      }));
    const shown = projectSlot(placeType, cells, conflict.path.length, LWW);
    const engine = shown.type === "document" ? shown.engine : undefined;
    const value = shownView(withJson(shown, documents));
    return [{ type, engine, value, dots: dotViews(local, cells, replaced) }];
  });
}

function dotViews(local: LocalShard, cells: readonly Cell[], replaced: Replaced): View[] {
  return cells.map(({ dot, stamp }) => {
    const before = replaced.get(dotKey(dot));
    return { ...dotView(local, dot, stamp), replaced: before === null ? null : before?.map(dotKey) };
  });
}

/** A conflict as it appears in responses. `shown` is null if there is no single winner, because all values are shown or were merged. */
export function conflictView(
  local: LocalShard,
  conflict: Conflict,
  view: RecordView,
  replaced?: Replaced,
): { readonly [name: string]: View | undefined } {
  const { path, kind, types, shown, contested } = conflict;
  const winner =
    (isLeftToUsers(view.policy, conflict) && kind !== "deleted") || shown === null ? null : dotKey(shown.dot);
  return { path, kind, types, shown: winner, contested, siblings: siblingViews(local, conflict, view, replaced) };
}

export function policyView({ policy }: Pick<RecordView, "policy">): View {
  const fields = new Map(policy.fields.entries().map(([field, { name }]) => [field, name]));
  return { name: policy.name, version: policy.version, fields: fields.size > 0 ? fields : undefined };
}

/** The response to `?view=record`. */
export function recordView(local: LocalShard, key: RowKey, row: Row, view: RecordView): View {
  return {
    bucket: key.bucket,
    key: key.key,
    type: view.shown.type,
    shown: shownView(view.shown),
    contentType: view.shown.type === "register" ? view.shown.contentType : undefined,
    ...boundsView(view.shown),
    policy: policyView(view),
    expires: view.valueExpires,
    conflict: view.conflict,
    siblings: recordSiblings(local, row, view),
    context: view.contextOfAll,
  };
}

/** The values of every place in conflict; without conflicts the record's only value. */
export function recordSiblings(local: LocalShard, row: Row, view: RecordView): View {
  if (view.conflicts.length === 0) return siblingViews(local, { path: [], cells: cellsOf(row) }, view);
  return view.conflicts.flatMap((conflict) =>
    siblingViews(local, conflict, view).map((sibling) => withPath(conflict, sibling)),
  );
}

function withPath({ path }: Conflict, sibling: View): View {
  return path.length === 0 ? sibling : { path, ...(sibling as { readonly [name: string]: View }) };
}
