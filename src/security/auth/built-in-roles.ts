import type { Grant, Verb } from "./key-rules.ts";

const everywhere = (...verbs: Verb[]): Grant[] => verbs.map((verb) => ({ verb, bucketPrefix: "" }));

/** Roles that exist without being created and can't be changed. They are written to the cluster state when a token first uses
 *  them. */
export const BUILT_IN: ReadonlyMap<string, readonly Grant[]> = new Map([
  ["reader", everywhere("read")],
  // A write with the context of a read can resolve a conflict, so writers need this right, too.
  ["writer", everywhere("read", "write", "resolve")],
  ["operator", everywhere("read", "resolve", "policy", "operate")],
  ["admin", everywhere("read", "write", "resolve", "policy", "operate", "admin")],
]);
