import type { ExcuseKind, Loss } from "./excuses.ts";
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
 *  @param writesOf the writes that nodes made for an edit */
export function checkEdits<T extends DeviceEdit>(
  edits: readonly T[],
  final: Final,
  writesOf: (edit: T) => readonly Loss[],
  violations: Violations,
): void {
  const { excuses } = violations;
  const hasLostOne = (kind: ExcuseKind, edit: T): boolean => writesOf(edit).some((one) => excuses.forLost(kind, one));
  const hasLostAll = (kind: ExcuseKind, edit: T): boolean =>
    writesOf(edit).every(({ lost }) => lost) && hasLostOne(kind, edit);
  /** Null if nobody can know. */
  const timesOf = ({ name, isCounted, refusal }: T): number | null => {
    if (isCounted) return Number(final.counts[name] ?? 0);
    return refusal === UNKNOWN ? null : Number(refusal === undefined);
  };
  for (const [at, edit] of edits.entries()) {
    const { name, key, device, refusal } = edit;
    const times = timesOf(edit);
    const isRefused = refusal === "seen-lost" || refusal === "seen-not-here";
    if (isRefused) {
      // A lost write can come back with an older copy of its disk.
      if (times && !hasLostOne("device-edit-refused-and-applied", edit))
        violations.add("edits of devices count once", `${name} of ${key} counted although it is refused`);
    } else if (refusal !== undefined && refusal !== UNKNOWN)
      violations.add("devices keep their edits", `${name} of ${key} was given up: ${refusal}`);
    else if (times !== null && times !== 1) {
      const isMissing = times === 0 && (refusal === UNKNOWN || hasLostAll("device-edit-missing", edit));
      if (!isMissing) violations.add("edits of devices count once", `${name} of ${key} counted ${times} times`);
    }
    if (!edit.isWrite || !times) continue;
    const later = edits.slice(at + 1);
    if (!final.values.includes(name)) {
      const removers = later.filter((other) => other.saw.includes(name));
      const isExplained =
        removers.some((other) => timesOf(other) !== 0) ||
        (!edit.isCounted && hasLostAll("device-edit-missing", edit)) ||
        removers.some((other) => hasLostOne("device-value-gone", other));
      if (!isExplained)
        violations.add("nothing is overwritten unseen", `${name} of ${key} is gone, and no later writer had seen it`);
      continue;
    }
    // An edit removes only what its device shows. So a value stays if it was missing or hidden then, and a loss has brought it back.
    const next = later.find((other) => other.device === device && timesOf(other));
    if (next) {
      const until = later.slice(0, later.indexOf(next) + 1);
      const removers = until.filter((other) => other.device === device || other.saw.includes(name));
      if (![edit, ...removers].some((other) => hasLostOne("device-value-back", other)))
        violations.add("edits of a device count in order", `${name} of ${key} stands after ${next.name}`);
    }
  }
}
