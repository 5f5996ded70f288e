// The fields of a map in which the Redis protocol keeps the parts of a number (src/api/redis/layout.ts).

export const VALUE_FIELD = "$value";
export const COUNT_FIELD = "$count";
/** Comes before a field's name in the name of a counter that Redis clients read as a part of that field. */
export const COUNT_PREFIX = "$count:";

export const RESERVED_FIELDS: string = `the fields ${VALUE_FIELD}, ${COUNT_FIELD} and ${COUNT_PREFIX}* are reserved for numbers`;

/** A hash with such a field would not read as it was written. */
export function isReservedField(field: string): boolean {
  return field === VALUE_FIELD || field === COUNT_FIELD || field.startsWith(COUNT_PREFIX);
}
