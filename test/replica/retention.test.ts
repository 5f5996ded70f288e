import { describe, expect, it } from "vitest";
import { type Dot, emptyPartition, encodeEntry, HLC_ZERO, VersionVector } from "../../crdt/index.ts";
import { nodeOfActor } from "../../src/kernel/ids.ts";
import { LogRetention, type LogRetentionOptions } from "../../src/replica/gc/log-retention.ts";
import type { Partition } from "../../src/replica/rows/partitions.ts";
import { ReplicaSet } from "../../src/replica/types/replica-set.ts";
import { openMemoryStore } from "../../src/storage/memory/store.ts";
import { type Commit, commitOf, type LogRecord } from "../../src/storage/store.ts";
import { EU, positionsIn, recordOf, US } from "../../src/storage/store-subject.test-kit.ts";
import { put } from "./cluster.ts";
import { withPipeline } from "./with-pipeline.ts";

/** Retention over a store in memory, for a node that has no peers. */
function makeNode(
  partitionCount: number,
  bounds: Omit<LogRetentionOptions["replication"], "journalMaxBytes"> & Partial<LogRetentionOptions["replication"]>,
) {
  const store = openMemoryStore();
  const partitions = Array.from({ length: partitionCount }, (_, id) => {
    return {
      id,
      state: emptyPartition(),
      acks: new Map(),
      damaged: new Map(),
      sums: { fullPos: 0 },
    } as unknown as Partition;
  });
  const clock = { nowMs: 0, wallMs: () => clock.nowMs, monotonicMs: () => clock.nowMs };
  /** For each commit that cut the log: the partitions whose sums it saved. */
  const cuts: number[][] = [];
  const pipeline = {
    alone: <T>(run: () => Promise<T>) => run(),
    sumsToSave: (unsaved: readonly Partition[]) =>
      unsaved.map(({ id }) => ({ partition: id, pos: 0, body: Uint8Array.of(0) })),
    cut: async (cut: Partial<Commit>) => {
      cuts.push(commitOf(cut).sums.map(({ partition }) => partition));
      await store.commit(commitOf(cut));
      return true;
    },
    housekeep: async (commit: Commit) => {
      await store.commit(commit);
      return true;
    },
  };
  const logged: string[] = [];
  const env = { clock, log: { warn: (event: string) => void logged.push(event) } };
  const replication = { journalMaxBytes: 1e9, ...bounds };
  const room = { logRoomBytes: Number.POSITIVE_INFINITY };
  const options = { store, partitions, pipeline, owners: new ReplicaSet(nodeOfActor(EU), []), env, replication, room };
  /** How often the rows of each partition were read. */
  const checks = partitions.map(() => 0);
  const repair = {
    scrub: async (partition: number): Promise<number[]> => {
      checks[partition] = (checks[partition] ?? 0) + 1;
      return [];
    },
  };
  const retention = new LogRetention(
    options as unknown as LogRetentionOptions,
    repair as unknown as ConstructorParameters<typeof LogRetention>[1],
  );
  return { store, partitions, clock, checks, repair, retention, logged, room, cuts };
}

function recordAt(atMs: number, partition: number, pos: number, seq: number, removes: readonly Dot[]): LogRecord {
  const stamp = { hlc: HLC_ZERO, author: "a", suspect: false };
  const entry = { actor: EU, first: seq, bucket: "b", key: "k", adds: [], removes, stamp };
  return recordOf(pos, { atMs, partition, first: seq, last: seq, body: encodeEntry(entry) });
}

it("keeps the journal for 7 days, and less when it is above its bound: the oldest goes first", async () => {
  const DAY = 24 * 3_600_000;
  const bounds = { historyMs: 1_000, logMaxBytes: 1e9, journalMaxBytes: 5_000 };
  const { store, clock, retention, logged } = makeNode(1, bounds);
  const write = (seqs: readonly number[], bytes: number): Promise<void> => {
    const of = (seq: number) => ({ seq, bucket: "b", key: "k", atMs: (seq * DAY) / 10, body: new Uint8Array(bytes) });
    return store.commit(commitOf({ journal: seqs.map(of) }));
  };
  const kept = async (): Promise<number[]> =>
    (await store.readJournal({ limit: 1_000 }, Infinity)).map(({ seq }) => seq);
  const upTo = (from: number, to: number): number[] => Array.from({ length: to - from + 1 }, (_, i) => from + i);
  await write(upTo(1, 100), 10);
  clock.nowMs = 10 * DAY;
  await retention.run();
  expect([await kept(), retention.journal.bytes]).toEqual([upTo(30, 100).reverse(), 710]);
  await write(upTo(101, 110), 600);
  clock.nowMs = 11 * DAY;
  await retention.run();
  const left = await kept();
  expect(left).toEqual(upTo(left.at(-1) ?? 0, 110).reverse());
  expect([left.length, retention.journal.bytes]).toEqual([7, 4_200]);
  expect(logged).toEqual(["journal.shortened"]);
});

it("cuts what is due and nothing above it, though the floor of an adopted copy is higher", async () => {
  const { store, partitions, clock, retention } = makeNode(1, { historyMs: 1_000, logMaxBytes: 1e9 });
  const log = [1, 2, 3].map((seq) => recordAt(1_000 * seq, 0, seq, seq, [{ actor: US, seq: 1 }]));
  await store.commit(commitOf({ log }));
  for (const { state } of partitions) {
    state.vector.rise(EU, 9);
    state.vector.rise(US, 1);
    state.floor.rise(EU, 3);
  }
  clock.nowMs = 2_500;
  expect(await retention.run()).toBe(1);
  expect(await positionsIn(store)).toEqual([2, 3]);
  expect((await store.load()).floors).toEqual([{ partition: 0, actor: EU, seq: 3 }]);
});

it("keeps the log within the room of a short disk, and checks rows once in an eighth of the history", async () => {
  const { store, partitions, clock, checks, retention, room } = makeNode(1, { historyMs: 1e9, logMaxBytes: 1e9 });
  room.logRoomBytes = 100;
  for (let seq = 1; seq <= 50; seq++) {
    await store.commit(commitOf({ log: [recordAt(seq, 0, seq, seq, [])] }));
    partitions[0]?.state.vector.rise(EU, seq);
    clock.nowMs = seq + 1;
    await (seq % 2 === 0 ? retention.keepLimit() : retention.run());
    expect((await store.logSize()).bytes).toBeLessThanOrEqual(100);
  }
  expect(checks).toEqual([1]);
  room.logRoomBytes = 1;
  clock.nowMs += 1e9 / 8;
  await retention.run();
  expect(checks).toEqual([2]);
});

it("cuts many partitions in one commit, which saves only the sums that need the cut records", async () => {
  const { store, partitions, clock, retention, cuts } = makeNode(20, { historyMs: 1e9, logMaxBytes: 1 });
  await store.commit(commitOf({ log: partitions.map(({ id }) => recordAt(0, id, id + 1, 1, [])) }));
  for (const { id, state, sums } of partitions) {
    state.vector.rise(EU, 1);
    sums.fullPos = id === 3 ? id : id + 1;
  }
  clock.nowMs = 100;
  expect(await retention.run()).toBe(20);
  expect(cuts).toEqual([[3], []]);
});

it("cuts a log that is far above its limit in one round, and no further than needed", async () => {
  const log = Array.from({ length: 100 }, (_, at) => recordAt(at, 0, at + 1, at + 1, []));
  const logMaxBytes = 16 * recordAt(0, 0, 1, 1, []).body.length;
  const { store, partitions, clock, retention, cuts } = makeNode(1, { historyMs: 1e9, logMaxBytes });
  await store.commit(commitOf({ log }));
  partitions[0]?.state.vector.rise(EU, 100);
  clock.nowMs = 100;
  expect([await retention.run(), cuts.length]).toEqual([86, 1]);
});

it("cuts nothing beside rows that the check finds damaged", async () => {
  const { store, partitions, clock, repair, retention } = makeNode(2, { historyMs: 1_000, logMaxBytes: 1 });
  await store.commit(commitOf({ log: partitions.map(({ id }) => recordAt(0, id, id + 1, 1, [])) }));
  for (const { state } of partitions) state.vector.rise(EU, 1);
  repair.scrub = async (partition) => {
    if (partition === 0) partitions[0]?.damaged.set(3, { vector: new VersionVector(), lack: null });
    return [];
  };
  clock.nowMs = 2_500;
  expect(await retention.run()).toBe(1);
  expect(await positionsIn(store)).toEqual([1]);
});

describe("while each partition is written to all the time", () => {
  const PARTITIONS = 4;
  const HISTORY = 80;
  const TICKS = 3 * HISTORY;

  /** One write to each partition and one look at the log, again and again. Partition 0 begins with a record that must
   *  stay. Returns, per partition, the records left and how often its rows were read. */
  async function writeOn(logMaxRecords: number) {
    const logMaxBytes = logMaxRecords * recordAt(0, 1, 1, 1, []).body.length;
    const { store, partitions, clock, checks, retention } = makeNode(PARTITIONS, { historyMs: HISTORY, logMaxBytes });
    for (let tick = 1; tick <= TICKS; tick++) {
      clock.nowMs = tick;
      const log = partitions.map(({ id, state }) => {
        state.vector.rise(EU, tick);
        const awaited = id === 0 && tick === 1 ? [{ actor: US, seq: 1 }] : [];
        return recordAt(tick, id, (tick - 1) * PARTITIONS + id + 1, tick, awaited);
      });
      await store.commit(commitOf({ log }));
      await retention.run();
    }
    const log = await store.readLog(0, 1e6, 1e9);
    return { checks, left: partitions.map(({ id }) => log.filter(({ partition }) => partition === id).length) };
  }

  it("reads the rows of each eight times in a history, not at each look", async () => {
    const { checks, left } = await writeOn(1e6);
    expect(checks[0]).toBe(0);
    expect(left[0]).toBe(TICKS);
    for (const count of checks.slice(1)) expect(count).toBeLessThanOrEqual((8 * TICKS) / HISTORY);
    for (const count of left.slice(1)) {
      expect(count).toBeGreaterThanOrEqual(HISTORY);
      expect(count).toBeLessThanOrEqual((HISTORY * 9) / 8 + 1);
    }
  });

  it("keeps equally much of each when the log has reached its bound in bytes", async () => {
    const heldBack = TICKS;
    const { checks, left } = await writeOn(heldBack + 3 * 40);
    const rest = left.slice(1);
    expect(Math.max(...rest) - Math.min(...rest)).toBeLessThanOrEqual(1);
    expect(Math.min(...rest)).toBeGreaterThan(0);
    expect(left.reduce((sum, count) => sum + count)).toBeLessThanOrEqual(heldBack + 3 * 40);
    for (const count of checks.slice(1)) expect(count).toBeLessThan(TICKS / 4);
  });
});

it("lets writers go on while a partition's rows are checked", () =>
  withPipeline(async (pipeline, _, { repair }) => {
    const order: string[] = [];
    const check = repair.scrub(0).then(() => order.push("checked"));
    const write = pipeline.write([put("k", "v")]).then(() => order.push("written"));
    await Promise.all([check, write]);
    expect(order).toEqual(["written", "checked"]);
  }));
