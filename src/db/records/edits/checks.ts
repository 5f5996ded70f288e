import {
  type Cell,
  cellsMetBy,
  clientsPartOf,
  hasId,
  type IdRange,
  idOf,
  incarnationsOf,
  memberOf,
  type Names,
  type Naming,
  namedAmong,
  namesOf,
  type Op,
  onlyRemoves,
  type Row,
  rangesIn,
  samePath,
  seenValueOf,
  subtract,
  VersionVector,
  withDuplicatesIn,
} from "../../../../crdt/index.ts";
import type { Policy } from "../../../core/conflicts/policy.ts";
import { outlives } from "../../../core/conflicts/settled.ts";
import { toHex } from "../../../kernel/bytes.ts";
import type { ClientWrite } from "../../../replica/api.ts";
import type { OfflineTerms } from "../seen.ts";
import { type Ends, type Receiver, whyExpiryDiffers, wouldMissTtl } from "./expiry.ts";
import type { Reason } from "./refusals.ts";
import { isRestored } from "./rewritten-values.ts";
import type { NamedEdit } from "./types.ts";

// Pure: decides whether a node refuses an item of a device's edit, by the five rules of docs/build/offline.md. Rights, schemas and bounds
// are checked as for any other write.

export interface EditItem {
  readonly request: ClientWrite;
  readonly edit: NamedEdit;
  readonly terms: OfflineTerms;
  readonly policy: Policy;
  readonly namings: readonly Naming[];
  readonly shown: Names | undefined;
  /** Removals of the fields and elements that the author didn't see. */
  readonly unseen: readonly Op[];
  /** The counters with bounds that the edit changes, if this node may not have received them yet. */
  readonly stocks: readonly { readonly path: Op["path"]; readonly ids: readonly IdRange[] }[];
  /** `all`: this node has received all that the author saw. `behind`: another node may have more. `unknown`: the token can't tell. */
  readonly received: "all" | "behind" | "unknown";
}

/** The record as the item's write finds it inside its transaction. */
export interface Found {
  readonly row: Row;
  readonly stored: Row;
  readonly ends: Ends;
}

/** Returns the first reason to refuse the item, or null. */
export function whyRefused(item: EditItem, found: Found, receiver: Receiver): Reason | null {
  if (item.stocks.some((stock) => isStillOnItsWay(stock, found))) return "not-here";
  return whyConditionFails(item, found) ?? whyInexact(item, found) ?? whyExpiryFails(item, found, receiver);
}

/** True if the node has another counter at this place, and has never had the named one. The named one may replace the other counter, and a
 *  sale would then be removed with it. */
function isStillOnItsWay({ path, ids }: EditItem["stocks"][number], { row, stored }: Found): boolean {
  const isNamed = memberOf(ids);
  const here = ({ cells }: Row): Cell[] => [...cells.values()].filter((cell) => samePath(cell.path, path));
  const isKnown = (cell: Cell): boolean =>
    cell.content.kind === "tombstone" ? cell.content.ids.some(([id]) => isNamed(id)) : isNamed(idOf(cell));
  return here(row).some(({ content }) => content.kind === "share") && !here(stored).some(isKnown);
}

function whyConditionFails({ request, edit, terms, shown }: EditItem, found: Found): Reason | null {
  const { incarnations } = edit;
  if (!incarnations) return null;
  const { row, ends } = found;
  if (hasIncarnations(row) && incarnationsOf(row).some((id) => !incarnations.includes(id))) return "replaced";
  // A delete with a condition claims its record, as when a draft is published. So a second claim must find nothing.
  if (!request.ops.some((op) => "removeAll" in op && op.path.length === 0)) return null;
  if (terms.expires && (ends.expiresMs ?? Number.POSITIVE_INFINITY) > Date.parse(terms.expires)) return "changed";
  return !shown || isAsShown(shown, found) ? null : "changed";
}

function hasIncarnations({ cells }: Row): boolean {
  for (const { path, content } of cells.values())
    if (path.length > 0 || (content.kind !== "register" && content.kind !== "document")) return true;
  return false;
}

function isAsShown({ ids, ranges }: Names, { row, stored }: Found): boolean {
  const cells = [...row.cells.values()];
  // One write gives all its values the same id, so each id is listed once for each of its places.
  const placeOf = ({ path, content }: Cell): string =>
    JSON.stringify([path, content.kind === "element" && toHex(content.element)]);
  const values = new Map(cells.filter(hasId).map((cell) => [`${idOf(cell)} ${placeOf(cell)}`, idOf(cell)]));
  const { ranges: live } = namesOf(cells);
  const differences = [
    ...subtract(live, withDuplicatesIn(stored, ranges)),
    ...subtract(ranges, withDuplicatesIn(stored, live)),
  ];
  return differences.length === 0 && String([...values.values()].sort()) === String(ids.map(([id]) => id).sort());
}

function whyInexact(item: EditItem, { row, stored }: Found): Reason | null {
  const left = new Set<Cell>();
  const named = new Set<Cell>();
  for (const naming of item.namings) {
    const met = cellsMetBy(naming.op, row);
    const removed = namedAmong(met, withCancelled(withOwn(naming.names, naming.received), met), stored);
    if (hasOtherStock(met, removed, naming.names)) return "stock";
    for (const cell of removed) named.add(cell);
    for (const cell of met) if (!named.has(cell)) left.add(cell);
  }
  for (const cell of named) left.delete(cell);
  if (left.size === 0) return null;
  const leaves = (op: Op): Cell[] => cellsMetBy(op, row).filter((cell) => left.has(cell));
  if (item.unseen.some((op) => leaves(op).length > 0)) return "missed";
  for (const naming of item.namings) {
    const reason = whyMustNotLeave(item, naming, leaves(naming.op), cellsMetBy(naming.op, row));
    if (reason) return reason;
  }
  return null;
}

function withOwn(names: Names, own: readonly IdRange[] = []): Names {
  return { ...names, ids: [...names.ids, ...own] };
}

/** The removal of a reset also removes the sums that it has cancelled. A device has no names for those if it hadn't received them. */
function withCancelled(names: Names, met: readonly Cell[]): Names {
  const isNamed = memberOf(names.ids);
  const resets = met.filter((cell) => cell.content.kind === "reset" && isNamed(idOf(cell)));
  return { ...names, ranges: [...names.ranges, ...resets.flatMap(rangesIn)] };
}

function hasOtherStock(met: readonly Cell[], removed: readonly Cell[], names: Names): boolean {
  const shares = met.filter(({ content }) => content.kind === "share");
  return removed.some((share) => {
    const counter = shares.filter(({ path }) => share.content.kind === "share" && samePath(path, share.path));
    const values = new Map(counter.map((cell) => [idOf(cell), seenValueOf(cell, names) ?? 0n]));
    const shown = [...values.values()].reduce((sum, value) => sum + value, 0n);
    // A device names each concurrent creation with its own value, also one whose initial stock doesn't count.
    const current = [...values.keys()].map((id) => clientsPartOf(counter.filter((cell) => idOf(cell) === id)).value);
    return current.reduce((sum, value) => sum + value, 0n) !== shown;
  });
}

/** An unnamed value normally is a concurrent write, and stays. But it may also be a value that the author saw, or knew to be gone. */
function whyMustNotLeave(
  { edit, received, policy }: EditItem,
  { op, names }: Naming,
  left: readonly Cell[],
  met: readonly Cell[],
): Reason | null {
  const found = new Set(met.filter(hasId).map(idOf));
  const known = { isSeen: () => false, hasLostOwn: names.ids.some(([id]) => !found.has(id)) };
  if (left.some((cell) => outlives(cell, op, known, policy))) return "settled";
  if (!onlyRemoves(op) || left.length === 0) return null;
  if (left.some(isRestored)) return "restored";
  // A move gives the edits of a document new ids.
  const mayBeOlder = edit.beforeLoss || left.some(({ content }) => content.kind === "document");
  return mayBeOlder && received !== "all" ? "lost" : null;
}

function whyExpiryFails(item: EditItem, { row, stored, ends }: Found, receiver: Receiver): Reason | null {
  const { request, edit, terms, policy, shown, received } = item;
  const cells = request.life === undefined ? [] : [...row.cells.values()];
  const known = shown ? namedAmong(cells, withOwn(shown, edit.own), stored) : cells;
  // The name of a counter with bounds covers all its shares, also those in which others have counted since.
  const shortened = known.filter((cell) => request.life !== null && wouldMissTtl(request, cell, ends, receiver.nowMs));
  if (shown && hasOtherStock(cells, shortened, shown)) return "shared";
  const seen = { dots: known.map(({ dot }) => dot), vector: new VersionVector() };
  const doubt = received === "behind" ? "not-here" : null;
  const isOwn = memberOf(edit.own ?? []);
  const told = known.filter((cell) => !isOwn(idOf(cell))).map(({ dot }) => dot);
  return whyExpiryDiffers({ request, terms, policy, seen, doubt, told }, row, ends, receiver);
}
