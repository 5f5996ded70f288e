import { describe, expect, it } from "vitest";
import { encodeCommand, encodeState } from "../../../src/core/metadata/codec.ts";
import { ControlMachine } from "../../../src/core/metadata/state-machine.ts";
import { decodeStateTransfer, encodeStateTransfer, PAST_BYTES_MAX } from "../../../src/core/metadata/state-transfer.ts";
import { FEED_EVENTS_MAX, type VersionEvent } from "../../../src/core/metadata/watch-feed.ts";
import { present } from "../../../src/kernel/assert.ts";
import { utf8, Writer } from "../../../src/kernel/bytes.ts";
import { Cluster, FOUNDING, foundersOf, instanceOf, nodeNamed, sha256 } from "./cluster.ts";

/** A member of the group, with all that its log came to. */
class Seated {
  readonly machine = new ControlMachine(sha256);
  readonly cluster = new Cluster();

  constructor(changes = 0, founders = foundersOf(nodeNamed("n1"), nodeNamed("n2"))) {
    this.#apply("init", { ...FOUNDING, founders });
    this.change(changes);
  }

  change(count = 1): this {
    for (let i = 0; i < count; i++) this.#apply("set-placement", { minOwners: 1 + (this.cluster.index % 3) });
    return this;
  }

  raise(incarnation: number): this {
    return this.#apply("raise-incarnation", {
      incarnation,
      voters: ["n1"],
      member: "n1",
      instance: instanceOf("n1", 9),
    });
  }

  #apply(...[kind, fields]: Parameters<Cluster["make"]>): this {
    const command = this.cluster.make(kind, fields);
    this.cluster.apply(command);
    this.machine.apply({ index: this.cluster.index, bytes: encodeCommand(command) });
    return this;
  }

  tell(seen: number): Uint8Array {
    return present(this.machine.encodeTransfer(seen), "it was founded");
  }

  /** Its state, with what is made of the versions that led to it. */
  lie(seen: number, about: (events: readonly VersionEvent[]) => readonly VersionEvent[]): Uint8Array {
    return encodeStateTransfer(encodeState(this.cluster.state), about(this.machine.feed.after(seen)));
  }
}

/** A node that only hears. */
function hearing(...told: Uint8Array[]): ControlMachine {
  const machine = new ControlMachine(sha256);
  for (const bytes of told) expect(machine.adopt(bytes)).toBe(true);
  return machine;
}

function versions({ feed }: ControlMachine, since: number): number[] | "reset" {
  const answer = feed.since(since);
  return answer.kind === "reset" ? "reset" : answer.events.map(({ version }) => version);
}

describe("a state that is told with what led to it", () => {
  it("lets watchers of who hears it miss no version, as those of who applied them", () => {
    const seated = new Seated(2);
    const machine = hearing(seated.tell(0));
    expect([versions(machine, 0), versions(machine, 2)]).toEqual([[1, 2, 3], [3]]);
    expect(machine.adopt(seated.change(3).tell(3))).toBe(true);
    expect(versions(machine, 0)).toEqual([1, 2, 3, 4, 5, 6]);
    expect(machine.feed.since(0)).toEqual(seated.machine.feed.since(0));
    // And so do those of who hears it from there.
    expect(hearing(present(machine.encodeTransfer(0), "it was told")).feed.since(0)).toEqual(machine.feed.since(0));
  });

  it("lets watchers of a member that was away miss none, when a snapshot comes in place of the log", () => {
    const [away, seated] = [new Seated(2).machine, new Seated(8)];
    away.restore(seated.machine.snapshot());
    expect([versions(away, 0), versions(away, 7)]).toEqual([
      [1, 2, 3, 4, 5, 6, 7, 8, 9],
      [8, 9],
    ]);
    expect(away.snapshot()).toEqual(seated.machine.snapshot());
  });

  it("says only what is new to who asks; all that is known where that one has seen too little", () => {
    const seated = new Seated(FEED_EVENTS_MAX + 20);
    const told = (seen: number): number[] => decodeStateTransfer(seated.tell(seen)).past.map(({ version }) => version);
    const { version } = seated.cluster.state;
    expect([told(version), told(version - 2), told(version + 5)]).toEqual([[], [version, version - 1], []]);
    expect([told(3).length, told(0).length]).toEqual([FEED_EVENTS_MAX, FEED_EVENTS_MAX]);
    const late = hearing(new Seated(2).tell(0), seated.tell(3));
    const floor = version - FEED_EVENTS_MAX;
    expect([versions(late, 3), versions(late, floor - 1)]).toEqual(["reset", "reset"]);
    expect(versions(late, floor)).toHaveLength(FEED_EVENTS_MAX);
  });

  it("that was asked for before the last one came goes on where that ended", () => {
    const seated = new Seated(2);
    const first = seated.tell(0);
    const machine = hearing(first, seated.change(2).tell(3));
    machine.adopt(seated.change(2).tell(3));
    expect(versions(machine, 0)).toEqual([1, 2, 3, 4, 5, 6, 7]);
  });

  it("may be the state alone, as data directories from before have it", () => {
    const { cluster } = new Seated(3);
    const older = hearing(encodeState(cluster.state));
    expect([older.state?.version, versions(older, 1)]).toEqual([cluster.state.version, "reset"]);
  });

  it("leaves out the oldest versions where they would take too much", () => {
    const seated = new Seated(200);
    const long = "x".repeat(9_000);
    const large = (events: readonly VersionEvent[]) =>
      events.map((event) => ({ ...event, changes: [{ path: ["placement", "minOwners"], before: long }] }));
    const bytes = seated.lie(0, large);
    expect(bytes.length).toBeLessThanOrEqual(PAST_BYTES_MAX + encodeState(seated.cluster.state).length + 8);
    const { past } = decodeStateTransfer(bytes);
    expect(past.length).toBeGreaterThan(100);
    expect(past.length).toBeLessThan(120);
    expect(past[0]?.version).toBe(seated.cluster.state.version);
  });
});

describe("watchers are told the whole, and the state is taken, where the versions told with it", () => {
  const seated = new Seated(6);
  const first = new Seated(1).tell(0);
  const isAlone = (told: Uint8Array, before = first): void => {
    const machine = hearing(before);
    const seen = machine.feed.version;
    expect(machine.adopt(told)).toBe(true);
    const { version } = present(machine.state, "it was told");
    expect([versions(machine, seen), versions(machine, version - 1), versions(machine, version)]).toEqual([
      "reset",
      "reset",
      [],
    ]);
  };

  it("are whole, are none of these", () => {
    expect(
      versions(
        hearing(
          first,
          seated.lie(2, (events) => events),
        ),
        2,
      ),
    ).toEqual([3, 4, 5, 6, 7]);
  });

  it.each<[string, (events: readonly VersionEvent[]) => readonly VersionEvent[]]>([
    ["lack one between", (events) => events.filter(({ version }) => version !== 5)],
    ["lack the last", (events) => events.slice(0, -1)],
    ["are in another order", (events) => events.toReversed()],
    ["come twice", (events) => events.flatMap((event) => [event, event])],
    [
      "go up and down",
      ([one]) =>
        one
          ? [
              { ...one, version: 8 },
              { ...one, version: 7, previous: 8, changes: [] },
            ]
          : [],
    ],
    ["lead over what was seen here", (events) => events.slice(1).map((e, i) => (i === 0 ? { ...e, previous: 1 } : e))],
    ["don't lead from what was seen here", (events) => events.map((event) => ({ ...event, changes: [] }))],
    ["are none", () => []],
  ])("%s", (_, about) => isAlone(seated.lie(2, about)));

  it("are those of an incarnation that what was seen here is no part of", () => {
    const recovered = new Seated(1).raise(2).change(3);
    isAlone(recovered.tell(0), new Seated(3).tell(0));
    expect(versions(hearing(new Seated(20).tell(0), recovered.tell(0)), 5)).toBe("reset");
    // What was seen here went on there: nobody misses anything.
    expect(versions(hearing(first, recovered.tell(2)), 2)).toEqual([3, 4, 5, 6]);
  });

  it("are of another founding than those that were seen here, which its founder gives up", () => {
    const founders = foundersOf(nodeNamed("n1")).map((one) => ({ ...one, instance: instanceOf("n1", 2) }));
    isAlone(seated.tell(0), new Seated(2, founders).tell(0));
  });

  it("can't be read", () => {
    const state = encodeState(seated.cluster.state);
    const [last] = decodeStateTransfer(seated.tell(2)).past;
    const deep = `${"[".repeat(100_000)}${"]".repeat(100_000)}`;
    const value = JSON.stringify({ ...last, undo: [{ path: ["a"], after: 0 }] });
    for (const text of [
      "",
      "{",
      "[]",
      JSON.stringify({ ...last, zeal: 1 }),
      value.replace('"after":0', `"after":${deep}`),
    ])
      isAlone(new Writer().bytes(state).bytes(utf8(text)).finish());
    isAlone(new Writer().bytes(state).uint(7).finish());
    isAlone(
      new Writer()
        .bytes(state)
        .raw(new Uint8Array(3 * PAST_BYTES_MAX))
        .finish(),
    );
  });
});
