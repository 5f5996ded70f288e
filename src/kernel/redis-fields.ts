// The fields of a map in which the Redis protocol keeps the parts of a number, and the form of their values
// (src/api/redis/layout.ts).

export const VALUE_FIELD = "$value";
export const COUNT_FIELD = "$count";
/** Comes before a field's name in the name of a counter that Redis clients read as a part of that field. */
export const COUNT_PREFIX = "$count:";

export const RESERVED_FIELDS: string = `the fields ${VALUE_FIELD}, ${COUNT_FIELD} and ${COUNT_PREFIX}* are reserved for numbers`;

/** A hash with such a field would not read as it was written. */
export function isReservedField(field: string): boolean {
  return field === VALUE_FIELD || field === COUNT_FIELD || field.startsWith(COUNT_PREFIX);
}

/** The content types of the strings that the Redis protocol writes: those that are UTF-8, and all others. */
export const TEXT_TYPE = "text/plain; charset=utf-8";
export const BINARY_TYPE = "application/octet-stream";

const [INT64_MIN, INT64_MAX] = [-(2n ** 63n), 2n ** 63n - 1n];

export function isInt64(value: bigint): boolean {
  return value >= INT64_MIN && value <= INT64_MAX;
}

/** Null unless the bytes are exactly the digits that Redis writes for an integer of 64 bits. */
export function integerIn(binary: string): bigint | null {
  const value = /^(?:0|-?[1-9]\d{0,18})$/.test(binary) ? BigInt(binary) : null;
  return value !== null && isInt64(value) ? value : null;
}
