// The names of the CRDT types. This file imports no code, so that the CLI, the console and the control plane can use
// its lists, too.

/** All types of data: what a record, or a field of a map, can hold. `bounded` is a counter with bounds. */
export const TYPE_NAMES = ["register", "counter", "bounded", "flag", "set", "map", "document"] as const;
export type TypeName = (typeof TYPE_NAMES)[number];

/** The type of the values in one slot. A map has no values of its own: its fields are slots. */
export type SlotType = Exclude<TypeName, "map">;

/** Types that lines of import and export name. A counter with bounds is called a counter there; documents travel in
 *  another form. */
export type LineType = Exclude<TypeName, "bounded" | "document">;
export const LINE_TYPES: readonly LineType[] = TYPE_NAMES.filter(
  (name): name is LineType => name !== "bounded" && name !== "document",
);

/** Types that the records of a bucket can be limited to. A counter with bounds is called a counter there. A new type
 *  needs a new feature (`levelNeeded`). */
export type BucketType = Exclude<TypeName, "bounded">;
export const BUCKET_TYPES: readonly BucketType[] = TYPE_NAMES.filter((name): name is BucketType => name !== "bounded");
