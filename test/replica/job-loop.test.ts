import { describe, expect, it } from "vitest";
import { type Dot, type Entry, HLC_ZERO, type Row } from "../../crdt/index.ts";
import { utf8 } from "../../src/kernel/bytes.ts";
import { makeActorId, type NodeId } from "../../src/kernel/ids.ts";
import type { ClientWrite } from "../../src/replica/api.ts";
import type { Accepted } from "../../src/replica/write/jobs.ts";
import type { Pipeline } from "../../src/replica/write/pipeline.ts";
import type { Env } from "../../src/runtime/env/env.ts";
import type { Store } from "../../src/storage/store.ts";
import { valuesOf } from "./cluster.ts";
import { withPipeline } from "./with-pipeline.ts";

const KEY = { bucket: "b", key: "k" };

function assign(value: string, guard?: (row: Row) => void): ClientWrite {
  const slot = { op: "assign", contentType: "text/plain", bytes: utf8(value) } as const;
  return { ...KEY, ops: [{ path: [], slot }], seen: "blind", author: "a", ...(guard && { guard }) };
}

const nextTurn = (env: Env): Promise<void> => new Promise((resolve) => env.timers.soon(resolve));

/** Far less than a commit takes here. */
const SHORT_MS = 0.01;

async function until(env: Env, isSo: () => boolean): Promise<void> {
  while (!isSo()) await new Promise<void>((resolve) => env.timers.after(SHORT_MS, resolve));
}

const registers = (row: Row | null): unknown => row && valuesOf(row).registers;

/** What a write was answered with: its dots, or why it was refused. */
function outcome([result]: (Accepted | Error)[]): unknown {
  if (result instanceof Error) return "slug" in result ? result.slug : result;
  return {
    first: result?.entry && "first" in result.entry ? result.entry.first : undefined,
    registers: result && registers(result.row),
  };
}

/** A write whose commit is under way, and one that is planned on top of it. */
async function twoWrites(
  pipeline: Pipeline,
  env: Env,
): Promise<{ first: Promise<unknown>; second: Promise<unknown>; seen: unknown[] }> {
  const seen: unknown[] = [];
  let isPlanned = false;
  let isAnswered = false;
  const plan = (): void => {
    isPlanned = true;
  };
  const first = pipeline.write([assign("one", plan)]).then((results) => {
    isAnswered = true;
    return outcome(results);
  });
  await until(env, () => isPlanned);
  const look = (row: Row): void => void seen.push({ isAnswered, registers: registers(row) });
  const second = pipeline.write([assign("two", look)]).then(outcome);
  await until(env, () => seen.length > 0);
  return { first, second, seen };
}

describe("while a commit is under way", () => {
  it("the next batch is planned on top of it, and shown to nobody before both are durable", async () => {
    await withPipeline(async (pipeline, failures, { env, image }) => {
      const { partition } = pipeline.place(KEY);
      const { first, second, seen } = await twoWrites(pipeline, env);
      expect(seen).toEqual([{ isAnswered: false, registers: ["one"] }]);
      expect(pipeline.partition(partition).state.vector.size).toBe(0);
      expect((await pipeline.rows.read(KEY))?.cells.size).toBe(0);
      expect(await first).toEqual({ first: 1, registers: ["one"] });
      expect(await second).toEqual({ first: 2, registers: ["two"] });
      expect(registers(await pipeline.rows.read(KEY))).toEqual(["two"]);
      expect(pipeline.partition(partition).state.vector.seq(pipeline.actor)).toBe(2);
      expect(pipeline.tail.after(0, 10)?.map(({ pos }) => pos)).toEqual([1, 2]);
      expect([...image().vectors.values()].map(({ seq }) => seq)).toEqual([2]);
      expect(failures).toEqual([]);
    });
  });

  it("what is planned on top is refused with it when there is no room, and the next write finds neither", async () => {
    await withPipeline(async (pipeline, failures, { env, disk }) => {
      disk.isFull = true;
      const { first, second, seen } = await twoWrites(pipeline, env);
      expect(seen.length).toBe(1);
      expect(await first).toBe("disk-full");
      disk.isFull = false;
      expect(await second).toBe("disk-full");
      expect((await pipeline.rows.read(KEY))?.cells.size).toBe(0);
      expect(outcome(await pipeline.write([assign("three")]))).toEqual({ first: 1, registers: ["three"] });
      expect(pipeline.tail.after(0, 10)?.map(({ pos }) => pos)).toEqual([1]);
      expect(failures).toEqual([]);
    });
  });

  it("what is planned on top, and all that comes later, is refused when it fails", async () => {
    await withPipeline(async (pipeline, failures, { env, disk }) => {
      disk.failNextCommit();
      const { first, second, seen } = await twoWrites(pipeline, env);
      expect(seen.length).toBe(1);
      expect([await first, await second]).toEqual(["storage-failed", "storage-failed"]);
      expect(pipeline.partition(pipeline.place(KEY).partition).state.vector.size).toBe(0);
      expect(outcome(await pipeline.write([assign("three")]))).toBe("storage-failed");
      expect(failures.length).toBe(1);
    });
  });

  it("what comes in any moment after the last job is taken, too", async () => {
    await withPipeline(async (pipeline, _, { env }) => {
      for (let moments = 0; moments < 12; moments++) {
        await pipeline.alone(async () => {});
        for (let moment = 0; moment < moments; moment++) await Promise.resolve();
        let isAnswered = false;
        void pipeline.write([assign(`value ${moments}`)]).then(() => {
          isAnswered = true;
        });
        const dueMs = env.clock.monotonicMs() + 1_000;
        await until(env, () => isAnswered || env.clock.monotonicMs() > dueMs);
        expect([moments, isAnswered]).toEqual([moments, true]);
      }
    });
  });

  it("a job that runs alone waits for it, and what comes after the job is planned after it", async () => {
    await withPipeline(async (pipeline, failures, { env }) => {
      const { vector } = pipeline.partition(pipeline.place(KEY).partition).state;
      expect(vector.size).toBe(0);
      const seqNow = (): number => pipeline.partition(pipeline.place(KEY).partition).state.vector.seq(pipeline.actor);
      const { first, second } = await twoWrites(pipeline, env);
      const alone = pipeline.alone(async () => {
        const before = seqNow();
        for (let turn = 0; turn < 5; turn++) await nextTurn(env);
        return [before, seqNow()];
      });
      let isPlanned = false;
      const third = pipeline.write([
        assign("three", () => {
          isPlanned = true;
        }),
      ]);
      expect(await first).toEqual({ first: 1, registers: ["one"] });
      expect(await second).toEqual({ first: 2, registers: ["two"] });
      expect(isPlanned).toBe(false);
      expect(await alone).toEqual([2, 2]);
      expect(outcome(await third)).toEqual({ first: 3, registers: ["three"] });
      expect(failures).toEqual([]);
    });
  });
});

describe("a write depends on the last request that a peer accepted for its record", () => {
  const actor = makeActorId("us" as NodeId, 1, 1);

  function peerRequest(seq: number): Entry {
    const request = { id: new Uint8Array(16).fill(seq), body: new Uint8Array(8) };
    const stamp = { hlc: HLC_ZERO, author: "a", suspect: false };
    return { ...KEY, actor, first: seq, adds: [], removes: [], stamp, request };
  }

  async function dependencyOfWrite(pipeline: Pipeline, write = assign("own")): Promise<Dot | undefined> {
    const [result] = await pipeline.write([write], true);
    if (result instanceof Error) throw result;
    return result?.entry && "adds" in result.entry ? result.entry.after : undefined;
  }

  it("if both share a commit, and in later commits", async () => {
    await withPipeline(async (pipeline, _, { store }) => {
      const sizes = sizesOf(store);
      const [, dependency] = await Promise.all([pipeline.receive([peerRequest(1)]), dependencyOfWrite(pipeline)]);
      expect([dependency, sizes]).toEqual([{ actor, seq: 1 }, [2]]);
      expect(await dependencyOfWrite(pipeline)).toEqual({ actor, seq: 1 });
    });
  });

  it("if the request's commit is still in flight", async () => {
    await withPipeline(async (pipeline, _, { store, env }) => {
      const sizes = sizesOf(store);
      const received = pipeline.receive([peerRequest(1)]);
      await until(env, () => sizes.length > 0);
      const { partition } = pipeline.place(KEY);
      const write = assign("own", () => expect(pipeline.partition(partition).state.vector.size).toBe(0));
      expect(await dependencyOfWrite(pipeline, write)).toEqual({ actor, seq: 1 });
      await received;
    });
  });

  it("but not on one that a full disk refused", async () => {
    await withPipeline(async (pipeline, _, { disk }) => {
      await pipeline.receive([peerRequest(1)]);
      disk.isFull = true;
      await expect(pipeline.receive([peerRequest(2)])).rejects.toMatchObject({ slug: "disk-full" });
      disk.isFull = false;
      expect(await dependencyOfWrite(pipeline)).toEqual({ actor, seq: 1 });
    });
  });
});

/** Counts the log records of each commit. */
function sizesOf(store: Store): number[] {
  const sizes: number[] = [];
  const commit = store.commit.bind(store);
  store.commit = (parts) => {
    sizes.push(parts.log.length);
    return commit(parts);
  };
  return sizes;
}

describe("when a commit has ended", () => {
  it("what its writers write next shares a commit with what waited", async () => {
    await withPipeline(async (pipeline, failures, { env, store }) => {
      const sizes = sizesOf(store);
      const { first, second } = await twoWrites(pipeline, env);
      await first;
      const third = pipeline.write([assign("three")]).then(outcome);
      expect(await second).toEqual({ first: 2, registers: ["two"] });
      expect(await third).toEqual({ first: 3, registers: ["three"] });
      expect(sizes).toEqual([1, 2]);
      expect(failures).toEqual([]);
    });
  });
});

describe("many writers at once", () => {
  /** What happens first when these are written at once, and one more in each turn of the loop when `othersCome`. */
  async function orderOf(jobs: readonly (readonly ClientWrite[])[], othersCome: boolean): Promise<string[]> {
    const order: string[] = [];
    await withPipeline(async (pipeline, failures, { store, env }) => {
      const commit = store.commit.bind(store);
      store.commit = (parts) => {
        order.push("commit");
        return commit(parts);
      };
      const write = (requests: readonly ClientWrite[]) => pipeline.write(requests).then(() => order.push("answer"));
      const written = jobs.map(write);
      while (othersCome && !order.includes("answer")) {
        await nextTurn(env);
        written.push(write([assign("more")]));
      }
      await Promise.all(written);
      expect(failures).toEqual([]);
    });
    return order.slice(0, 3);
  }

  it.each([
    ["of as many writers as may share one", 64, 1, false],
    ["of large batches", 4, 400, false],
    ["while others come", 64, 1, true],
  ])(
    "a full commit that waits for the disk goes before the writers of the last one are answered: %s",
    async (...at) => {
      const [, jobs, requests, othersCome] = at;
      const each = Array.from({ length: requests }, (_, i) => assign(`${i}`));
      const order = await orderOf(
        Array.from({ length: jobs }, () => each),
        othersCome,
      );
      expect(order).toEqual(["commit", "commit", "answer"]);
    },
  );

  it.each([
    [16, [16]],
    [64, [32, 32]],
    [90, [45, 45]],
  ])("take turns: one half is planned while the other is written (%i)", async (writers, expected) => {
    await withPipeline(async (pipeline, failures, { store }) => {
      const sizes = sizesOf(store);
      await Promise.all(Array.from({ length: writers }, (_, i) => pipeline.write([assign(`${i}`)])));
      expect(sizes).toEqual(expected);
      expect(failures).toEqual([]);
    });
  });
});
