/** The greatest Unicode character. Appended to a prefix, it sorts after all keys that continue that prefix with another character. */
export const MAX_CHARACTER = "\u{10FFFF}";
