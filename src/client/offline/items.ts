// The member `offline` of a batch's items: what their author saw, and how long ago.

import { placeOf } from "../places.ts";
import { aheadMsOf } from "./copy.ts";
import type { Clock, Device, Edit, Path, Sending } from "./device.ts";
import { revisionFor } from "./own-revisions.ts";

// Nodes compare no more members.
const CHANGED_MAX = 256;

interface Ages {
  readonly ageMs: number;
  readonly maxAgeMs: number;
}

interface Assigned extends Ages {
  readonly path: Path;
  /** Undefined stands for the whole value, and null for a value that was written for another place. */
  readonly changed: readonly Path[] | null | undefined;
}

export interface OfflineTerms {
  readonly revision: string | null | undefined;
  sawMore?: true;
  removesAll?: true;
  newCounters?: Path[];
  unmodifiedSinceMs?: number | undefined;
  readonly expires: string | null | undefined;
  /** NaN, which travels as null, if the device can't tell. */
  readonly sentMs: number | undefined;
  readonly assigned: Assigned[];
}

/** Returns the terms of each record of a batch, by key. The clock is that of this tab's feed. */
export function termsOf(edits: readonly Edit[], { wrote, clock }: Sending, device: Device): Map<string, OfflineTerms> {
  const nowMs = device.nowMs();
  // The wall clock may have been set back, and the monotonic one may stand still while the device sleeps.
  const sentMs =
    clock &&
    clock.nodeMs + Math.max(nowMs - clock.deviceMs, (device.monotonicMs?.() as number) - (clock.monotonicMs as number));
  const terms = new Map<string, OfflineTerms>();
  for (const edit of edits)
    for (const [at, { key, ops }] of edit.parts.entries()) {
      const saw = edit.saw?.[at];
      const last = wrote?.get(key);
      // The device's last write of the record is part of what the author saw, unless the feed had told it.
      const own = last && edit.counted < last.n ? last : undefined;
      const revision = revisionFor(edit, saw, last);
      const item = terms.get(key) ?? { revision, expires: saw?.expires, sentMs, assigned: [] };
      if (saw?.sawMore || own?.sawMore) item.sawMore = true;
      if (saw?.removesAll) item.removesAll = true;
      item.unmodifiedSinceMs ??= saw?.unmodifiedSinceMs;
      if (saw?.newCounters?.length) item.newCounters = [...(item.newCounters ?? []), ...saw.newCounters];
      terms.set(key, item);
      for (const [i, outer] of ops.entries()) {
        const [{ op }, path] = placeOf(outer);
        const changed = saw?.changed[i];
        if (op === "assign")
          item.assigned.push({
            path,
            ...agesOf(edit, clock, nowMs),
            changed: changed?.[CHANGED_MAX] ? undefined : changed,
          });
      }
    }
  return terms;
}

/** An age is right however wrong the clock is, unless the clock was set in between. Nodes told their time before the edit and now, so that
 *  shows. But nothing shows whether the clock was set before the edit or after it, so there are two ages. */
function agesOf({ atMs, clock: then }: Edit, now: Clock | undefined, nowMs: number): Ages {
  const setByMs = now && then ? aheadMsOf(now) - aheadMsOf(then) : 0;
  // The edit is younger than the last word of a node before it.
  const oldestMs = then ? Math.max(0, nowMs - then.deviceMs - setByMs) : Number.MAX_SAFE_INTEGER;
  const possible = [nowMs - atMs, nowMs - atMs - setByMs].filter((ms) => ms >= 0 && ms <= oldestMs);
  const ages = (possible.length > 0 ? possible : [0, oldestMs]).map(Math.round);
  return { ageMs: Math.min(...ages), maxAgeMs: Math.max(...ages) };
}
