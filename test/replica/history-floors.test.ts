import { expect, test } from "vitest";
import { VersionVector } from "../../crdt/index.ts";
import { ENDED_DROPS_MAX, type EndedDrop } from "../../src/core/metadata/drops.ts";
import { parseActorId } from "../../src/kernel/ids.ts";
import { FLOORS_MAX, HistoryFloors, type HistoryFloorsOptions } from "../../src/replica/read/history-floors.ts";

const actor = parseActorId("us@lx2k3f9a.01c0ffee");

/** A replica with one partition and one writer. */
function replica() {
  const settings = new Map<string, string>();
  const state = { vector: new VersionVector() };
  const late: object[] = [];
  const options = {
    settings,
    partitions: [{ state }],
    store: { readJournal: async () => [] },
    owners: { rules: { byBucket: null } },
    watermarks: { reach: async () => late },
    pipeline: {
      alone: (run: () => unknown) => run(),
      remember: async ([{ name, value }]: [{ name: string; value: string }]) => Boolean(settings.set(name, value)),
    },
  } as unknown as HistoryFloorsOptions;
  const receive = (seq: number): void => {
    state.vector = new VersionVector([[actor, seq]]);
  };
  return { open: () => new HistoryFloors(options), receive, late };
}

const ended = (since: number, outcome: EndedDrop["outcome"] = "done"): EndedDrop => ({
  bucket: `b${since}`,
  since,
  outcome,
  startedAtMs: 0,
  endedAtMs: 0,
});
const hides = (floors: HistoryFloors, bucket: string, seq: number): boolean =>
  floors.hidesWrite(bucket, 0, { actor, seq });

test("all history of a dropped bucket is hidden until the replica has caught up, and a cancelled drop hides none", async () => {
  const { open, receive, late } = replica();
  const floors = open();
  late.push({});
  floors.follow([ended(1), ended(2, "cancelled")]);
  await floors.advance();
  expect([hides(floors, "b1", 9), hides(floors, "b2", 1)]).toEqual([true, false]);
  late.pop();
  receive(5);
  await floors.advance();
  for (const one of [floors, open()]) expect([hides(one, "b1", 5), hides(one, "b1", 6)]).toEqual([true, false]);
});

test("a replica that may have missed a drop hides the earlier history of all buckets", async () => {
  const { open, receive } = replica();
  const floors = open();
  receive(5);
  floors.follow(Array.from({ length: ENDED_DROPS_MAX }, (_, i) => ended(i + 1)));
  await floors.advance();
  expect([hides(floors, "other", 5), hides(floors, "other", 6)]).toEqual([true, false]);
});

test("the floors beyond the limit become one floor of all buckets", async () => {
  const { open, receive } = replica();
  const floors = open();
  for (let since = 1; since <= FLOORS_MAX + 2; since++) {
    receive(since);
    floors.follow([ended(since)]);
    await floors.advance();
  }
  const reopened = open();
  for (let since = 1; since <= FLOORS_MAX + 2; since++) expect(hides(reopened, `b${since}`, since)).toBe(true);
  expect([hides(reopened, "other", 3), hides(reopened, "other", 4)]).toEqual([true, false]);
});
