// Writes numbers as the manual does. No function rounds a limit.

export function count(value: number): string {
  return value.toLocaleString("en-US", { maximumFractionDigits: 10 });
}

export const millions = (value: number): string => `${count(value / 1e6)} million`;
export const percent = (share: number): string => `${count(100 * share)} %`;

const BYTE_UNITS = ["bytes", "KiB", "MiB", "GiB", "TiB"];

/** A size in the largest unit of which it is a whole number, or a whole number and a half. */
export function bytes(value: number): string {
  const power = BYTE_UNITS.findLastIndex((_, i) => value >= 1024 ** i && Number.isInteger((2 * value) / 1024 ** i));
  if (power < 0) throw new Error(`${value} is no number of bytes`);
  return `${count(value / 1024 ** power)} ${BYTE_UNITS[power]}`;
}

function inUnit(unitMs: number, singular: string, plural = singular): (ms: number) => string {
  return (ms) => `${count(ms / unitMs)} ${ms === unitMs ? singular : plural}`;
}

export const millis = inUnit(1, "ms");
export const seconds = inUnit(1_000, "s");
export const minutes = inUnit(60_000, "minute", "minutes");
export const hours = inUnit(3_600_000, "hour", "hours");
export const days = inUnit(86_400_000, "day", "days");

const FRACTIONS = new Map([
  [2 / 3, "two thirds"],
  [1 / 3, "a third"],
  [1 / 4, "a quarter"],
  [1 / 6, "a sixth"],
  [1 / 8, "an eighth"],
]);

/** A share in words, or in percent if it has none. */
export function fraction(share: number): string {
  return FRACTIONS.get(share) ?? percent(share);
}
