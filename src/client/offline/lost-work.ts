// After a restore, or the loss of a node, the device may have the only copy of work that nodes had confirmed.
// It offers that work among the refused edits.

import { placeOf, undoes } from "../places.ts";
import { numberIn } from "./batch.ts";
import type { Copy } from "./copy.ts";
import type { BatchDot, Dot, DotRange, Edit, OwnOp, Part, Refusal, Told } from "./device.ts";
import { afterExpiry, isDelete, isDormant, isForgottenWork, isIdleRemoval, OWN_MAX, uploadOf } from "./own-ops.ts";
import { isAmong } from "./own-writes.ts";
import { warningsFor } from "./replay-warnings.ts";

const LACKS = { slug: "restored", detail: "the cluster was restored from a backup that lacks this work" };
const MAY_LACK = { slug: "outcome-unknown", detail: "the cluster was restored from a backup that may lack this work" };
const NODE_LOST = { slug: "outcome-unknown", detail: "the node that has taken this edit is lost" };
const FORGOTTEN = {
  slug: "restored",
  detail: "nodes may lack work, and the device no longer has it",
};
const BUILDS_ON = {
  slug: "restored",
  detail: "the cluster was restored from a backup that may lack the work before this edit: decide on that first",
};
export const IS_BACK = {
  slug: "outcome-unknown",
  detail: "the cluster was restored from a backup that lacks this removal, and another device has written there",
};

const NO_FILE = "the device no longer has its file";

type Offered = Edit & { readonly refusal: Refusal; readonly repeats: readonly OwnOp[] };

/** What a snapshot says about the device's batches. */
interface KeptBatches {
  /** The last ones in the backup. Absent if the person may read nothing there. */
  readonly marks?: readonly string[];
  readonly dots?: readonly BatchDot[];
  /** For each writer, the last dot up to which the backup has its batches. */
  readonly covered?: readonly Dot[];
  /** Those of the bucket's home. Each is as of its own backup, so the marks of the others prove nothing about it. */
  readonly shards?: readonly number[] | undefined;
  /** No backup was restored, but these batches have gone with the data of a node. */
  readonly lostDots?: readonly DotRange[] | undefined;
}

/** Moves the operations that the backup lacks from their records to refused edits, and takes back the refused edits that it has. These
 *  edits have the device's own operations and nobody else's, so that all devices can send theirs again.
 *  Returns the waiting edits that build on lost work. They are refused, too: otherwise they would count before it.
 *  @param told the snapshot of the restored cluster */
export async function offerLost(
  copy: Copy,
  told: Map<string, Told>,
  { marks, dots = [], covered, shards, lostDots }: KeptBatches = {},
): Promise<Edit[]> {
  const { counted, departed = [], forgotten: lastForgotten } = copy.place;
  const { gaps = [] } = copy.sending;
  const shardOf = (dot?: BatchDot): unknown => shards?.find((number) => dot?.writer.startsWith(`${number}/`));
  const lastsAt = (dot?: BatchDot): number[] =>
    shardOf(dot) ? dots.filter((one) => shardOf(one) === shardOf(dot)).map(({ n }) => n) : (marks ?? []).map(numberIn);
  const skips = (last: number, n: number): boolean => gaps.some(([from, to]) => n <= from && from < last && last <= to);
  const isCovered = (dot?: Dot): unknown =>
    covered?.some(({ writer, seq }) => writer === dot?.writer && seq >= dot.seq);
  const isKept = ({ n, dot, spans = [] }: Pick<OwnOp, "n" | "dot" | "spans">): boolean =>
    lastsAt(dot).some(
      (last) =>
        (last >= n && (isCovered(dot) || !skips(last, n))) ||
        spans.some(([from, to]) => from <= last && last <= to && !skips(last, from)),
    );
  const keep = (key: string, own: readonly OwnOp[]): void => {
    const record = told.get(key);
    told.set(key, { ...record, key, own: [...(record?.own ?? []), ...own] });
  };
  const listed = copy.refused;
  const offered = listed.filter(({ repeats }) => repeats) as Offered[];
  const spanned = new Set(
    offered.flatMap((edit) => edit.repeats.map(({ spans }) => `${spans?.at(-1)?.[0]} ${keyOf(edit)}`)),
  );
  const offers: Promise<void>[] = [];
  const behind = new Map(offered.map((edit) => [keyOf(edit), edit.repeats]));
  const asKept = (one: OwnOp): OwnOp => (isDormant(one) ? { ...one, n: counted + 1 } : one);
  for (const known of [...copy.records.values(), ...departed]) {
    const { key, type, own: all, forgotten, revision, expires, until, lacks } = known;
    if (!all) continue;
    const own = copy.hides(key) ? afterExpiry(all) : all;
    const now = told.get(key);
    const isSame = !lostDots && !lacks && revision && revision === now?.revision && expires === now.expires;
    // Work from before a move doesn't say in which shard it lies now. If its record is gone, that shard may have been left out.
    const isThere = (one: OwnOp): unknown =>
      lostDots
        ? !isAmong(lostDots, one.dot)
        : (isSame && !isIdleRemoval(now, one.op) && !isUndone(one)) ||
          (isKept(one) && (now?.type || !type || !shards || shardOf(one.dot)));
    keep(key, own.filter(isThere).map(asKept));
    // The tab may have ended between an offer and its snapshot.
    let lost = own.filter((one) => !isThere(one) && !spanned.has(`${one.n} ${key}`) && (now?.type || !one.isExpired));
    // Marks belong to the name under which the cluster knows the person. If there are none, that name may have changed.
    const why = lostDots
      ? NODE_LOST
      : !marks ||
          (now?.type && marks.length === 0) ||
          lost.some(({ n, firstN = n, dot }) => lastsAt(dot).some((last) => last >= firstN))
        ? MAY_LACK
        : LACKS;
    lost = lost.map((one) => ({
      ...one,
      n: Infinity,
      onlyIf: !one.unconditionalN || isKept({ n: one.unconditionalN, dot: one.dot }) ? one.onlyIf : undefined,
      // Others may have removed the TTL since. Behind a cut, the record has never got it.
      ttl: one.ttl && type && !expires && !until && !lacks ? "none" : one.ttl,
      spans: [...(one.spans ?? []), [one.n, counted]],
    }));
    if ((isSame && !lost.some(isUndone)) || (!now?.type && lost.every(isDelete))) {
      keep(key, lost);
      continue;
    }
    if (lost.length === 0) continue;
    behind.set(key, lost);
    const isCut = forgotten && !isKept({ n: forgotten });
    const detail = why.detail + (isCut ? `, and the device has only the last ${OWN_MAX} operations` : "");
    offers.push(...offerWorkOn(copy, known, now, lost, { ...why, detail }));
  }
  if (lastForgotten && !isKept({ n: lastForgotten }) && !copy.queue.some(isForgottenWork)) {
    const { prefix: key = "", version } = copy.options;
    offers.push(offer(copy, key, [], FORGOTTEN, undefined, { atMs: copy.device.nowMs(), version }));
  }
  await Promise.all(offers);
  for (const old of offered) {
    const kept = old.repeats.filter(isKept);
    if (kept.length === 0) continue;
    const [key, rest] = [keyOf(old), old.repeats.filter((one) => !isKept(one))];
    keep(key, kept.map(asKept));
    await offer(copy, key, rest, old.refusal, old);
  }
  return [...buildingOn(copy, told, behind, isKept), ...inDoubt(copy, listed, lastsAt())];
}

/** Others have removed this work, so its record may equal the backup's. That may be the accident for which the cluster was restored. */
function isUndone({ wasRemoved, isExpired }: OwnOp): unknown {
  return wasRemoved && !isExpired;
}

/** Offers the lost operations on one record. A delete can't share an edit with the others. */
function offerWorkOn(
  copy: Copy,
  known: Told,
  backup: Told | undefined,
  lost: readonly OwnOp[],
  why: Refusal,
): Promise<void>[] {
  const warningOf = warningsFor(known, backup, lost);
  return [lost.filter(isDelete), ...runsOf(lost.filter((one) => !isDelete(one)))].map((run) => {
    const isFile = run.some(uploadOf);
    const warning = isFile ? undefined : run.map((one) => warningOf(one)).find(Boolean);
    const note = isFile ? NO_FILE : warning;
    const refusal = note ? { ...why, detail: `${why.detail}; ${note}`, warning } : why;
    // Entries are listed by their time.
    const last = isFile ? { ...run.at(-1), atMs: (lost.at(-1) as OwnOp).atMs } : undefined;
    return offer(copy, known.key, run, refusal, undefined, last);
  });
}

/** An entry that has returned to the list may have a refusal that names no record. */
function keyOf({ refusal, parts }: Offered): string {
  return refusal.key ?? (parts[0] as Part).key;
}

/** Returns the entries of an earlier restore that this backup may have. Its mark may name a batch whose answer the device never got.
 *  @param lasts the numbers in the backup's marks */
function inDoubt(copy: Copy, listed: readonly Edit[], lasts: readonly number[]): Edit[] {
  return listed
    .filter(
      ({ n, firstN = n, name, refusal }) =>
        copy.has(name) && refusal?.slug === "restored" && lasts.some((last) => last >= firstN),
    )
    .map((edit) => ({ ...edit, refusal: { ...edit.refusal, ...MAY_LACK } }));
}

/** Returns the waiting edits that must be refused together with lost work.
 *  @param behind that work, by key */
function buildingOn(
  copy: Copy,
  told: ReadonlyMap<string, Told>,
  behind: Map<string, readonly OwnOp[]>,
  isKept: (one: OwnOp) => boolean,
): Edit[] {
  return copy.unsent.flatMap((edit) => {
    // It repeats work that an earlier restore had lost, and that this backup has.
    const isBack = edit.repeats?.some(isKept);
    // An edit that is still on its way to the disk has no number under which its refusal could be stored.
    if (edit.n === Infinity || !(isBack || edit.parts.some(({ key }) => behind.has(key)))) return [];
    const warnings = edit.parts.flatMap(({ key, ops, onlyIf }) => {
      const lost = behind.get(key) ?? [];
      behind.set(key, lost);
      if (!onlyIf) return [];
      const warningOf = warningsFor(copy.lastTold(key) ?? { key }, told.get(key), lost);
      return ops.map((op) => warningOf({ ...edit, op, onlyIf }, true));
    });
    return { ...edit, refusal: { ...(isBack ? MAY_LACK : BUILDS_ON), warning: warnings.find(Boolean) } };
  });
}

/** Splits operations into those that can share an edit. An edit has one version. The device no longer has the bytes of a file, so an
 *  attach may be refused, and must not take other work with it. Files come last, so that fields which a schema wants
 *  together stay in one edit. */
function runsOf(own: readonly OwnOp[]): OwnOp[][] {
  // A drop that only makes room for the file, in its field or in another one, would leave the record without any.
  const makesRoom = ({ op }: OwnOp, file: OwnOp): boolean =>
    undoes(op, file.op) ||
    (placeOf(op)[0].op === "removeField" && !own.some((other) => other.op !== op && undoes(op, other.op)));
  const fileOf = (one: OwnOp): unknown =>
    uploadOf(own.find((file) => uploadOf(file) && file.firstN === one.firstN && makesRoom(one, file)) ?? one);
  const kindOf = (one: OwnOp): unknown => fileOf(one) ?? one.version;
  const runs: OwnOp[][] = [];
  for (const one of [...own.filter((one) => !fileOf(one)), ...own.filter(fileOf)]) {
    const run = runs.at(-1);
    if (run && kindOf(run[0] as OwnOp) === kindOf(one)) run.push(one);
    else runs.push([one]);
  }
  return runs;
}

/** Offers the dormant and the watched removals for which the feed tells something to remove, unless this device has written that itself. */
export async function offerDormant(copy: Copy, told: Map<string, Told>): Promise<void> {
  for (const [key, record] of told) {
    const own = copy.lastTold(key)?.own ?? [];
    const due = own.filter(
      (one) => record.type && (isDormant(one) || (one.isWatched && !record.lacks)) && !isIdleRemoval(record, one.op),
    );
    if (due.length === 0) continue;
    const rest = own.filter((one) => !(due.includes(one) && isDormant(one)));
    told.set(key, { ...record, own: rest.map((one) => (due.includes(one) ? unwatched(one) : one)) });
    // The queue has the removal itself if the tab has ended between an offer and its record.
    const queued = copy.queue.flatMap(({ parts }) => parts.flatMap((part) => (part.key === key ? part.ops : [])));
    const open = due.filter(({ op }) => !queued.some((other) => undoes(op, other)));
    for (const run of runsOf(open.map(unwatched))) await offer(copy, key, run, IS_BACK);
  }
}

function unwatched(one: OwnOp): OwnOp {
  return { ...one, isWatched: false };
}

/** Adds these operations on one record to the refused edits, if there are any.
 *  @param old a refused edit that they replace
 *  @param last the operation whose time and version the edit gets */
async function offer(
  copy: Copy,
  key: string,
  repeats: readonly OwnOp[],
  why: Refusal,
  old?: Edit,
  last: Pick<OwnOp, "firstN" | "atMs" | "version"> | undefined = repeats.at(-1),
): Promise<void> {
  const ttl = repeats.findLast((one) => one.ttl)?.ttl;
  const parts = [{ key, ops: repeats.map(({ op }) => op), ttl, onlyIf: repeats[0]?.onlyIf }];
  const refusal = { ...why, key };
  const name = copy.device.newName();
  const edits = last
    ? [
        {
          parts,
          firstN: last.firstN,
          atMs: last.atMs,
          version: last.version,
          refusal,
          repeats,
          name,
          seen: "",
          counted: 0,
        },
      ]
    : [];
  // A full disk must not stop the snapshot: only edits that are sent make room.
  await copy
    .change(edits, old, true)
    .catch(() => copy.share({ edits: edits.map((edit) => ({ ...edit, n: Infinity })) }));
}
