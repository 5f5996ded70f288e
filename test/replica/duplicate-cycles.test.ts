import { expect, it } from "vitest";
import type { Entry, Op, OpenRow } from "../../crdt/index.ts";
import { applyEntry, EMPTY_ROW, emptyPartition, openRow, planWrite, withoutDuplicates } from "../../crdt/index.ts";
import { present } from "../../src/kernel/assert.ts";
import { fromUtf8, utf8 } from "../../src/kernel/bytes.ts";
import { parseActorId } from "../../src/kernel/ids.ts";
import { type Rng, seededRng, shuffle } from "../../src/kernel/rng.ts";
import { joinReceipts, noteTaken, receiptOf } from "../../src/replica/idempotency/deduplication.ts";
import { resolveDuplicateCycles } from "../../src/replica/idempotency/duplicate-cycles.ts";
import type { Receipt } from "../../src/replica/idempotency/receipts.ts";

// Rule 4 of crdt/duplicates/duplicates.ts for requests that write several places. The reference is the same history with one
// record for each place, where receipts leave no doubt about what replaced what.

/** A place is a field, or an element of the set `s` if its name begins with "e". */
interface Request {
  /** The value that it writes, and its idempotency key. Names in upper case have no key. */
  readonly name: string;
  readonly writes: readonly string[];
  readonly removes?: readonly string[];
}

/** For each isolated node, the requests that it accepts, in order. */
type History = readonly (readonly Request[])[];

function opsOf({ name, writes, removes = [] }: Request): Op[] {
  const element = (op: "add" | "remove", place: string): Op => ({ path: ["s"], slot: { op, elements: [utf8(place)] } });
  const slot = { op: "assign", contentType: "text/plain", bytes: utf8(name) } as const;
  return [
    ...removes.map((place): Op => (place[0] === "e" ? element("remove", place) : { path: [place], removeAll: true })),
    ...writes.map((place): Op => (place[0] === "e" ? element("add", place) : { path: [place], slot })),
  ];
}

/** One node's copy of one record. */
class Copy {
  readonly row: OpenRow = openRow(EMPTY_ROW);
  readonly receipts = new Map<string, Receipt>();
  readonly #state = emptyPartition();

  accept(node: number, request: Request): Entry[] {
    const actor = parseActorId(`n${node}@1.00000000`);
    const { adds, removes } = planWrite(this.row, opsOf(request), "blind", actor);
    const { name } = request;
    const key = { request: { id: utf8(name), body: utf8(name) }, alike: { hasSameValues: true, counted: [] } };
    const entry: Entry = {
      bucket: "b",
      key: "k",
      actor,
      first: this.#state.vector.seq(actor) + 1,
      // The order of a request's dots may differ between nodes.
      adds: node % 2 === 0 ? adds : adds.toReversed(),
      removes,
      stamp: { hlc: { ms: 1, counter: 0 }, author: name, suspect: false },
      ...(name !== name.toUpperCase() && key),
    };
    this.apply(entry);
    return [entry];
  }

  apply(entry: Entry): void {
    const receipt = receiptOf(entry, this.row, []);
    applyEntry(this.#state, this.row, entry);
    if (!receipt) return;
    const known = this.receipts.get(entry.stamp.author);
    const joined = known ? joinReceipts(known, receipt) : receipt;
    this.receipts.set(entry.stamp.author, joined);
    noteTaken(this.row, joined, this.#state.vector);
  }

  /** The visible values, each as "place=request". */
  shown(): string[] {
    resolveDuplicateCycles(this.row, [...this.receipts.values()]);
    const values = [...withoutDuplicates(this.row).cells.values()].map(
      ({ path, content, stamp }) =>
        `${content.kind === "element" ? fromUtf8(content.element) : path[0]}=${stamp.author}`,
    );
    return [...new Set(values)].sort();
  }
}

function logsOf(history: History): Entry[][] {
  return history.map((requests, node) => {
    const copy = new Copy();
    return requests.flatMap((request) => copy.accept(node, request));
  });
}

function merged(logs: readonly Entry[][]): Copy {
  const copy = new Copy();
  for (const entry of logs.flat()) copy.apply(entry);
  return copy;
}

/** What one record for each place shows. */
function reference(history: History, places: readonly string[]): string[] {
  return places.flatMap((place) => {
    const only = ({ name, writes, removes = [] }: Request): Request[] => {
      if (writes.includes(place)) return [{ name, writes: [place] }];
      return removes.includes(place) ? [{ name, writes: [], removes: [place] }] : [];
    };
    return merged(logsOf(history.map((requests) => requests.flatMap(only)))).shown();
  });
}

const PLACES = ["f", "g", "e"];

function randomHistory(rng: Rng): History {
  const requestOf = (name: string): Request => {
    const draws = PLACES.map(() => rng.below(6));
    return {
      name,
      writes: PLACES.filter((_, i) => present(draws[i], "each place has a draw") < 3),
      removes: PLACES.filter((_, i) => draws[i] === 3),
    };
  };
  const keyed = [..."abc"].slice(0, 2 + rng.below(2)).map(requestOf);
  return [..."XYZ"].slice(0, 2 + rng.below(2)).map((name) => {
    const requests = shuffle(
      keyed.filter(() => rng.below(6) > 0),
      rng,
    );
    return rng.below(3) === 0 ? requests.toSpliced(rng.below(requests.length + 1), 0, requestOf(name)) : requests;
  });
}

it("a record shows every value that one record for each place shows, and rarely another", () => {
  const rng = seededRng(1);
  const histories = 2_000;
  let withExtra = 0;
  for (let i = 0; i < histories; i++) {
    const history = randomHistory(rng);
    const logs = logsOf(history);
    const shown = merged(logs).shown();
    const expected = reference(history, PLACES);
    const missing = expected.filter((value) => !shown.includes(value));
    const inOtherOrder = merged(logs.toReversed()).shown();
    expect({ history, missing, inOtherOrder }).toEqual({ history, missing: [], inOtherOrder: shown });
    if (shown.length > expected.length) withExtra++;
  }
  expect(withExtra / histories).toBeLessThan(0.03);
});

/** Two nodes accept both requests, in opposite orders. */
function crossed(a: readonly string[], b: readonly string[]): Copy {
  const requests = [
    { name: "a", writes: a },
    { name: "b", writes: b },
  ];
  return merged(logsOf([requests, requests.toReversed()]));
}

it("a later write to another field doesn't hide the values of a cycle", () => {
  const copy = crossed(["f"], ["f", "g"]);
  expect(copy.shown()).toEqual(["f=a", "f=b", "g=b"]);
  copy.accept(2, { name: "X", writes: ["g"] });
  expect(copy.shown()).toEqual(["f=a", "f=b", "g=X"]);
  copy.accept(2, { name: "c", writes: [], removes: ["g"] });
  expect(copy.shown()).toEqual(["f=a", "f=b"]);
  copy.accept(2, { name: "Y", writes: ["f"] });
  expect(copy.shown()).toEqual(["f=Y"]);
});

it.each(["a", "b", "ab"])("a cycle stays visible after the receipts of %s have expired", (names) => {
  const copy = crossed(["f"], ["f"]);
  for (const name of names) copy.receipts.delete(name);
  expect(copy.shown()).toEqual(["f=a", "f=b"]);
});

it.each([32, 33, 2_000])("a cycle stays visible in each of %i fields", (length) => {
  const fields = Array.from({ length }, (_, i) => `f${i}`);
  expect(crossed(fields, fields).shown()).toHaveLength(2 * length);
});

it("a cycle stays visible if a small request removed more dots than its receipt names", () => {
  const fields = Array.from({ length: 40 }, (_, i) => `f${i}`);
  const requests = [
    { name: "a", writes: fields },
    { name: "b", writes: ["f0"], removes: fields },
  ];
  expect(merged(logsOf([requests, requests.toReversed()])).shown()).toEqual(["f0=a", "f0=b"]);
});

it.each([
  { dots: 400_000, shown: ["f=c"] },
  { dots: 500_000, shown: ["f=a", "f=b", "f=c"] },
])("a search through $dots dots shows $shown", ({ dots, shown }) => {
  const copy = merged(logsOf(["ac", "ba", "b"].map((names) => [...names].map((name) => ({ name, writes: ["f"] })))));
  const receipt = present(copy.receipts.get("c"), "the request has a key");
  copy.receipts.set("c", { ...receipt, duplicates: receipt.duplicates.map((entry) => ({ ...entry, last: dots })) });
  expect(copy.shown()).toEqual(shown);
});
