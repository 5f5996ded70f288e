// Rewrites the edits that an older version of the application has left.

import { toJson } from "../json.ts";
import { type Op, onlyRemoves } from "../op.ts";
import { checkNames } from "../options.ts";
import { areAlong, placeOf, removes } from "../places.ts";
import { checkParts } from "./checks.ts";
import type { Edit, Part, Refusal, Told } from "./device.ts";
import type { OfflineOptions } from "./types.ts";

/** At another place, a removal would succeed and do nothing, and a value could replace one that its author meant to keep. */
const MOVED = {
  slug: "seen-lost",
  detail: "upgrade has moved this edit, or an earlier one, to other values",
};

const OLD_TAB = { ...MOVED, detail: "an older tab has sent an earlier edit without upgrade" };

/** Returns the edit as this version would have made it, or else with a refusal. Its name stays, so that a mark still finds it. */
export function upgraded(edit: Edit, { version = 0, upgrade, prefix }: OfflineOptions): Edit {
  const { version: from = 0, saw, refusal } = edit;
  if (from >= version) return edit;
  try {
    if (!upgrade) throw new Error("openOffline has no upgrade");
    const parts = JSON.parse(toJson(upgrade(JSON.parse(toJson(edit.parts)), from) ?? [])) as Part[];
    if (!(parts.length > 0 && parts.every(({ ops }) => ops.length > 0 && ops.every(isSound))))
      throw new Error("upgrade must return records with whole operations, one in each update");
    for (const part of parts) checkNames(part, "key ops ttl onlyIf");
    checkParts(parts, prefix);
    const sights = parts.map(({ key, ops }) => {
      const at = edit.parts.findIndex((part) => part.key === key);
      const old = edit.parts[at]?.ops ?? [];
      const texts = old.map(toJson);
      // The members that a value changes are known only for the operations that have stayed as they were. Null keeps a node from
      // replacing what the author saw at a place that she didn't mean.
      const changed = ops.map((op) =>
        old.some((one) => (onlyRemoves(op) ? toJson(one) === toJson(op) : areAlong(one, op)))
          ? saw?.[at]?.changed[texts.indexOf(toJson(op))]
          : null,
      );
      return { ...saw?.[at], changed };
    });
    const before = removalsOf(edit.parts);
    const isMoved = before.length > 0 && removalsOf(parts).some((place) => !before.includes(place));
    // These refusals say that the edit may have counted, or have it act on what shows anyway.
    const isDecided = /unknown|restored/.test(refusal?.slug ?? "");
    return {
      ...edit,
      parts,
      version,
      saw: (saw ?? edit.repeats) && sights,
      ...(isMoved && !isDecided && { refusal: MOVED }),
    };
  } catch (cause) {
    const detail = `an edit of version ${from} can't be upgraded: ${cause}`;
    // An earlier refusal may say that the edit has counted.
    return { ...edit, refusal: refusal ?? { slug: "upgrade-failed", detail } };
  }
}

/** The same for a queue. An old edit that builds on a refused one is refused, too: it would land on a record that it was not meant for. */
export function upgradedQueue(queue: readonly Edit[], options: OfflineOptions, records: Records): Edit[] {
  const failed = new Map<string, Refusal>();
  const origins: Origins = new Map();
  return queue.map((old) => {
    const edit = upgraded(old, options);
    if (edit === old) return missesOlder(edit, queue, options, records) ? { ...edit, refusal: OLD_TAB } : edit;
    const refusal =
      edit.refusal ??
      old.parts.map(({ key }) => failed.get(key)).find(Boolean) ??
      (collides(old, edit, origins, records) && MOVED);
    if (!refusal) return edit;
    for (const { key } of old.parts) failed.set(key, refusal);
    return { ...edit, refusal };
  });
}

/** A newer tab shows older edits as it would rewrite them, but this one sends them as they are. So that tab's removals may miss their values. */
function missesOlder(edit: Edit, queue: readonly Edit[], { version = 0 }: OfflineOptions, records: Records): boolean {
  const { parts, counted, n, version: own = 0 } = edit;
  if (own <= version || removalsOf(parts).length === 0) return false;
  const earlier = [...queue, ...parts.flatMap(({ key }) => records.get(key)?.own ?? [])];
  return earlier.some((one) => one.n > counted && one.n < n && (one.version ?? 0) < own);
}

type Records = ReadonlyMap<string, Told>;

/** By key, the places that the device has written, each with the place for which its edit was made. */
type Origins = Map<string, Map<string, string>>;

/** Notes the places of an upgraded edit. True if it would replace an earlier value of the device that was written for another place.
 *  A node can't see this, since it takes all of a device's own values for seen. */
function collides(old: Edit, edit: Edit, origins: Origins, records: Records): boolean {
  const [before, after] = [placesOf(old.parts), placesOf(edit.parts)];
  return after.some(([place, key, op], at) => {
    // If `upgrade` adds or leaves out operations, nothing tells where a new place comes from.
    const [origin = ""] = (before.length === after.length ? before[at] : before.find(([one]) => one === place)) ?? [];
    const written = origins.get(key) ?? sentUnchanged(old, key, records);
    const isMet = [...written].some(([one, from]) => one.startsWith(place) && !from.startsWith(origin));
    origins.set(key, written.set(place, origin));
    return isMet && removes(op);
  });
}

/** The places of the edits that still waited when this one was made, and have arrived without an upgrade. */
function sentUnchanged({ counted, version }: Edit, key: string, records: Records): Map<string, string> {
  const ops = records.get(key)?.own?.flatMap((one) => (one.n > counted && one.version === version ? one.op : [])) ?? [];
  return new Map(placesOf([{ key, ops }]).map(([place]) => [place, place]));
}

/** Names the place of each operation, so that the name of a place begins with those of the places above it. */
function placesOf(parts: readonly Part[]): (readonly [place: string, key: string, op: Op])[] {
  return parts.flatMap(({ key, ops }) =>
    ops.map((op) => [toJson([key, ...placeOf(op)[1]]).slice(0, -1), key, op] as const),
  );
}

/** Such a refusal may have come about when the copy was opened, before the application could hear of it. */
export function isOfUpgrade({ slug, detail }: Refusal): boolean {
  return slug === "upgrade-failed" || detail === MOVED.detail;
}

/** The operations of these parts that remove values without leaving a new one, which would show as a conflict. */
function removalsOf(parts: readonly Part[]): string[] {
  return parts.flatMap(({ key, ops }) => ops.filter(onlyRemoves).map((op) => toJson([key, op])));
}

/** Each operation, and the member that it needs. A count needs its amount, because a node would count 1. */
const OPERATIONS =
  /^(?:(?:update|removeField) field|assign value|attach upload|(?:add|remove) elements|(?:..crement|take|giveBack) by|(?:bound|enable|clear|disable|reset|delete) op)$/;

/** The edit is rewritten on the disk, so what nodes would refuse as malformed must not replace it. An update names one place. */
function isSound(one: Op): boolean {
  const { op, ops, by } = one;
  if ((by as number) % 1 || !Object.keys(one).some((name) => OPERATIONS.test(`${op} ${name}`))) return false;
  return op !== "update" || ((ops as Op[]).length === 1 && (ops as Op[]).every(isSound));
}
