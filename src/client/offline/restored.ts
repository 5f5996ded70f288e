// After a restore, the device may have the only copy of work that nodes had confirmed. It offers that work among the refused edits.

import type { Op } from "../recorder.ts";
import { numberIn } from "./batch.ts";
import type { Copy } from "./copy.ts";
import type { BatchDot, Edit, OwnOp, Place, Refusal, Told } from "./device.ts";
import { dotOf, withoutRepeated } from "./own-writes.ts";
import { placeOf } from "./places.ts";

const LACKS = { slug: "restored", detail: "the cluster was restored from a backup that lacks this work" };
const MAY_LACK = { slug: "outcome-unknown", detail: "the cluster was restored from a backup that may lack this work" };
const FORGOTTEN = {
  slug: "restored",
  detail: `${MAY_LACK.detail}, and the device no longer has it: its records had left the copy, as with other rights`,
};
const BUILDS_ON = {
  slug: "restored",
  detail: "this edit builds on work that a restore may have lost: decide on that first",
};
const IS_BACK = {
  slug: "outcome-unknown",
  detail: "a restore has lost this delete, and somebody has written a record at its key since",
};
/** The operations that a device remembers of each record, and of all records that have left the copy. Those that a later one has replaced
 *  don't count. */
const OWN_MAX = 200;

type Offered = Edit & { readonly refusal: Refusal; readonly repeats: readonly OwnOp[] };

const isDelete = ({ op }: OwnOp): boolean => op.op === "delete";

/** A lost delete of a record that the backup lacks, too. It is offered only if another device brings the record back. */
const isDormant = ({ n }: OwnOp): boolean => n === Infinity;

/** What is left of a device's work on a record that has expired. The work must not bring the record back, nor end a new one at its key. But if the
 *  device has set the TTL, it has deleted the record by that. */
function afterExpiry(own: readonly OwnOp[]): OwnOp[] {
  const last = own.find(({ ttl }) => ttl) ?? own.find(isDelete);
  return last
    ? [{ ...last, op: { op: "delete" }, ttl: undefined }]
    : own.map((one) => ({ ...one, dot: undefined, isExpired: true }));
}

/** Notes in each record that the feed tells what this device has done to it. Returns these notes for records that have left the copy.
 *  @param mayLackRights the person may have lost the right to read these records, so no value of theirs may stay on the disk */
export function noteOwn(
  copy: Copy,
  told: Map<string, Told>,
  counted: number,
  dots: readonly BatchDot[],
  mayLackRights: boolean,
): Pick<Place, "departed" | "forgotten"> {
  const departed = new Map(copy.place.departed?.map((record) => [record.key, record]));
  const before = (key: string): Told => copy.records.get(key) ?? departed.get(key) ?? { key };
  for (const [key, record] of told) {
    const { own, forgotten, expires } = before(key);
    const hasExpired = copy.hides(key) || (expires && !record.type);
    if (own)
      told.set(key, {
        ...record,
        own: record.own ?? (hasExpired ? afterExpiry(own) : withoutRepeated(own, dots)),
        forgotten,
      });
  }
  for (const { n, firstN, atMs, parts, refusal, saw, repeats, version } of counted > copy.place.counted
    ? copy.queue
    : [])
    for (const { key, ops, ttl, onlyIf: asked } of saw && !refusal && n > copy.place.counted && n <= counted
      ? parts
      : []) {
      const record = told.get(key) ?? before(key);
      let own = [...(record.own ?? [])];
      // An earlier edit without the condition may have created the record, and this one may take its place.
      const onlyIf = own.every((one) => one.onlyIf) ? asked : undefined;
      const dot = dotOf(n, dots);
      for (const [at, op] of ops.entries())
        own = [
          ...outlasting(own, op),
          { ...repeats?.[at], isExpired: undefined, n, firstN, dot, atMs, op, ttl, onlyIf, version },
        ];
      // A delete comes first and stays: without it, the later operations would count on top of the deleted record.
      const cut = own.splice(Number(own.some(isDelete)), own.length - OWN_MAX);
      told.set(key, { ...record, own, forgotten: cut.at(-1)?.n ?? record.forgotten });
    }
  for (const { key, type, own } of told.values()) {
    departed.delete(key);
    if (!type && own?.length) departed.set(key, { key, own });
  }
  // Once a refused edit says that this work is lost, no later restore has to.
  let forgotten = copy.queue.some(isForgottenWork) ? undefined : copy.place.forgotten;
  let room = OWN_MAX;
  const kept = [...departed.values()].reverse().filter(({ own = [] }) => {
    if (mayLackRights && !own.every(isDelete)) {
      forgotten = Math.max(forgotten ?? 0, ...own.flatMap((one) => (isDormant(one) ? [] : one.n)));
      return false;
    }
    room -= own.length;
    return room >= 0;
  });
  return { departed: kept.reverse(), forgotten };
}

/** True for the refused edit that stands for lost work whose operations the device no longer has. */
export function isForgottenWork({ repeats }: Edit): boolean {
  return repeats?.length === 0;
}

/** Moves the operations that the backup lacks from their records to refused edits, and takes back the refused edits that it has. These
 *  edits have the device's own operations and nobody else's, so that all devices can send theirs again.
 *  Returns the waiting edits that build on lost work. They are refused, too: otherwise they would count before it.
 *  @param told the snapshot of the restored cluster
 *  @param marks the device's last batches in the backup */
export async function offerLost(copy: Copy, told: Map<string, Told>, marks: readonly string[]): Promise<Edit[]> {
  const { counted, departed = [] } = copy.place;
  const { gaps = [] } = copy.sending;
  const lasts = marks.map(numberIn);
  const skips = (last: number, n: number): boolean => gaps.some(([from, to]) => n <= from && from < last && last <= to);
  const isKept = ({ n, spans = [] }: Pick<OwnOp, "n" | "spans">): boolean =>
    lasts.some(
      (last) =>
        (last >= n && !skips(last, n)) || spans.some(([from, to]) => from <= last && last <= to && !skips(last, from)),
    );
  const keep = (key: string, own: readonly OwnOp[]): void => {
    const record = told.get(key);
    told.set(key, { ...record, key, own: [...(record?.own ?? []), ...own] });
  };
  const offered = copy.queue.filter(({ refusal, repeats }) => refusal && repeats) as Offered[];
  const spanned = new Set(
    offered.flatMap(({ refusal, repeats }) => repeats.map(({ spans }) => `${spans?.at(-1)?.[0]} ${refusal.key}`)),
  );
  const offers: Promise<void>[] = [];
  const behind = new Set(offered.map(({ refusal }) => refusal.key));
  const asKept = (one: OwnOp): OwnOp => (isDormant(one) ? { ...one, n: counted + 1 } : one);
  for (const { key, own: all, forgotten, revision } of [...copy.records.values(), ...departed]) {
    if (!all) continue;
    const own = copy.hides(key) ? afterExpiry(all) : all;
    const now = told.get(key);
    const isSame = revision && revision === now?.revision;
    keep(key, isSame ? own : own.filter(isKept).map(asKept));
    // The tab may have ended between an offer and its snapshot.
    let lost = own.filter((one) => !isSame && !isKept(one) && !spanned.has(`${one.n} ${key}`));
    if (!now?.type) lost = lost.filter(({ isExpired }) => !isExpired);
    // Marks belong to the name under which the cluster knows the person. If there are none, that name may have changed.
    const why =
      (now?.type && lasts.length === 0) || lost.some(({ n }) => lasts.some((last) => last >= n)) ? MAY_LACK : LACKS;
    lost = lost.map((one) => ({ ...one, n: Infinity, spans: [...(one.spans ?? []), [one.n, counted]] }));
    const rest = lost.filter((one) => !isDelete(one));
    if (!now?.type && rest.length === 0) {
      keep(key, lost);
      continue;
    }
    if (lost.length > 0) behind.add(key);
    const isCut = forgotten && !isKept({ n: forgotten });
    // A delete can't share an edit with other operations of its record.
    offers.push(offer(copy, key, lost.filter(isDelete), why));
    const detail = isCut ? `${why.detail}, of which only the last ${OWN_MAX} operations are here` : why.detail;
    for (const run of runsOf(rest)) offers.push(offer(copy, key, run, { ...why, detail }));
  }
  const { forgotten } = copy.place;
  if (forgotten && !isKept({ n: forgotten }) && !copy.queue.some(isForgottenWork)) {
    const { prefix: key = "", version } = copy.options;
    const refusal = { ...FORGOTTEN, key };
    offers.push(queue(copy, [{ parts: [{ key, ops: [] }], atMs: copy.device.nowMs(), version, refusal, repeats: [] }]));
  }
  await Promise.all(offers);
  for (const old of offered) {
    const [key, kept] = [old.refusal.key as string, old.repeats.filter(isKept)];
    if (kept.length === 0) continue;
    keep(key, kept.map(asKept));
    await offer(
      copy,
      key,
      old.repeats.filter((one) => !isKept(one)),
      old.refusal,
      old,
    );
  }
  return copy.unsent.flatMap((edit) => {
    // An edit that is still on its way to the disk has no number under which its refusal could be stored.
    if (edit.n === Infinity || !edit.parts.some(({ key }) => behind.has(key))) return [];
    for (const { key } of edit.parts) behind.add(key);
    return { ...edit, refusal: BUILDS_ON };
  });
}

/** Splits operations into those that can share an edit. An edit has one version. The device no longer has the bytes of a file, so an
 *  attach may be refused, and must not take other work with it. */
function runsOf(own: readonly OwnOp[]): OwnOp[][] {
  const kindOf = ({ op, version }: OwnOp): unknown => placeOf(op)[0].upload ?? version;
  const runs: OwnOp[][] = [];
  for (const one of own) {
    const run = runs.at(-1);
    if (run && kindOf(run[0] as OwnOp) === kindOf(one)) run.push(one);
    else runs.push([one]);
  }
  return runs;
}

/** Offers the dormant deletes of records that the feed tells again, unless this device has written them itself. */
export async function offerDormant(copy: Copy, told: Map<string, Told>): Promise<void> {
  for (const { key, own = [] } of copy.place.departed ?? []) {
    const record = told.get(key);
    if (!record?.type || !own.some(isDormant)) continue;
    told.set(key, { ...record, own: [] });
    // The tab may have ended between an offer and its record.
    if (!copy.queue.some(({ parts }) => parts.some((part) => part.key === key))) await offer(copy, key, own, IS_BACK);
  }
}

/** Adds these operations on one record to the refused edits, if there are any.
 *  @param old a refused edit that they replace */
async function offer(copy: Copy, key: string, repeats: readonly OwnOp[], why: Refusal, old?: Edit): Promise<void> {
  const ttl = repeats.findLast((one) => one.ttl)?.ttl;
  const parts = [{ key, ops: repeats.map(({ op }) => op), ttl, onlyIf: repeats[0]?.onlyIf }];
  const refusal = { ...why, key };
  await queue(
    copy,
    repeats.slice(-1).map(({ atMs, version }) => ({ parts, atMs, version, refusal, repeats })),
    old,
  );
}

async function queue(
  copy: Copy,
  offered: readonly Omit<Offered, "n" | "name" | "seen" | "counted">[],
  old?: Edit,
): Promise<void> {
  const name = copy.device.newName();
  const edits = offered.map((edit) => ({ ...edit, name, seen: "", counted: 0 }));
  // A full disk must not stop the snapshot: only edits that are sent make room.
  await copy.change(edits, old).catch(() => copy.share({ edits: edits.map((edit) => ({ ...edit, n: Infinity })) }));
}

/** Returns what still has an effect of these operations after a later one. */
function outlasting(own: readonly OwnOp[], later: Op): OwnOp[] {
  const [{ op: name, elements }, above] = placeOf(later);
  const rest = (op: Op): Op[] => {
    if (op.op === "update") return rest((op.ops as [Op])[0]).map((inside) => ({ ...op, ops: [inside] }));
    const left = (op.elements as unknown[] | undefined)?.filter((one) => !(elements as unknown[]).includes(one));
    return left?.length === 0 ? [] : [{ ...op, elements: left }];
  };
  return own.flatMap((one) => {
    const [, path] = placeOf(one.op);
    if (!above.every((field, at) => field === path[at])) return one;
    if (elements) return rest(one.op).map((op) => ({ ...one, op }));
    return /assign|Field|clear|able|reset|delete/.test(name) ? [] : one;
  });
}
