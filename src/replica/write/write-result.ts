import type { Dot } from "../../../crdt/index.ts";
import { lastSeq } from "../../../crdt/index.ts";
import type { ActorId } from "../../core/kernel/ids.ts";
import { type Lives, withEnd } from "../expiry/expiry-filter.ts";
import type { WriteResult } from "../types/records.ts";
import type { Accepted } from "./jobs.ts";

/** Turns an accepted write into the result that its caller gets. */
export function resultOf({ place, entry, row, digest, vector }: Accepted, lives: Lives): WriteResult {
  const repeated = entry && "mark" in entry ? entry : null;
  const written = entry && "adds" in entry ? entry : null;
  const dots: Dot[] = [];
  if (written) addDots(dots, written.actor, written.first, lastSeq(written));
  if (repeated) for (const { actor, first, last } of repeated.copies.toReversed()) addDots(dots, actor, first, last);
  const shown = lives.show(row);
  const result = {
    row: shown.row,
    keyHash: place.keyHash,
    digest: shown.row === row ? digest : undefined,
    partition: place.partition,
    dots,
    removed: written?.removes ?? repeated?.copies.flatMap(({ removed }) => removed) ?? [],
    isRepeated: repeated !== null,
    stamp: written?.stamp ?? null,
    vector,
  };
  return withEnd(result, shown);
}

function addDots(dots: Dot[], actor: ActorId, first: number, last: number): void {
  for (let seq = first; seq <= last; seq++) dots.push({ actor, seq });
}
