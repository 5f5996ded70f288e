import { type Cell, encodeElement, type Row } from "../../../crdt/index.ts";
import { cellsInFields, fieldsOf, placeOf, type Shown } from "../../core/conflicts/projection.ts";
import { homeOf } from "../../core/metadata/homes.ts";
import { equalBytes, toHex } from "../../kernel/bytes.ts";
import { shardIndexOfMark } from "../../kernel/device-mark-keys.ts";
import { rangesFingerprint } from "../../security/auth/covered-keys.ts";
import type { Principal } from "../../security/auth/principal.ts";
import { isCounting, usualLevel } from "../consistency/levels.ts";
import type { LocalShard } from "../local-shard.ts";
import { readMark } from "../records/edits/marks.ts";
import type { RecordNames } from "../records/edits/names.ts";
import { scopeFor } from "../tokens/feed-token.ts";
import type { View } from "../values/json.ts";

// What the change feed sends to a device: the names of values, and the device's marks.

/** The headers that tell a device that this stream names values. The first changes when the bucket moves, and the second when the caller
 *  may read other keys than before. */
export function idsHeaders(
  local: Pick<LocalShard, "plane">,
  caller: Principal,
  { bucket, prefix }: { readonly bucket: string; readonly prefix: string },
): Readonly<Record<string, string>> {
  const { state } = local.plane;
  return {
    "starling-ids": String((state && homeOf(state, bucket)?.first) ?? 0),
    "starling-rights": String(rangesFingerprint(scopeFor(caller, bucket, prefix).ranges)),
  };
}

/** The data of an event `edits`. */
export function editsEvent(local: LocalShard, { bucket, key }: { bucket: string; key: string }, row: Row): string {
  const { has, batches } = readMark(row);
  // The feed reports an edit as soon as this node has it. Only the batch's response confirms a level that needs other nodes.
  const level = usualLevel(local, "w", bucket);
  return JSON.stringify({
    index: shardIndexOfMark(key),
    has,
    batches: batches.map(({ name, edits }) => ({ name, edits })),
    level: isCounting(level) ? level : undefined,
  });
}

/** The names of a visible value, in the shape of that value: an object for a map, a list for a set, and otherwise one text. A text has the
 *  names of equal values, separated by spaces. `&` joins the names of values that a policy has merged into one.
 *  @param cells the cells at the value's path and below, of any type */
export function namesView(shown: Shown, cells: readonly Cell[], depth: number, names: RecordNames): View {
  const place = placeOf(cells, depth);
  const { slots } = place;
  switch (shown.type) {
    case "map": {
      const fields = fieldsOf(cellsInFields(place), depth).filter(([name]) => shown.fields.has(name));
      return new Map(
        fields.map(([name, inside]) => [name, namesView(shown.fields.get(name) as Shown, inside, depth + 1, names)]),
      );
    }
    case "set":
      return namesOfElements(shown.elements, slots.get("set") ?? [], names);
    case "register": {
      const all = slots.get("register") ?? [];
      if (!shown.cell) return names.ofRegister(all, "&");
      const isEqual = ({ content }: Cell): boolean =>
        content.kind === "register" &&
        content.contentType === shown.contentType &&
        equalBytes(content.bytes, shown.bytes);
      return names.ofRegister(all.filter(isEqual), " ");
    }
    case "counter":
      return names.of(slots.get(shown.bounds ? "bounded" : "counter") ?? []).join(" ");
    case "flag":
      return names.of(slots.get("flag") ?? []).join(" ");
    case "document":
      return names.of(shown.cells).join(" ");
  }
}

function namesOfElements(
  elements: Extract<Shown, { readonly type: "set" }>["elements"],
  cells: readonly Cell[],
  names: RecordNames,
): string[] {
  const byElement = new Map<string, Cell[]>();
  for (const cell of cells) {
    const at = cell.content.kind === "element" ? toHex(cell.content.element) : "";
    byElement.set(at, [...(byElement.get(at) ?? []), cell]);
  }
  return elements.map((element) => names.of(byElement.get(toHex(encodeElement(element))) ?? []).join(" "));
}
