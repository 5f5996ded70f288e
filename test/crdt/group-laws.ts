// Laws of what was written together (crdt/causal-delivery.ts): it shows together, or not yet.

import * as fc from "fast-check";
import type { Law } from "../../crdt/contract.test-kit.ts";
import type { Content, Dot, Entry, Group, PartitionState, Partitions, SeqRange } from "../../crdt/index.ts";
import {
  applyEntry,
  copyPartition,
  EMPTY_ROW,
  emptyPartition,
  includes,
  lastSeq,
  MAX_GROUP,
  openRow,
  receiveEntry,
} from "../../crdt/index.ts";
import { MAX_EARLY } from "../../crdt/partition.ts";
import { assert } from "../../src/kernel/assert.ts";
import type { ActorId } from "../../src/kernel/ids.ts";
import { makeActorId, parseNodeId } from "../../src/kernel/ids.ts";
import { seededRng, shuffle } from "../../src/kernel/rng.ts";

const ACTORS = ["a", "b", "c"].map((name, i) => makeActorId(parseNodeId(name), i + 1, i));
const FLAG: Content = { kind: "flag" };
const EDIT: Content = { kind: "document", engine: "yjs", update: Uint8Array.of(1) };

interface Written {
  readonly partition: number;
  readonly entry: Entry;
  readonly commit: number;
}

interface Commit {
  readonly by: ActorId;
  /** The partition of each entry. */
  readonly places: readonly number[];
  /** Each extends what was edited before in its partition, whoever did. */
  readonly isEdit: boolean;
}

const commits: fc.Arbitrary<Commit[]> = fc.array(
  fc.record({
    by: fc.constantFrom(...ACTORS),
    places: fc.array(fc.nat(3), { minLength: 1, maxLength: 5 }),
    isEdit: fc.boolean(),
  }),
  { maxLength: 12 },
);

/** The entries of commits that were made one after the other. */
function entriesOf(made: readonly Commit[]): Written[] {
  const next = new Map<string, number>();
  const edited = new Map<number, Dot>();
  return made.flatMap(({ by, places, isEdit }, commit) => {
    const bare = places.map((partition, i): Omit<Written, "commit"> => {
      const first = next.get(`${by} ${partition}`) ?? 1;
      const adds = Array<Entry["adds"][number]>(isEdit ? 1 : i % 3).fill({ path: [], content: isEdit ? EDIT : FLAG });
      const before = edited.get(partition);
      const stamp = { hlc: { ms: commit, counter: i }, author: by, suspect: false };
      const removes = isEdit && before ? [before] : [];
      const entry = { actor: by, first, bucket: "b", key: "k", adds, removes, stamp };
      next.set(`${by} ${partition}`, lastSeq(entry) + 1);
      if (isEdit) edited.set(partition, { actor: by, seq: first });
      return { partition, entry };
    });
    if (bare.length === 1) return bare.map((one) => ({ ...one, commit }));
    return bare.map(({ partition, entry }) => ({
      partition,
      entry: { ...entry, group: groupOf(bare, partition) },
      commit,
    }));
  });
}

function groupOf(all: readonly Omit<Written, "commit">[], at: number): Group {
  const runs = [...new Set(all.map(({ partition }) => partition))].sort().map((partition): SeqRange => {
    const own = all.filter((one) => one.partition === partition).map(({ entry }) => entry);
    return {
      partition,
      first: Math.min(...own.map(({ first }) => first)),
      last: Math.max(...own.map((e) => lastSeq(e))),
    };
  });
  const here = runs.find(({ partition }) => partition === at) as SeqRange;
  return { first: here.first, last: here.last, elsewhere: runs.filter((run) => run !== here) };
}

/** Applies what comes to four partitions, and nothing else. */
class Receiver implements Partitions {
  readonly #states: PartitionState[];
  constructor(states: readonly PartitionState[] = Array.from({ length: 4 }, emptyPartition)) {
    this.#states = states.map(copyPartition);
  }
  state(partition: number): PartitionState {
    return this.#states[partition] as PartitionState;
  }
  stateNow(partition: number): PartitionState {
    return this.state(partition);
  }
  apply(partition: number, entry: Entry): void {
    applyEntry(this.state(partition), openRow(EMPTY_ROW), entry);
  }
  has({ partition, entry }: Written): boolean {
    return includes(this.state(partition).vector, entry);
  }
  get held(): number {
    return this.#states.reduce((sum, { early }) => sum + early.length, 0);
  }
}

function law<T extends [unknown, ...unknown[]]>(
  claim: string,
  arbitraries: { [K in keyof T]: fc.Arbitrary<T[K]> },
  body: (...values: T) => void,
): Law {
  const property = fc.property(fc.tuple<T>(...arbitraries), (values) => body(...values));
  return { claim, check: (runs, more) => fc.assert(property, { ...more, numRuns: runs }) };
}

/** More than there is room for. */
const AFTERWARDS = MAX_EARLY + 50;

/** One case is thousands of entries: it is enough. */
const fullRoom = law("what is next finds room among what waits for it", [fc.nat(), fc.nat(50)], (dice, more) => {
  // Two actors at a time begin with a group as large as may be, and wrote far more after it than there is room for.
  const large = [0, 1].flatMap((partition) => Array<number>(MAX_GROUP / 2).fill(partition));
  const made = ACTORS.slice(0, 2).flatMap((by) => [
    { by, places: large, isEdit: false },
    ...Array.from({ length: AFTERWARDS + more }, () => ({ by, places: [0, 1], isEdit: false })),
  ]);
  const written = entriesOf(made);
  const receiver = new Receiver();
  const rng = seededRng(dice);
  // Each time all that is missing is sent again, as peers do; the last first, which is the worst.
  for (let round = 0; round < 20 && !written.every((one) => receiver.has(one)); round++) {
    const left = written.filter((one) => !receiver.has(one));
    for (const { partition, entry } of round === 0 ? left.reverse() : shuffle(left, rng))
      receiveEntry(receiver, partition, entry);
    for (const partition of [0, 1]) assert(receiver.state(partition).early.length <= MAX_EARLY, "bounded");
    assert(written.filter((one) => !receiver.has(one)).length < left.length, "each round brings something");
  }
  assert(receiver.held === 0, "nothing waits in the end");
});

export const groupLaws: readonly Law[] = [
  law(
    "what was written together is applied together, in whatever order it comes",
    [commits, fc.nat()],
    (made, dice) => {
      const written = entriesOf(made);
      const receiver = new Receiver();
      for (const { partition, entry } of shuffle([...written, ...written], seededRng(dice))) {
        receiveEntry(receiver, partition, entry);
        for (const commit of made.keys()) {
          const shown = new Set(written.filter((one) => one.commit === commit).map((one) => receiver.has(one)));
          assert(shown.size === 1, `commit ${commit} shows by half`);
        }
      }
      assert(
        written.every((one) => receiver.has(one)),
        "all is applied",
      );
      assert(receiver.held === 0, "nothing waits");
    },
  ),
  { ...fullRoom, check: (runs, more) => fullRoom.check(Math.min(runs, 1), more) },
];
