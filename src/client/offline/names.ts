import type { Saw } from "./device.ts";

// Names of values, as nodes write them (docs/reference/sync-protocol.md):
//
//   4503599627370497            the id of a value
//   4503599627370497=25         the id of a counter with bounds, and its value
//   +eu@17.9c2f:5,6,7,MAC       the counts from 6 to 7 in one sum of increments; `-` for a sum of decrements
//   +eu@17.9c2f:5,2,4,MAC@7     a part of a range that ends at 7, for which the MAC was made

export type Range = readonly [sum: string, from: bigint, to: bigint, mac: string];

/** Returns undefined for the name of a range. */
export function idIn(name: string): number | undefined {
  return /^\d/.test(name) ? Number.parseInt(name, 10) : undefined;
}

export function rangesIn(names: readonly string[]): Range[] {
  return names.flatMap((name) => {
    const [sum = "", from = "", to = "", mac] = name.split(",");
    return mac ? [[sum, BigInt(from), BigInt(to), mac] as const] : [];
  });
}

/** Returns the parts of a range that these ranges leave. An empty range is removed by any range of the same sums. */
export function rangesLeft(range: Range, removed: readonly Range[]): Range[] {
  let left = [range];
  for (const [cutSum, cutFrom, cutTo] of removed)
    left = left.flatMap((part): Range[] => {
      const [sum, from, to, mac] = part;
      if (from === to) return cutSum.slice(1) === sum.slice(1) ? [] : [part];
      if (cutSum !== sum || cutTo <= from || to <= cutFrom) return [part];
      const pieces: Range[] = [
        [sum, from, cutFrom, mac.includes("@") ? mac : `${mac}@${to}`],
        [sum, cutTo, to, mac],
      ];
      return pieces.filter(([, start, end]) => start < end);
    });
  return left;
}

/** Joins each range with the next one if they touch. The MAC of a range covers only its end. */
export function joinedRanges(names: readonly string[]): string[] {
  const all: Range[] = [];
  for (const [sum, from, to, mac] of rangesIn(names)) {
    const at = all.findLastIndex((last) => last[0] === sum && last[2] === from);
    all.push([sum, at < 0 ? from : (all.splice(at, 1)[0] as Range)[1], to, mac]);
  }
  return all.map(String);
}

/** True if the author of an edit saw the device's own edit with this id. */
export function sawEdit(saw: Saw | undefined, id = Number.NaN): boolean {
  return saw?.own?.some(([first, last]) => first <= id && id <= last) ?? false;
}
