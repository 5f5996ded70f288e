import { describe, expect, it } from "vitest";
import type { Add, Cell, Dot, DotKey, Entry } from "../../../crdt/index.ts";
import { addedCells, dotKey } from "../../../crdt/index.ts";
import { type Ancestry, ancestryOf, historyOf, type Walked } from "../../../src/core/conflicts/ancestry.ts";
import { utf8 } from "../../../src/kernel/bytes.ts";
import { parseActorId } from "../../../src/kernel/ids.ts";

const ACTOR = parseActorId("eu@m1abc.0000000a");
const dot = (seq: number): Dot => ({ actor: ACTOR, seq });

/** `seq: [what it removes] path`; the path is that of the one value that it adds. */
type Log = Readonly<Record<number, readonly [removes: readonly number[], path?: readonly string[]] | null>>;

function entryOf(seq: number, removes: readonly number[], path: readonly string[] = []): Entry {
  const content = { kind: "register", contentType: "text/plain", bytes: utf8(String(seq)) } as const;
  const adds: Add[] = [{ path, content }];
  const stamp = { hlc: { ms: seq, counter: 0 }, author: "ann", suspect: false };
  return { actor: ACTOR, first: seq, bucket: "b", key: "k", adds, removes: removes.map(dot), stamp };
}

/** Answers what a walk asks for, as a log does; what isn't in the table was cut. */
function walk<T>(log: Log, step: (writes: ReadonlyMap<DotKey, Entry | null>) => Walked<T>): T {
  const writes = new Map<DotKey, Entry | null>();
  for (let asked = 0; asked < 1_000; asked++) {
    const walked = step(writes);
    if ("found" in walked) return walked.found;
    for (const wanted of walked.wanted) {
      const line = log[wanted.seq];
      writes.set(dotKey(wanted), line ? entryOf(wanted.seq, ...line) : null);
    }
  }
  throw new Error("it asks for ever");
}

const cellsOf = (log: Log, seqs: readonly number[]): Cell[] =>
  seqs.flatMap((seq) => addedCells(entryOf(seq, ...(log[seq] ?? [[]]))));
const seqsOf = (dots: readonly Dot[] | null | undefined): number[] | null => dots?.map(({ seq }) => seq) ?? null;

interface Case {
  readonly log: Log;
  readonly siblings: readonly number[];
  readonly path?: readonly string[];
  readonly replaced: readonly (readonly number[] | null)[];
  readonly base: number | Ancestry["why"];
}

const LONG: Log = Object.fromEntries(Array.from({ length: 300 }, (_, i) => [i + 1, [i === 0 ? [] : [i]]]));

const CASES: Readonly<Record<string, Case>> = {
  "both replaced the same": { log: { 1: [[]], 2: [[1]], 3: [[1]] }, siblings: [2, 3], replaced: [[1], [1]], base: 1 },
  "one went on for a while": {
    log: { 1: [[]], 2: [[1]], 3: [[2]], 4: [[3]], 5: [[1]] },
    siblings: [4, 5],
    replaced: [[3], [1]],
    base: 1,
  },
  "nothing was there": {
    log: { 2: [[]], 3: [[]] },
    siblings: [2, 3],
    replaced: [[], []],
    base: "nothing-before",
  },
  "only another field was there": {
    log: { 1: [[], ["other"]], 2: [[1], ["f"]], 3: [[], ["f"]] },
    siblings: [2, 3],
    path: ["f"],
    replaced: [[], []],
    base: "nothing-before",
  },
  "the log was cut between": {
    log: { 1: null, 2: [[1]], 3: [[1]] },
    siblings: [2, 3],
    replaced: [null, null],
    base: "log-cut",
  },
  "they settled a conflict each in its way": {
    log: { 1: [[]], 2: [[]], 3: [[1, 2]], 4: [[1, 2]] },
    siblings: [3, 4],
    replaced: [
      [1, 2],
      [1, 2],
    ],
    base: "several",
  },
  "it is too long ago": { log: { ...LONG, 400: [[1]] }, siblings: [300, 400], replaced: [[299], [1]], base: "too-far" },
};

describe("what siblings come from", () => {
  it.each(Object.entries(CASES))("%s", (_, { log, siblings, path = [], replaced, base }) => {
    const found = walk(log, (writes) => ancestryOf({ path, cells: cellsOf(log, siblings) }, writes));
    expect(siblings.map((seq) => seqsOf(found.replaced.get(dotKey(dot(seq)))))).toEqual(replaced);
    expect(found.base?.dot.seq ?? found.why).toEqual(base);
  });
});

describe("a key's history", () => {
  const log: Log = { 1: [[]], 2: [[1]], 3: [[2]], 4: [[1]], 5: [[]] };
  const history = (live: readonly number[], limit = 99, cut: Log = log): unknown => {
    const { entries, end } = walk(cut, (writes) => historyOf(cellsOf(log, live), [], writes, limit));
    return [entries.map(({ first }) => first), end];
  };

  it("lists each write once, the newest first, and says where it ends", () => {
    expect(history([3, 4])).toEqual([[4, 3, 2, 1], "beginning"]);
    expect(history([3, 4], 2)).toEqual([[4, 3], "limit"]);
    expect(history([3, 4], 99, { ...log, 1: null })).toEqual([[4, 3, 2], "log-cut"]);
    expect(history([])).toEqual([[], "beginning"]);
  });

  it("goes on from a deletion that left nothing", () => {
    const found = walk(log, (writes) => historyOf([], [{ ...entryOf(6, [5]), adds: [] }], writes, 9));
    expect(found.entries.map(({ first }) => first)).toEqual([6, 5]);
  });
});
