/** The greatest character. A prefix with it sorts after the keys that go on with any other character. */
export const MAX_CHARACTER = "\u{10FFFF}";
