import type { Dot } from "../dot.ts";
import type { planWrite } from "../write.ts";
import { type DotLife, type End, type ExpiredSet, expiredSetCells } from "./dot-expiry.ts";

// What a write does to the expiry cells that levels below 6 have stored (dot-expiry.ts): it removes those that no value
// needs any more, and keeps expired values apart from new ones.

type Planned = ReturnType<typeof planWrite>;

/** @param sureMs null if the write adds no values; else as in `Expired` */
export function tidyDotExpiries(life: DotLife, after: Omit<After, "addsExpiredSet">, sureMs: number | null): Planned {
  const addsExpiredSet = sureMs !== null && !areInExpiredSets(life, after.waiting);
  return {
    adds: addsExpiredSet ? expiredSetCells(after.waiting, after.left, sureMs) : [],
    removes: endsToRemove(life, { ...after, addsExpiredSet }),
  };
}

function areInExpiredSets({ marks: expiredSets }: DotLife, dots: readonly Dot[]): boolean {
  return dots.every((dot) => expiredSets.some(({ has }) => has(dot)));
}

interface After {
  /** The visible values that this write keeps. */
  readonly left: readonly Dot[];
  /** The values for which this write sets an expiry. */
  readonly covers: readonly Dot[];
  readonly waiting: readonly Dot[];
  readonly addsExpiredSet: boolean;
}

/** The expiries that no longer apply to any value, with their expired sets. */
function endsToRemove({ ends, marks: expiredSets }: DotLife, { left, covers, waiting, addsExpiredSet }: After): Dot[] {
  const covered = new Set(covers);
  const others = left.filter((dot) => !covered.has(dot));
  const isNeeded = ({ atMs, covers: holdsFor }: End): boolean =>
    waiting.some(holdsFor) || others.some(atMs === Number.POSITIVE_INFINITY ? () => true : holdsFor);
  const needed = new Set<ExpiredSet | undefined>(ends.filter(isNeeded).map(({ mark: expiredSet }) => expiredSet));
  const isOld = (expiredSet: ExpiredSet): boolean =>
    !waiting.some(expiredSet.has) || (addsExpiredSet && !needed.has(expiredSet));
  return [
    ...ends.filter((end) => !isNeeded(end)).map(({ dot }) => dot),
    ...expiredSets.filter(isOld).flatMap(({ dots }) => dots),
  ];
}
