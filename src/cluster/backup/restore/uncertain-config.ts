import type { ControlState } from "../../../core/metadata/state.ts";
import { RESTORED_FIELDS } from "./configuration.ts";

// Pure: finds the configuration that is uncertain at the restore time. Records have a log, but the configuration is known only as of
// each backup.

/** The backups before and after a moment. */
export interface Interval {
  readonly fromMs: number;
  readonly toMs: number;
}

export interface ConfigInterval extends Interval {
  readonly before: ControlState;
  readonly after: ControlState;
}

/** A bucket whose settings changed at an unknown time between two backups. */
export interface UncertainSettings extends Interval {
  /** Which of the two backups has the settings that the restore knows. `none`: a drop may have removed some. */
  readonly knownBy: "earlier" | "later" | "none";
}

/** Histories, and the placement of data. A restore refuses a time at which the placement is unknown. */
const NOT_COMPARED: ReadonlySet<string> = new Set(["endedMoves", "endedDrops", "homes", "sharding", "pins"]);

/** Names the entries that differ, as in `buckets: shop`. */
export function changedEntries({ before, after }: ConfigInterval): string[] {
  // A token never changes, but an upgrade changes the form of its hash in backups.
  const textOf = (entry: unknown): string => JSON.stringify(entry, (name, value) => (name === "hash" ? null : value));
  const differ = (a: unknown, b: unknown): boolean => textOf(a) !== textOf(b);
  return RESTORED_FIELDS.filter((field) => !NOT_COMPARED.has(field)).flatMap((field) => {
    const [then, later]: unknown[] = [before[field], after[field]];
    if (!(then instanceof Map && later instanceof Map)) return differ(then, later) ? [field] : [];
    const names = [...new Set<string>([...then.keys(), ...later.keys()])].sort();
    return names.filter((name) => differ(then.get(name), later.get(name))).map((name) => `${field}: ${name}`);
  });
}

/** Null if the bucket had the same settings all the time. */
export function unsureSettings(
  { before, after, fromMs, toMs }: ConfigInterval,
  bucket: string,
): UncertainSettings | null {
  const [then, later] = [before.buckets.get(bucket), after.buckets.get(bucket)];
  if (then?.version !== later?.version) return { fromMs, toMs, knownBy: then ? "earlier" : "later" };
  const wasDropped = after.endedDrops?.some((drop) => drop.bucket === bucket && drop.since > before.version);
  return wasDropped ? { fromMs, toMs, knownBy: "none" } : null;
}
