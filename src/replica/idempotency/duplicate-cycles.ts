import type { DotKey, DuplicatedValue, OpenRow, Row } from "../../../crdt/index.ts";
import { dotKey, keepVisible, placeOfValue, supersededGroupsIn } from "../../../crdt/index.ts";
import { groupsOf, REMOVED_MAX, type Receipt, type ReceiptDuplicate } from "./receipt-fields.ts";

// Cycle detection among duplicate requests that replaced each other at different nodes, so that not all of their values
// vanish (rule 4 in crdt/duplicates/duplicates.ts).
//
// Each place (a register, a flag or an element of a set) is decided separately. A superseded value stays visible if it
// is in a *closed cycle*: every request that replaced it there, directly or not, was in turn replaced by it. A removal,
// a write without an idempotency key, or a replacement that leads elsewhere opens the cycle.
//
// The row has the place of each live dot, but nothing records the place of a removed dot. So if a duplicate has no live
// dot at the place, any of its removed dots may have been there. A value is hidden only if no choice among these dots
// puts it in a closed cycle. This is exact for requests that write one place. With other requests, a superseded value
// may show as a conflict, even if a client has removed one of its duplicates.
//
// A receipt names no removed dots if there were more than `REMOVED_MAX`, and then looks as if nothing was removed. Such
// a request counts as a possible replacement if it, or the replaced request, wrote that many dots. Between two smaller
// requests the cycle is missed: to doubt every first write would bring back values that a client has deleted.

/** How many receipts of a record are read to find out what replaced what. Higher: on busy records, a replaced value
 *  reappears as a sibling less often; but writers wait while the receipts are read. */
export const RECEIPTS_MAX = 5_000;

/** How many dots and replacements are examined for one record. It has the same trade-off as `RECEIPTS_MAX`. */
const STEPS_MAX = 500_000;

/** The entries of one request that wrote the same values. */
type Request = readonly ReceiptDuplicate[];

/** What became of the dots of one duplicate. */
interface Outcome {
  /** The places of its live dots. */
  readonly places: ReadonlySet<string | null>;
  /** For each removed dot that receipts name, the requests that removed it. Equal lists appear once. */
  readonly removers: readonly (readonly Request[])[];
  /** True if one of its dots was removed, and no receipt names that dot. */
  readonly hasUnnamed: boolean;
}

/** Decides which values are visible where one place has several superseded values. The result depends only on the row
 *  and the set of receipts.
 *  @param receipts the record's receipts; null if there are too many: then all such values are visible, and an operator
 *  sees a conflict */
export function resolveDuplicateCycles(row: OpenRow, receipts: readonly Receipt[] | null): void {
  const groups = supersededGroupsIn(row);
  if (groups.length === 0) return;
  const visible = new Set((receipts && new Replacements(row, receipts).visibleIn(groups)) ?? groups.flat());
  keepVisible(row, (value) => visible.has(value));
}

/** Which requests of one record may have replaced which. */
class Replacements {
  readonly #row: Row;
  readonly #requests: readonly Request[];
  /** The requests that several nodes accepted. */
  readonly #duplicated: readonly Request[];
  /** The requests with an entry that removed either no dots, or too many to name. */
  readonly #namingNone: readonly Request[];
  readonly #largeNamingNone: readonly Request[];
  /** Indexes into `#requests`, in ascending order. */
  readonly #removers = new Map<DotKey, number[]>();
  readonly #outcomes = new Map<ReceiptDuplicate, Outcome>();
  /** Its total must not depend on the order of the receipts, or nodes would disagree near the limit. */
  #steps = 0;

  constructor(row: Row, receipts: readonly Receipt[]) {
    this.#row = row;
    this.#requests = receipts.flatMap(({ duplicates }) =>
      duplicates.every(({ values }) => values === "alike") ? groupsOf(duplicates) : duplicates.map((entry) => [entry]),
    );
    this.#duplicated = this.#requests.filter((request) => request.length > 1);
    this.#namingNone = this.#requests.filter((request) =>
      request.some(({ adds, removed }) => adds && removed.length === 0),
    );
    this.#largeNamingNone = this.#namingNone.filter((request) => request.some(isLarge));
    for (const [index, request] of this.#requests.entries())
      for (const key of new Set(request.flatMap(({ removed }) => removed.map(dotKey))))
        append(this.#removers, key, index);
  }

  /** The values that may be in a closed cycle. Null if finding them takes too many steps. */
  visibleIn(groups: readonly (readonly DuplicatedValue[])[]): DuplicatedValue[] | null {
    const visible: DuplicatedValue[] = [];
    for (const group of groups) {
      this.#steps += group.length * this.#duplicated.length;
      if (this.#steps > STEPS_MAX) return null;
      const requests = group.map((value) => this.#duplicated.find((request) => wrote(request, value)));
      // Receipts expire on different days. Without one of them, its request's replacements would look like removals.
      const isComplete = requests.every((request) => request !== undefined);
      for (const [i, value] of group.entries())
        if (!isComplete || this.#mayBeInClosedCycle(requests[i] as Request, this.#placeOf(value))) visible.push(value);
    }
    return this.#steps > STEPS_MAX ? null : visible;
  }

  #placeOf({ dots: [dot] }: DuplicatedValue): string | null {
    const cell = dot && this.#row.cells.get(dotKey(dot));
    return cell ? placeOfValue(cell) : null;
  }

  /** Starts with all requests as possible members of the cycle. Each round drops those that were certainly removed or
   *  replaced by a non-member, and those that don't lead back to `start`. */
  #mayBeInClosedCycle(start: Request, place: string | null): boolean {
    for (let members: ReadonlySet<Request> | null = null; ;) {
      const reached = new Set([start]);
      const replacedBy = new Map<Request, Request[]>();
      for (const request of reached) {
        const replacers = this.#replacersOf(request, place, members);
        if (this.#steps > STEPS_MAX) return true;
        if (!replacers && request === start) return false;
        for (const replacer of replacers ?? []) {
          reached.add(replacer);
          append(replacedBy, replacer, request);
        }
      }
      const leadingBack = new Set([start]);
      for (const request of leadingBack) for (const earlier of replacedBy.get(request) ?? []) leadingBack.add(earlier);
      if (leadingBack.size === reached.size) return true;
      members = leadingBack;
    }
  }

  /** The members that may have replaced the request at this place. Null if the request can't be a member itself: one of
   *  its duplicates is not live there, and has no dot that only members may have removed.
   *  @param members null for all requests */
  #replacersOf(request: Request, place: string | null, members: ReadonlySet<Request> | null): Request[] | null {
    const isMember = (other: Request): boolean => members?.has(other) ?? true;
    const replacers: Request[][] = [];
    for (const duplicate of request) {
      if (!duplicate.adds || this.#steps > STEPS_MAX) return null;
      const { places, removers, hasUnnamed } = this.#outcomeOf(duplicate);
      this.#steps += 1;
      if (places.has(place)) continue;
      const suspects = isLarge(duplicate) ? this.#namingNone : this.#largeNamingNone;
      this.#steps += removers.reduce((sum, { length }) => sum + length, suspects.length);
      const named = removers.filter((requests) => requests.every(isMember)).flat();
      const unnamed = suspects.filter((other) => other !== request && isMember(other));
      if (named.length === 0 && !(hasUnnamed && unnamed.length > 0)) return null;
      replacers.push(named, unnamed);
    }
    return replacers.flat();
  }

  #outcomeOf(duplicate: ReceiptDuplicate): Outcome {
    const known = this.#outcomes.get(duplicate);
    if (known) return known;
    const { actor, first, last } = duplicate;
    const places = new Set<string | null>();
    const removers = new Map<string, Request[]>();
    let hasUnnamed = false;
    for (let seq = first; seq <= last; seq++) {
      const key = dotKey({ actor, seq });
      const cell = this.#row.cells.get(key);
      const indexes = this.#removers.get(key);
      if (cell) places.add(placeOfValue(cell));
      else if (!indexes) hasUnnamed = true;
      else
        removers.set(
          indexes.join(),
          indexes.map((index) => this.#requests[index] as Request),
        );
    }
    this.#steps += last - first + 1;
    const outcome = { places, removers: [...removers.values()], hasUnnamed };
    this.#outcomes.set(duplicate, outcome);
    return outcome;
  }
}

function isLarge({ first, last }: ReceiptDuplicate): boolean {
  return last - first + 1 > REMOVED_MAX;
}

function wrote(request: Request, { dots: [dot] }: DuplicatedValue): boolean {
  return request.some(({ actor, first, last }) => dot?.actor === actor && dot.seq >= first && dot.seq <= last);
}

function append<K, V>(lists: Map<K, V[]>, key: K, item: V): void {
  const list = lists.get(key);
  if (list) list.push(item);
  else lists.set(key, [item]);
}
