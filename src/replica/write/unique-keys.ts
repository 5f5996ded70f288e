import {
  belongsTo,
  type Contest,
  cellsOfContest,
  contestIn,
  displacedIn,
  distinctDots,
  type Entry,
  incarnationsAfter,
  incarnationsOf,
  isValue,
  LASTING_MS,
  lastRoundOf,
  NEVER,
  NEW_LIFETIME,
  planAward,
  planBid,
  type Row,
  type ValueId,
} from "../../../crdt/index.ts";
import { lastMoveMsOf } from "../../core/metadata/moves.ts";
import { InputError } from "../../kernel/assert.ts";
import { type ClientWrite, type ContestStep, hasSeen } from "../types/records.ts";
import { NoUniqueRecord, Outbid, ReplacedRecord, uniqueKeyRefusal } from "../types/unique-refusals.ts";
import type { Plan } from "./plan.ts";
import type { Transaction } from "./transaction.ts";

// The part of a client's write that concerns unique keys (crdt/awards.ts). The writes of all entry points pass through
// here, so only a write that has won a contest can create such a record.

/** Completes the plan, or throws InputError. Returns the same plan for nearly all writes.
 *  @param nowMs decides what has expired */
export function forUniqueKey(batch: Transaction, stored: Row, request: ClientWrite, plan: Plan, nowMs: number): Plan {
  const { owners, expiryFilter } = batch.context;
  const isUnique = owners.rules.isUnique(request);
  const contest = contestIn(stored);
  const { step } = request;
  if (!step && !((isUnique || contest.award) && plan.adds.some(isValue))) return plan;

  if (isUnique && plan.adds.some(({ content }) => content.kind === "document"))
    throw uniqueKeyRefusal("a collaborative document can't have a unique key");
  const shown = expiryFilter.show(stored, nowMs).row;
  if (step) return planStep(batch, { contest, shown, request }, step, plan);
  if (isUnique) mustUpdate(shown, request);
  // The prefix is no longer unique, and the award would hide the new record.
  if (shown.cells.size === 0)
    return joined(plan, { adds: [], removes: [...cellsOfContest(contest), ...displacedIn(stored)].map(dotOf) });
  const incarnations = incarnationsAfter(shown, () => 0);
  return incarnations ? inIncarnations(plan, incarnations) : plan;
}

/** Throws unless the write changes the record that this node has, as far as the write says which record it means. */
function mustUpdate(shown: Row, { seen, named, repeats = [] }: ClientWrite): void {
  if (named) throw uniqueKeyRefusal("an offline edit can't write a unique key: use the online client");
  if (shown.cells.size === 0) throw new NoUniqueRecord();
  if (seen === "blind") return;
  const incarnations = incarnationsOf(shown);
  const isOfRecord =
    ("incarnation" in seen && incarnations.some((id) => id === seen.incarnation)) ||
    repeats.some((value) => belongsTo(value, incarnations)) ||
    [...shown.cells.values()].map(dotOf).some(hasSeen(seen));
  if (!isOfRecord) throw new ReplacedRecord();
}

interface Found {
  readonly contest: Contest;
  readonly shown: Row;
  readonly request: ClientWrite;
}

function planStep(batch: Transaction, { contest, shown, request }: Found, step: ContestStep, plan: Plan): Plan {
  const { round } = step;
  if (step.kind === "withdraw") {
    const own = cellsOfContest(contest)
      .map(dotOf)
      .filter(hasSeen({ dots: step.dots }));
    return { adds: [], removes: distinctDots(own) };
  }
  if (step.kind === "bid") {
    if (round <= lastRoundOf(contest)) throw new Outbid();
    return planBid({ round, contender: step.contender });
  }
  // Of two bids in one round, at least one writer sees the other bid.
  const leading = contest.openBids.filter(({ content }) => content.bid.round >= round);
  if (leading.length !== 1 || !leading.map(dotOf).every(hasSeen({ dots: step.dots }))) throw new Outbid();
  const award = planAward(contest, round, step.winners, mayGetStrays(batch, request.bucket));
  if (step.kind === "award") return award;
  if (shown.cells.size > 0) throw new Outbid();
  if (!plan.adds.some(isValue)) throw new InputError("bad-op", "these operations create no record");
  return joined(inIncarnations(plan, step.winners), award);
}

/** After a move, a node that was cut off may bring old values when all owners of the new home have the award. */
function mayGetStrays({ context: { owners }, wallMs }: Transaction, bucket: string): boolean {
  return owners.past !== null && lastMoveMsOf(owners.past, bucket) > Math.max(0, wallMs - LASTING_MS);
}

/** A value that names an incarnation must name its own lifetime too, because the incarnation would stand for it. */
function inIncarnations(plan: Plan, incarnations: readonly ValueId[]): Plan {
  return { ...plan, incarnations, lifetimes: plan.lifetimes ?? [{ id: NEW_LIFETIME, endMs: NEVER }] };
}

/** The tombstones come first, because a later write may remove the entry's last dot (crdt/exact-removal.ts). */
function joined(plan: Plan, { adds, removes }: Pick<Entry, "adds" | "removes">): Plan {
  return { ...plan, adds: [...adds, ...plan.adds], removes: distinctDots([...plan.removes, ...removes]) };
}

const dotOf = <T>({ dot }: { readonly dot: T }): T => dot;
