import { type Path, placeOf } from "../places.ts";
import type { Clock, Device, Edit, Part, Saw } from "./device.ts";
import { aheadMsOf } from "./local-store.ts";

// How long ago an edit was made. Nodes date its values by that, so that conflict policies compare the times of edits and not of arrivals.

// Nodes compare no more members.
const CHANGED_MAX = 256;

interface Ages {
  readonly ageMs: number;
  readonly maxAgeMs: number;
}

export interface Assigned extends Ages {
  readonly path: Path;
  /** Undefined stands for the whole value, and null for a value that was written for another place. */
  readonly changed: readonly Path[] | null | undefined;
}

/** Returns the present time by the node's clock. NaN, which travels as null, if the device can't tell.
 *  @param clock that of this tab's feed */
export function sentMsOf(clock: Clock | undefined, device: Device): number | undefined {
  // The wall clock may have been set back, and the monotonic one may stand still while the device sleeps.
  const monotonicMs = (device.monotonicMs?.() as number) - (clock?.monotonicMs as number);
  return clock && clock.nodeMs + Math.max(device.nowMs() - clock.deviceMs, monotonicMs);
}

/** Returns the registers that a part assigns. */
export function assignedBy(
  edit: Edit,
  { ops }: Part,
  saw: Saw | undefined,
  clock: Clock | undefined,
  nowMs: number,
): Assigned[] {
  return ops.flatMap((outer, at) => {
    const [{ op }, path] = placeOf(outer);
    const changed = saw?.changed[at];
    if (op !== "assign") return [];
    return { path, ...agesOf(edit, clock, nowMs), changed: changed?.[CHANGED_MAX] ? undefined : changed };
  });
}

/** An age is right however wrong the clock is, unless the clock was set in between. The times that nodes reported before the edit and now
 *  reveal such a change. They don't reveal whether it came before the edit or after it, so there are two ages. */
function agesOf({ atMs, clock: then }: Edit, now: Clock | undefined, nowMs: number): Ages {
  const setByMs = now && then ? aheadMsOf(now) - aheadMsOf(then) : 0;
  // The edit is younger than the last time that a node reported before it.
  const oldestMs = then ? Math.max(0, nowMs - then.deviceMs - setByMs) : Number.MAX_SAFE_INTEGER;
  const possible = [nowMs - atMs, nowMs - atMs - setByMs].filter((ms) => ms >= 0 && ms <= oldestMs);
  const ages = (possible.length > 0 ? possible : [0, oldestMs]).map(Math.round);
  return { ageMs: Math.min(...ages), maxAgeMs: Math.max(...ages) };
}
