import {
  cpSync,
  existsSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  truncateSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setImmediate as endOfTurn } from "node:timers/promises";
import { afterAll, afterEach, beforeAll, describe, expect, it } from "vitest";
import { NOTHING_SAVED } from "../../src/core/raft/core.ts";
import { seededRng } from "../../src/kernel/rng.ts";
import { checkDataDir } from "../../src/runtime/env/real/store-folders.ts";
import { openMemoryStore } from "../../src/storage/memory/store.ts";
import { decodeFrames, encodeFrame } from "../../src/storage/sqlite/commit-log/frames.ts";
import { Connection } from "../../src/storage/sqlite/connection.ts";
import { openSqliteRaft } from "../../src/storage/sqlite/raft-store.ts";
import { peekSettings } from "../../src/storage/sqlite/read-settings.ts";
import { openSqliteStore } from "../../src/storage/sqlite/store.ts";
import { readCounter } from "../../src/storage/sqlite/write-counter.ts";
import { commitOf, type Store } from "../../src/storage/store.ts";
import { bytesOf, EU, recordOf, rowOf, rowsInSlots, US } from "../../src/storage/store-subject.test-kit.ts";
import { seedsFor } from "../seed.ts";

// The commit log that a node's stores share, and the memtables between it and SQLite.

const NEVER_MS = 3_600_000;
const POLL = { timeout: 30_000, interval: 10 };
const made: string[] = [];
const opened: Store[] = [];

async function closeAllStores(): Promise<void> {
  for (const store of opened.splice(0).reverse()) await store.close();
}

afterEach(async () => {
  await closeAllStores();
  for (const dir of made.splice(0)) rmSync(dir, { recursive: true, force: true });
});

function newDir(): string {
  made.push(mkdtempSync(join(tmpdir(), "starling-behind-")));
  return made.at(-1) as string;
}

async function open(nodeDir: string, shard?: string, flushAfterMs = NEVER_MS): Promise<Store> {
  const dataDir = shard ? join(nodeDir, "shards", shard) : nodeDir;
  const store = await openSqliteStore({ dataDir, nodeDir, isSmall: !!shard, nowMs: () => 0, flushAfterMs });
  opened.push(store);
  return store;
}

/** The directory as a kill would leave it now. */
function killed(nodeDir: string): string {
  const copy = newDir();
  cpSync(nodeDir, copy, { recursive: true });
  return copy;
}

function segmentsOf(nodeDir: string): string[] {
  const folder = join(nodeDir, "commits");
  return readdirSync(folder)
    .filter((name) => name.endsWith(".seg"))
    .map((name) => join(folder, name));
}

async function askFile(dataDir: string, sql: string): Promise<unknown> {
  const raw = await Connection.open(join(dataDir, "data.db"), "read");
  return Object.values(await raw.one<object>(sql).finally(() => raw.close()))[0];
}

const put = (store: Store, key: string, value: string) => store.commit(commitOf({ rows: [rowOf("b", key, value)] }));

async function keysOf(store: Store): Promise<string[]> {
  return (await store.scanKeys({ bucket: "b", prefix: "", limit: 1e6, maxBytes: 2 ** 30 })).map(({ key }) => key);
}

/** A killed node whose commit log has the keys "a", "b" and "c", and whose file has "flushed". */
async function killedWithThree(): Promise<string> {
  const nodeDir = newDir();
  const store = await open(nodeDir);
  await put(store, "flushed", "in the file");
  await store.placeRows();
  for (const key of ["a", "b", "c"]) await put(store, key, `value of ${key}`);
  return killed(nodeDir);
}

function flipIn(nodeDir: string, text: string): void {
  const [segment = ""] = segmentsOf(nodeDir);
  const bytes = readFileSync(segment);
  bytes.write("!", bytes.indexOf(text));
  writeFileSync(segment, bytes);
}

function truncateAt(nodeDir: string, text: string): void {
  const [segment = ""] = segmentsOf(nodeDir);
  truncateSync(segment, readFileSync(segment).indexOf(text));
}

describe("a start after a kill", () => {
  it("finds every part of the commits of all stores, which their files lack", async () => {
    const nodeDir = newDir();
    const shards = [undefined, "h.0", "h.1"];
    const place = { bucket: "b", key: "k", atMs: 5 };
    for (const shard of shards) {
      const store = await open(nodeDir, shard);
      await store.commit(commitOf({ rows: [rowOf("b", "gone", "1")], log: [recordOf(1)] }));
      await store.commit(
        commitOf({
          rows: [rowOf("b", "gone", null), rowOf("b", "k", `of ${shard}`), rowOf("other", "ü", "")],
          log: [recordOf(2, { actor: US })],
          vectors: [{ partition: 0, actor: US, seq: 2 }],
          deletions: [{ ...place, body: bytesOf("who") }],
          journal: [{ ...place, seq: 1, body: bytesOf("what") }],
          settings: [{ name: "name", value: `${shard}` }],
        }),
      );
    }
    const left = killed(nodeDir);
    expect(await askFile(left, "SELECT count(*) FROM rows")).toBe(0);
    for (const shard of shards) {
      const store = await open(left, shard);
      expect(await store.readRows([place, rowOf("b", "gone", ""), rowOf("other", "ü", "")], Infinity)).toEqual([
        rowOf("b", "k", `of ${shard}`),
        undefined,
        rowOf("other", "ü", ""),
      ]);
      expect(await store.load()).toMatchObject({
        lastPos: 2,
        lastJournalSeq: 1,
        vectors: [{ partition: 0, actor: US, seq: 2 }],
        settings: new Map([["name", `${shard}`]]),
      });
      expect((await store.readLog(0, 9, 999)).map(({ actor }) => actor)).toEqual([EU, US]);
      expect(await store.readDeletion(place)).toEqual(bytesOf("who"));
    }
    await closeAllStores();
    expect(segmentsOf(left)).toEqual([]);
  });

  it("replays no commit that the file has, also after a second kill", async () => {
    const nodeDir = newDir();
    let store = await open(nodeDir);
    let left = nodeDir;
    for (const pos of [1, 3]) {
      await store.commit(commitOf({ log: [recordOf(pos)] }));
      await store.placeRows();
      await store.commit(commitOf({ log: [recordOf(pos + 1)] }));
      left = killed(left);
      store = await open(left);
    }
    expect((await store.readLog(0, 9, 999)).map(({ pos }) => pos)).toEqual([1, 2, 3, 4]);
    expect((await store.logSize()).records).toBe(4);
  });

  it("passes over a torn last frame", async () => {
    const left = await killedWithThree();
    flipIn(left, "value of c");
    expect(await keysOf(await open(left))).toEqual(["a", "b", "flushed"]);
  });

  it.each([
    ["a bad frame before a sound one", (left: string) => flipIn(left, "value of b")],
    ["a truncated segment", (left: string) => truncateAt(left, "value of b")],
    ["a missing segment", (left: string) => rmSync(segmentsOf(left)[0] as string)],
    ["a missing folder", (left: string) => rmSync(join(left, "commits"), { recursive: true })],
  ])("refuses %s, until the operator discards the log; and discards it only once", async (_, damage) => {
    const left = await killedWithThree();
    damage(left);
    for (const _attempt of [1, 2]) await expect(open(left)).rejects.toThrow(/commit log in .* is damaged.*"discard"/);
    writeFileSync(join(left, "commits", "discard"), "");
    const store = await open(left);
    expect(await keysOf(store)).toEqual(["flushed"]);
    await put(store, "later", "");
    expect(await keysOf(await open(killed(left)))).toEqual(["flushed", "later"]);
  });

  it("refuses a file that is older than the commits which the log still has", async () => {
    const nodeDir = newDir();
    const store = await open(nodeDir, undefined, 20);
    await put(store, "a", "first value");
    const early = killed(nodeDir);
    const [first] = segmentsOf(nodeDir);
    await put(store, "b", "");
    await expect.poll(() => segmentsOf(nodeDir).includes(first as string), POLL).toBe(false);
    rmSync(join(early, "commits"), { recursive: true });
    await expect.poll(() => segmentsOf(nodeDir).length, POLL).toBe(1);
    cpSync(join(nodeDir, "commits"), join(early, "commits"), { recursive: true });
    await expect(open(early)).rejects.toThrow("it lacks commits of");
  });

  it("refuses a commit log that is older than the file", async () => {
    const nodeDir = newDir();
    const store = await open(nodeDir);
    await put(store, "a", "");
    const early = killed(nodeDir);
    for (const key of ["b", "c"]) await put(store, key, "");
    await store.placeRows();
    await put(store, "d", "");
    const left = killed(nodeDir);
    cpSync(join(early, "commits"), join(left, "commits"), { recursive: true });
    await expect(open(left)).rejects.toThrow("it is older than");
  });

  it("refuses a commit log without its newest segment, although the earlier ones are complete", async () => {
    const left = await killedWithThree();
    await put(await open(left), "d", "");
    await expect.poll(() => readCounter(join(left, "commits.mark")), POLL).toBe(2);
    const again = killed(left);
    const [, newest = ""] = segmentsOf(again).sort();
    for (const lose of [truncateSync, rmSync]) {
      lose(newest);
      await expect(open(again)).rejects.toThrow("its newest file, 00000002-*.seg, is missing or empty");
    }
  });

  it("reads the segments of f0dddec, and continues them with its own", async () => {
    const left = await killedWithThree();
    for (const path of segmentsOf(left)) renameSync(path, path.replace(/seg$/, "log"));
    for (const name of ["commits.mark", "writes.mark"]) rmSync(join(left, name), { force: true });
    const raw = await Connection.open(join(left, "data.db"), "write");
    await raw.exec("PRAGMA user_version = 3; DELETE FROM counters WHERE name = 'writes'").finally(() => raw.close());
    const store = await open(left);
    await put(store, "d", "");
    expect(await keysOf(await open(killed(left)))).toEqual(["a", "b", "c", "d", "flushed"]);
    await store.close();
    expect(readdirSync(join(left, "commits"))).toEqual(["lock.db"]);
  });

  it("finds no file that a cleaner of logs or temporary files would take", async () => {
    const names = readdirSync(await killedWithThree(), { recursive: true, encoding: "utf8" });
    expect(names.filter((name) => /log|te?mp|bak|old|~/.test(name))).toEqual([]);
  });

  it("gives a new file in the old one's place nothing of that one", async () => {
    const left = await killedWithThree();
    for (const name of readdirSync(left)) if (/^data\.db|^writes\.mark/.test(name)) rmSync(join(left, name));
    const store = await open(left);
    expect(await keysOf(store)).toEqual([]);
    await store.close();
    expect(segmentsOf(left)).toEqual([]);
  });

  it("keeps the commits of a shard that is not opened, and drops those of one that is gone", async () => {
    const nodeDir = newDir();
    for (const shard of ["h.0", "h.1"]) await put(await open(nodeDir, shard), "k", shard);
    const left = killed(nodeDir);
    rmSync(join(left, "shards", "h.1"), { recursive: true });
    const store = await open(left);
    for (let n = 0; n < 20; n++) await put(store, `${n}`, "x".repeat(30_000));
    await store.close();
    await open(left);
    expect(await keysOf(await open(left, "h.0"))).toEqual(["k"]);
    await closeAllStores();
    expect(segmentsOf(left)).toEqual([]);
  });
});

describe("a file that is missing or older", () => {
  const SHARD = join("shards", "h.0");
  const IDENTITY = { cluster: "birds", node: "eu", instance: "a".repeat(32) };
  const root = mkdtempSync(join(tmpdir(), "starling-lost-"));
  const copyOf = (name: string): string => join(root, name);
  afterAll(() => rmSync(root, { recursive: true }));

  /** Copies of one node: "crashed-N" during its Nth run, and "stopped-N" after it. Each run has writes that only the WALs hold. */
  beforeAll(async () => {
    const nodeDir = copyOf("node");
    for (const run of [1, 2, 3]) {
      const stores = [await open(nodeDir), await open(nodeDir, "h.0")];
      const raft = await openSqliteRaft(nodeDir);
      if (run === 1) await raft.create(IDENTITY, NOTHING_SAVED);
      await raft.load();
      for (const store of stores) await put(store, `${run}`, "").then(() => store.placeRows());
      cpSync(nodeDir, copyOf(`crashed-${run}`), { recursive: true });
      await raft.close();
      await closeAllStores();
      cpSync(nodeDir, copyOf(`stopped-${run}`), { recursive: true });
    }
  });

  const STATES = [
    // The state, what is lost, the copy that replaces it, and the file that is named.
    ["crashed-3", "-wal", null, "-wal is missing or empty"],
    ["crashed-3", "", null, " is missing or empty"],
    ["crashed-3", "*", null, " is missing or empty"],
    ["stopped-3", "*", null, " is missing or empty"],
    ["crashed-3", "-wal", "crashed-2", "-wal is older"],
    ["crashed-3", "", "stopped-1", " is older than"],
    ["stopped-3", "", "stopped-2", " is older than"],
  ] as const;
  const cases = ["data.db", join(SHARD, "data.db"), "consensus.sqlite"].flatMap((file) =>
    STATES.map(([state, end, older, named]) => ({ file, state, end, older, named })),
  );

  it.each([
    ...cases,
    { file: join(SHARD, "data.db"), state: "crashed-1", end: "-wal", older: null, named: "-wal is missing" },
  ])(
    "$file$end of $state, replaced by $older: the node names it, and starts once it is back",
    async ({ file, state, end, older, named }) => {
      const left = killed(copyOf(state));
      const lost = (end === "*" ? ["", "-wal", "-shm"] : [end])
        .map((one) => file + one)
        .filter((name) => existsSync(join(left, name)));
      for (const name of lost) older ? cpSync(join(copyOf(older), name), join(left, name)) : rmSync(join(left, name));
      for (const _attempt of [1, 2]) await expect(checkDataDir(left)).rejects.toThrow(join(left, file) + named);
      for (const name of lost) cpSync(join(copyOf(state), name), join(left, name));
      await checkDataDir(left);
      for (const shard of [undefined, "h.0"]) expect(await keysOf(await open(left, shard))).toContain(state.at(-1));
    },
  );

  it("keeps a store from opening, until the operator deletes the counter that the message names", async () => {
    const left = killed(copyOf("crashed-3"));
    rmSync(join(left, "data.db-wal"));
    await expect(open(left)).rejects.toThrow(`delete ${join(left, "writes.mark")}`);
    rmSync(join(left, "writes.mark"));
    expect(await keysOf(await open(left))).toEqual(["1", "2"]);
  });

  it.each([
    ["the Raft log", /^consensus\./],
    ["the shards", /^shards$/],
    ["the counters", /\.mark$/],
    ["everything", /./],
  ])("is no reason to refuse a directory from which %s was removed as a whole", async (_, removed) => {
    const left = killed(copyOf("crashed-3"));
    for (const name of readdirSync(left)) if (removed.test(name)) rmSync(join(left, name), { recursive: true });
    await checkDataDir(left);
    await open(left);
  });
});

describe("the commit log", () => {
  it("raises the schema version only while the file depends on it", async () => {
    const nodeDir = newDir();
    const store = await open(nodeDir);
    await put(store, "k", "v");
    expect(await askFile(nodeDir, "PRAGMA user_version")).toBe(4);
    await store.close();
    expect(await askFile(nodeDir, "PRAGMA user_version")).toBe(2);
    expect(await askFile(nodeDir, "SELECT count(*) FROM rows")).toBe(1);
    expect(segmentsOf(nodeDir)).toEqual([]);
  });

  it("gives a command the newest settings beside a running node, after a kill and after a stop", async () => {
    const nodeDir = newDir();
    const [store, shard] = [await open(nodeDir), await open(nodeDir, "h.0")];
    const set = (at: Store, name: string, value: string) => at.commit(commitOf({ settings: [{ name, value }] }));
    for (const name of ["kept", "changed"]) await set(store, name, "flushed");
    await store.placeRows();
    for (const value of ["older", "newest"]) await set(store, "changed", value);
    for (let n = 0; n < 5; n++) await set(shard, "changed", "of a shard");
    const expected = new Map(Object.entries({ kept: "flushed", changed: "newest" }));
    for (const dir of [nodeDir, killed(nodeDir)]) expect(await peekSettings(dir)).toEqual(expected);
    await closeAllStores();
    rmSync(join(nodeDir, "commits"), { recursive: true });
    expect(await peekSettings(nodeDir)).toEqual(expected);
  });

  it("makes the commits of eight shards durable in one write", async () => {
    const nodeDir = newDir();
    const shards: Store[] = [];
    for (let n = 0; n < 8; n++) shards.push(await open(nodeDir, `h.${n}`));
    for (const shard of shards) await put(shard, "first", "");
    const [segment = ""] = segmentsOf(nodeDir);
    const secret = readFileSync(segment).toString("latin1", 0, 6);
    const frames = (): number => readFileSync(segment, "latin1").split(secret).length;
    const before = frames();
    await Promise.all(shards.map((shard) => put(shard, "second", "")));
    expect(frames() - before).toBe(1);
  });

  it("keeps its limit although quiet shards have a commit in each segment", async () => {
    const nodeDir = newDir();
    const store = await open(nodeDir);
    await put(await open(nodeDir, "h.0"), "k", "quiet");
    const [first] = segmentsOf(nodeDir);
    let bytesMax = 0;
    for (let n = 0; n < 200; n++) {
      await put(store, "k", "x".repeat(2 ** 20));
      if (n % 8 === 7) await put(await open(nodeDir, `h.${n}`), "k", "quiet");
      const sizes = segmentsOf(nodeDir).map((path) => statSync(path, { throwIfNoEntry: false })?.size ?? 0);
      bytesMax = Math.max(
        bytesMax,
        sizes.reduce((sum, size) => sum + size),
      );
    }
    // Writes go on while the quiet shards flush. Without those flushes, all 200 MiB would stay.
    expect(bytesMax).toBeLessThan(170 * 2 ** 20);
    expect(segmentsOf(nodeDir)).not.toContain(first);
    expect(await askFile(join(nodeDir, "shards", "h.0"), "SELECT count(*) FROM rows")).toBe(1);
  }, 60_000);

  it("takes no copy of a frame inside a value for a frame", () => {
    const frameOf = (payload: Buffer, offset: number): Buffer =>
      encodeFrame([{ kind: "commit", stream: 1, seq: 1, payload }], 77, offset, Buffer.alloc(0));
    const first = frameOf(Buffer.from("first"), 0);
    const torn = frameOf(Buffer.concat([first, Buffer.from("end")]), first.length).subarray(0, -1);
    const { entries, damagedAt } = decodeFrames(Buffer.concat([first, torn]), 77);
    expect([entries.length, damagedAt]).toEqual([1, null]);
  });
});

describe("reads beside memtables", () => {
  it.each(seedsFor("memtables", { gate: 3, all: 4 }))(
    "answer as the store in memory does, whenever a flush comes (seed %i)",
    async (seed) => {
      const rng = seededRng(seed);
      const stores = [await open(newDir()), openMemoryStore({})];
      const keyOf = (): string => `${["a", "b/", "\u{10000}", "\uE000"][rng.below(4)]}${rng.below(500)}`;
      const same = async (read: (store: Store) => Promise<unknown>): Promise<void> => {
        const [found, expected] = await Promise.all(stores.map(read));
        expect(found).toEqual(expected);
      };
      for (let step = 0; step < 60; step++) {
        const deletedShare = rng.below(4) === 0 ? 9 : 2;
        const rows = Array.from({ length: rng.below(300) }, () =>
          rowOf("b", keyOf(), rng.below(10) < deletedShare ? null : "v".repeat(rng.below(40))),
        );
        for (const store of stores) await store.commit(commitOf({ rows }));
        if (rng.below(8) === 0) void stores[0]?.placeRows();
        const range = { bucket: "b", prefix: keyOf().slice(0, 2 * rng.below(2)), limit: 1 + rng.below(80) };
        const bounded = { ...range, maxBytes: 1 + rng.below(2_000), ...(rng.below(2) === 0 && { after: keyOf() }) };
        await same((store) => store.scanKeys(bounded));
        await same((store) => store.scanKeys({ ...bounded, isReverse: true }));
        const from = rng.below(60) * 2 ** 26;
        await same((store) => rowsInSlots(store, from, from + 2 ** 26));
        const keys = Array.from({ length: 20 }, () => rowOf("b", keyOf(), ""));
        await same((store) => store.readRows(keys, Infinity));
      }
    },
  );

  it("are flushed when their small commits free much of the file", async () => {
    const nodeDir = newDir();
    const store = await open(nodeDir);
    await store.commit(commitOf({ rows: [rowOf("b", "k", "small")], freedBytes: 2 ** 30 }));
    await expect.poll(() => askFile(nodeDir, "SELECT count(*) FROM rows"), POLL).toBe(1);
  });

  it("need no flush for scans, leaves, the log and a count of conflicts", async () => {
    const nodeDir = newDir();
    const store = await open(nodeDir);
    await store.commit(commitOf({ rows: [rowOf("b", "k", "v")], log: [recordOf(1)] }));
    expect(await keysOf(store)).toEqual(["k"]);
    expect(await rowsInSlots(store, 0, 2 ** 32)).toEqual([rowOf("b", "k", "v")]);
    expect(await store.readLogOf(0, EU, 1, 9, 999)).toEqual([recordOf(1)]);
    expect(await store.countConflicts()).toBe(0);
    expect(await askFile(nodeDir, "SELECT count(*) FROM rows")).toBe(0);
  });

  it("see each commit whole, while flushes and commits that are too large for a memtable come between", async () => {
    const store = await open(newDir(), "h.0", 1);
    const keys = ["a", "b", "c"];
    let committed = 0;
    const write = async (): Promise<void> => {
      for (let n = 1; n <= 200; n++) {
        // Each commit changes two of three keys, so that a read takes some from the file.
        const rows = keys.filter((_, i) => i !== n % 3).map((key) => rowOf("b", key, `${n}`));
        if (n % 20 === 0) rows.push(rowOf("large", "k", new Uint8Array(2 ** 21)));
        await store.commit(commitOf({ rows }));
        committed = n;
      }
    };
    const read = async (rowsNow: () => Promise<({ body: Uint8Array | null } | undefined)[]>): Promise<void> => {
      while (committed < 200) {
        const before = committed;
        const seen = (await rowsNow()).map((row) => Number(Buffer.from(row?.body ?? []).toString()));
        const newest = Math.max(...seen);
        if (before >= 2) expect(seen.toSorted((a, b) => a - b)).toEqual([newest - 1, newest, newest]);
        expect(Math.max(newest, 0)).toBeGreaterThanOrEqual(before);
        await endOfTurn();
      }
    };
    await Promise.all([
      write(),
      read(() =>
        store.readRows(
          keys.map((key) => ({ bucket: "b", key })),
          Infinity,
        ),
      ),
      read(() => store.scanKeys({ bucket: "b", prefix: "", limit: 9, maxBytes: 99 })),
    ]);
  });
});
