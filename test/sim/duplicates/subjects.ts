import type { OpJson } from "../../../src/db/api.ts";

// The records that are tried, each with the operations that a request may have.
//
// A record is described as a list of *facts*, each of which says that a request's write is in effect at a place. For
// example, "f=a" means that the field f shows the value of request a, and "count=b" that the counter includes the
// increment of request b. The first write of each record has the name "s".

export const START = "s";
export const COUNT = "count";

export interface Write {
  readonly method: string;
  readonly route: "kv" | "ops";
  readonly body?: unknown;
  readonly contentType?: string;
}

export interface Operation {
  readonly name: string;
  /** The places at which it replaces the values that it has seen by its own. */
  readonly assigns?: readonly string[];
  /** It replaces only the value that its node shows, and leaves the concurrent ones. */
  readonly keepsHidden?: true;
  /** The places at which it removes what it has seen. */
  readonly removes?: readonly string[] | "all";
  /** What it adds to the counter, in multiples of the request's weight. */
  readonly counts?: number;
  readonly hasTtl?: boolean;
  write(request: string): Write;
}

export interface Subject {
  readonly name: string;
  readonly type: "register" | "counter" | "stock" | "flag" | "set" | "map";
  /** Null if the record is absent at first. */
  readonly start: Operation | null;
  readonly operations: readonly Operation[];
}

/** With these weights, a counter's value shows how often each request counts, up to twice. */
const WEIGHTS: Readonly<Record<string, number>> = { a: 1, b: 3, c: 9, [START]: 2187 };
const DELIVERY = 27;

export const amountOf = ({ counts = 0 }: Operation, request: string): number => counts * (WEIGHTS[request] ?? 0);

export const posted = (...ops: OpJson[]): Write => ({ method: "POST", route: "ops", body: { ops } });
const inField = (field: string, op: OpJson): OpJson => ({ op: "update", field, ops: [op] });
const patched = (body: object): Write => ({
  method: "PATCH",
  route: "kv",
  body,
  contentType: "application/merge-patch+json",
});
const withTtl = (operation: Operation): Operation => ({ ...operation, name: `${operation.name}+ttl`, hasTtl: true });

function counting(name: string, counts: number, op: (by: number) => OpJson): Operation {
  const operation: Operation = { name, counts, write: (request) => posted(op(Math.abs(amountOf(operation, request)))) };
  return operation;
}

const assign = (...fields: string[]): Operation => ({
  name: `assign ${fields.join("+")}`,
  assigns: fields,
  write: (value) => posted(...fields.map((field) => inField(field, { op: "assign", value }))),
});
const add = (...elements: string[]): Operation => ({
  name: `add ${elements.join("+")}`,
  assigns: elements,
  write: () => posted({ op: "add", elements }),
});
const removing = (name: string, place: string, write: Write): Operation => ({
  name,
  removes: [place],
  write: () => write,
});

const DELETE: Operation = { name: "delete", removes: "all", write: () => ({ method: "DELETE", route: "kv" }) };
const PUT: Operation = { name: "put", assigns: ["value"], write: (body) => ({ method: "PUT", route: "kv", body }) };
const ENABLE: Operation = { name: "enable", assigns: ["flag"], write: () => posted({ op: "enable" }) };
const DISABLE = removing("disable", "flag", posted({ op: "disable" }));
const INCREMENT = counting("increment", 1, (by) => ({ op: "increment", by }));
const RESET = removing("reset", COUNT, posted({ op: "reset" }));
const REMOVE_E = removing("remove e", "e", posted({ op: "remove", elements: ["e"] }));
const REMOVE_F = removing("remove f", "f", posted({ op: "removeField", field: "f" }));
const INCREMENT_N = counting("increment n", 1, (by) => inField("n", { op: "increment", by }));
const REMOVE_N = removing("remove n", COUNT, posted({ op: "removeField", field: "n" }));
const PATCH_F: Operation = { name: "patch f", assigns: ["f"], keepsHidden: true, write: (f) => patched({ f }) };
const PATCH_NULL = removing("patch f to null", "f", patched({ f: null }));
const bound = (counts: number): Operation => counting("bound", counts, (value) => ({ op: "bound", value, min: 0 }));
const DELIVER = counting("deliver", DELIVERY, (by) => ({ op: "giveBack", by }));
const SELL = counting("sell", -1, (by) => ({ op: "take", by }));

export const SUBJECTS: readonly Subject[] = [
  { name: "register", type: "register", start: PUT, operations: [PUT, DELETE] },
  { name: "new register with TTLs", type: "register", start: null, operations: [PUT, withTtl(PUT)] },
  { name: "flag", type: "flag", start: null, operations: [ENABLE, DISABLE] },
  { name: "counter", type: "counter", start: INCREMENT, operations: [INCREMENT, RESET, DELETE] },
  { name: "counter with TTLs", type: "counter", start: INCREMENT, operations: [INCREMENT, withTtl(INCREMENT), DELETE] },
  { name: "set", type: "set", start: add("e"), operations: [add("e"), add("e", "x"), REMOVE_E] },
  { name: "map", type: "map", start: assign("f"), operations: [assign("f"), assign("f", "g"), REMOVE_F] },
  { name: "map with a counter", type: "map", start: assign("f"), operations: [INCREMENT_N, REMOVE_N] },
  // The field g stays, because a patch of an absent record creates a register.
  { name: "patched map", type: "map", start: assign("f", "g"), operations: [PATCH_F, PATCH_NULL] },
  { name: "stock", type: "stock", start: bound(1), operations: [DELIVER, SELL, DELETE] },
  { name: "empty stock", type: "stock", start: bound(0), operations: [DELIVER, SELL] },
];
