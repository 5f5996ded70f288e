// Rewrites the edits that an older version of the application has left.

import { toJson } from "../json.ts";
import { COUNTER_OPS, type Op, onlyRemoves } from "../op.ts";
import { checkNames } from "../options.ts";
import { areAlong } from "../places.ts";
import { joined } from "./batch.ts";
import { checkParts } from "./checks.ts";
import type { Edit, Part, Refusal, Saw } from "./device.ts";
import type { Journal } from "./edit-index.ts";
import { wasMovedByUpgrade } from "./old-formats/stored-refusals.ts";
import type { OfflineOptions } from "./types.ts";

/** At another place, a removal would succeed and do nothing, and a value could replace one that its author meant to keep. */
const MOVED: Refusal = { slug: "seen-lost", detail: "upgrade has moved this or an earlier edit", isMoved: true };

const OLD_TAB: Refusal = { slug: "seen-lost", detail: "an older tab has sent an earlier edit without upgrade" };

/** Returns the edit as this version would have made it, or else with a refusal. Its name stays, so that a mark still finds it. */
export function upgraded(edit: Edit, { version = 0, upgrade, prefix }: OfflineOptions): Edit {
  const { version: from = 0, saw, refusal } = edit;
  if (from >= version) return edit;
  try {
    if (!upgrade) throw new Error("openOffline has no upgrade");
    const given = JSON.parse(toJson(upgrade(JSON.parse(toJson(edit.parts)), from) ?? [])) as Part[];
    if (!(given.length > 0 && given.every(({ ops }) => ops.length > 0 && ops.every(isSound))))
      throw new Error("upgrade must return records with whole operations, one in each update");
    for (const part of given) checkNames(part, "key ops ttl onlyIf");
    checkParts(given, prefix);
    const parts = joined([{ parts: given }]);
    const sights = parts.map((part) => sightAfter(edit, part));
    const before = removalsOf(edit.parts);
    const isMoved = before.length > 0 && removalsOf(parts).some((place) => !before.includes(place));
    // These refusals say that the edit may have been applied, or have it act on what shows anyway.
    const isDecided = refusal?.slug === "outcome-unknown" || refusal?.slug === "restored";
    return {
      ...edit,
      parts,
      version,
      saw: (saw ?? edit.repeats) && sights,
      // The ranges of its counts belong to the old operations.
      taken: toJson(parts) === toJson(edit.parts) ? edit.taken : undefined,
      ...(isMoved && !isDecided && { refusal: MOVED }),
    };
  } catch (cause) {
    const detail = `an edit of version ${from} can't be upgraded: ${cause}`;
    // An earlier refusal may say that the edit was applied.
    return { ...edit, refusal: refusal ?? { slug: "upgrade-failed", detail } };
  }
}

/** True if this version would send the edit in another form, or not at all. */
export function wouldRewrite(edit: Edit, options: OfflineOptions): boolean {
  const { parts, refusal } = upgraded(edit, options);
  return refusal !== undefined || (parts !== edit.parts && toJson(parts) !== toJson(edit.parts));
}

/** Returns what the author saw, for the rewritten operations on one record. An operation at a new place has seen nothing there. */
function sightAfter({ parts, saw, id = 0 }: Edit, { key, ops }: Part): Saw {
  const at = parts.findIndex((part) => part.key === key);
  const [old = [], then] = [parts[at]?.ops, saw?.[at]];
  const origins = ops.map((op) =>
    old.findIndex((one) => (onlyRemoves(op) ? toJson(one) === toJson(op) : areAlong(one, op))),
  );
  return {
    // At a new key, the author has seen only the device's earlier edits, which have moved there, too.
    own: saw?.flatMap(({ own = [] }) => own) ?? [],
    incarnations: saw?.flatMap(({ incarnations = [] }) => incarnations) ?? [],
    ...then,
    // The members that a value changes are known only if the operation has stayed as it was. Null keeps a node from replacing what the
    // author saw at a place that the author didn't mean.
    changed: ops.map((op, i) => (origins[i] === -1 ? null : then?.changed[old.map(toJson).indexOf(toJson(op))])),
    names: id && (!then || then.names) ? origins.map((i) => then?.names?.[i] ?? []) : undefined,
    unseen: ops.map((op, i) => onlyRemoves(op) && (then?.unseen?.[origins[i] as number] ?? origins[i] === -1)),
  };
}

/** The same for a queue. An old edit that builds on a refused one is refused, too: it would land on a record that it was not meant for. */
export function upgradedQueue(queue: readonly Edit[], options: OfflineOptions, journal: Journal): Edit[] {
  const failed = new Map<string, Refusal>();
  return queue.map((old) => {
    const edit = upgraded(old, options);
    if (edit === old) return missesOlder(edit, queue, options, journal) ? { ...edit, refusal: OLD_TAB } : edit;
    const refusal = edit.refusal ?? old.parts.map(({ key }) => failed.get(key)).find(Boolean);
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

/** Such a refusal may have come about when the local store was opened, before the application could listen for it. */
export function isOfUpgrade(refusal: Refusal): boolean {
  return refusal.slug === "upgrade-failed" || (refusal.isMoved ?? wasMovedByUpgrade(refusal));
}

/** The operations of these parts that remove values without leaving a new one, which would show as a conflict. */
function removalsOf(parts: readonly Part[]): string[] {
  return parts.flatMap(({ key, ops }) => ops.filter(onlyRemoves).map((op) => toJson([key, op])));
}

/** Each operation, and the member that it needs. A count needs its amount, because a node would count 1. */
const NEEDED_MEMBERS: ReadonlyMap<string, string> = new Map([
  ["update", "field"],
  ["removeField", "field"],
  ["assign", "value"],
  ["attach", "upload"],
  ["add", "elements"],
  ["remove", "elements"],
  ...[...COUNTER_OPS].map((op) => [op, "by"] as const),
  ...["bound", "enable", "clear", "disable", "reset", "delete"].map((op) => [op, "op"] as const),
]);

/** The edit is rewritten on the disk, so what nodes would refuse as malformed must not replace it. An update names one place. */
function isSound(one: Op): boolean {
  const { op, ops, by } = one;
  const needed = NEEDED_MEMBERS.get(op);
  if (!needed || !(needed in one) || (by as number) % 1) return false;
  return op !== "update" || ((ops as Op[]).length === 1 && (ops as Op[]).every(isSound));
}
