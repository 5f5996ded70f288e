import type { Violations } from "./history.ts";

// The naive judge of devices. It knows what each person had on the screen, and what nodes show in the end.

export interface DeviceEdit {
  readonly device: string;
  readonly name: string;
  readonly key: string;
  /** True if it writes its name as the value; else it removes the value. */
  readonly isWrite: boolean;
  /** True if it also adds one to a counter of its name, in the same record. */
  readonly isCounted: boolean;
  /** All values of this record that its device had shown by then. */
  readonly saw: readonly string[];
  /** The reason, if its device lists it as refused. */
  refusal?: string | undefined;
}

export interface Final {
  readonly values: readonly string[];
  readonly counts: Readonly<Record<string, unknown>>;
}

/** The client says that it doesn't know whether the edit counted. */
const UNKNOWN = "outcome-unknown";

/** @param edits of one record, in the order in which they were made
 *  @param mayForget true if disks have lost writes, or clocks have made nodes forget receipts */
export function checkEdits(
  edits: readonly DeviceEdit[],
  final: Final,
  mayForget: boolean,
  violations: Violations,
): void {
  /** Null if nobody can know. */
  const timesOf = ({ name, isCounted, refusal }: DeviceEdit): number | null => {
    if (isCounted) return Number(final.counts[name] ?? 0);
    return mayForget || refusal === UNKNOWN ? null : Number(refusal === undefined);
  };
  for (const [at, edit] of edits.entries()) {
    const { name, key, device, refusal } = edit;
    const times = timesOf(edit);
    const isRefused = refusal === "seen-lost" || refusal === "seen-not-here";
    if (isRefused) {
      if (times && !mayForget)
        violations.add("edits of devices count once", `${name} of ${key} counted although it is refused`);
    } else if (refusal !== undefined && refusal !== UNKNOWN)
      violations.add("devices keep their edits", `${name} of ${key} was given up: ${refusal}`);
    else if (times !== null && times !== 1 && !mayForget && !(times === 0 && refusal === UNKNOWN))
      violations.add("edits of devices count once", `${name} of ${key} counted ${times} times`);
    if (!edit.isWrite || !times) continue;
    const later = edits.slice(at + 1);
    const isStanding = final.values.includes(name);
    if (!isStanding && !later.some((other) => other.saw.includes(name) && (mayForget || timesOf(other) !== 0)))
      violations.add("nothing is overwritten unseen", `${name} of ${key} is gone, and no later writer had seen it`);
    const next = later.find((other) => other.device === device && timesOf(other));
    if (isStanding && next && !mayForget)
      violations.add("edits of a device count in order", `${name} of ${key} stands after ${next.name}`);
  }
}
