// A node on the other side of a cut tells a record without values that the device has shown. A removal there would leave them.

import type { Dot, Told } from "./device.ts";
import { isAmong } from "./own-writes.ts";

/** Returns the dots that the device has shown in this record, and that its node lacks. */
export function missingDots({ recent = [], missing }: Partial<Told> = {}): Dot[] {
  return recent.filter((dot) => isAmong(missing, dot));
}

/** Carries these dots over to the record that the feed tells next. */
export function withMissingDots(record: Told, before: Told | undefined): Told {
  const dots = missingDots({ ...record, recent: before?.recent ?? [] });
  return dots.length > 0 ? { ...record, recent: [...dots, ...(record.recent ?? [])] } : record;
}
