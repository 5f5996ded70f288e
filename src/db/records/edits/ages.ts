import { type Assigned, CHANGED_MAX, type OfflineWrite } from "../../../core/conflicts/offline-timestamps.ts";
import type { OfflineTerms } from "../seen.ts";

// Turns the ages that a device gives its values into times of this node's clock.

/** A device abandons a request after a minute, and buffers may deliver it later. A longer delay is more likely a wrong clock. */
const TRANSIT_MAX_MS = 120_000;

/** A register that the item assigns several times has the age of its last value, and the changes of all. */
export function assignedBy({ assigned = [], sentMs }: OfflineTerms, arrivalMs: number): OfflineWrite["assigned"] {
  const transitMs = arrivalMs - (sentMs ?? arrivalMs);
  const fromMs = transitMs > 0 && transitMs <= TRANSIT_MAX_MS ? arrivalMs - transitMs : arrivalMs;
  const byPath = new Map<string, Assigned>();
  for (const { path, ageMs, maxAgeMs = ageMs, changed: members } of assigned) {
    const changed = members ?? undefined;
    const earlier = byPath.get(JSON.stringify(path));
    byPath.set(JSON.stringify(path), {
      earliestMs: fromMs - Math.max(ageMs, maxAgeMs),
      latestMs: fromMs - ageMs,
      changed: earlier ? union(earlier.changed, changed) : changed,
    });
  }
  return byPath;
}

/** Undefined stands for the whole value. */
function union(earlier: Assigned["changed"], later: Assigned["changed"]): Assigned["changed"] {
  if (!earlier || !later) return undefined;
  const all = new Map([...earlier, ...later].map((path) => [JSON.stringify(path), path]));
  return all.size > CHANGED_MAX ? undefined : [...all.values()];
}
