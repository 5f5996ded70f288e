import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, describe, expect, it } from "vitest";
import { fnv1a } from "../../src/kernel/hashing.ts";
import type { ActorId } from "../../src/kernel/ids.ts";
import { Connection } from "../../src/storage/sqlite/connection.ts";
import { openSqliteStore } from "../../src/storage/sqlite/store.ts";
import { commitOf, type LogRecord, type Store, type VectorEntry } from "../../src/storage/store.ts";
import { EU, recordOf, rowOf, US } from "../../src/storage/store-subject.test-kit.ts";

// What only the SQLite store has: a log that memtables are flushed into, and files of earlier versions.

const made: string[] = [];
afterAll(async () => {
  for (const dataDir of made) await rm(dataDir, { recursive: true, force: true });
});

async function newDir(): Promise<string> {
  const dataDir = await mkdtemp(join(tmpdir(), "starling-settling-"));
  made.push(dataDir);
  return dataDir;
}

const open = (dataDir: string): Promise<Store> => openSqliteStore({ dataDir, nowMs: () => 0 });

async function withRaw<T>(dataDir: string, run: (connection: Connection) => Promise<T>): Promise<T> {
  const connection = await Connection.open(join(dataDir, "data.db"), "create");
  try {
    return await run(connection);
  } finally {
    await connection.close();
  }
}

const countOf = (dataDir: string, table: string): Promise<number> =>
  withRaw(dataDir, async (raw) => (await raw.one<{ n: number }>(`SELECT count(*) AS n FROM ${table}`)).n);

const PARTITIONS = 7;
const ACTORS: readonly ActorId[] = [EU, US];

/** Ordinary commits of a few records each, as a node makes them. */
function* plainCommits(count: number, bodyBytes: number): Generator<{ log: LogRecord[]; vectors: VectorEntry[] }> {
  const seqs = new Map<string, number>();
  let pos = 0;
  for (let n = 0; n < count; n++) {
    const log: LogRecord[] = [];
    for (let i = 0; i <= n % 40; i++) {
      pos += 1;
      const partition = (pos * 5) % PARTITIONS;
      const actor = ACTORS[pos % 3 === 0 ? 1 : 0] as ActorId;
      const first = (seqs.get(`${partition} ${actor}`) ?? 0) + 1;
      seqs.set(`${partition} ${actor}`, first);
      const body = new Uint8Array(bodyBytes).fill(pos);
      log.push(recordOf(pos, { partition, actor, first, body, awaits: pos % 500 === 0 }));
    }
    const vectors = log.map(({ partition, actor, last }) => ({ partition, actor, seq: last }));
    yield { log, vectors };
  }
}

/** Comparing some MB byte by byte takes minutes. */
const short = (records: readonly LogRecord[]): object[] =>
  records.map(({ body, ...rest }) => ({ ...rest, body: `${body.length} of ${body[0]}, hash ${fnv1a(body)}` }));

describe("a log that is flushed now and then", () => {
  it.each([
    ["many small records", 260, 3],
    ["large ones", 40, 10_000],
  ])(
    "reads as one, by position and by actor, in this life and the next: %s",
    { timeout: 60_000 },
    async (_, count, bytes) => {
      const dataDir = await newDir();
      let store = await open(dataDir);
      const all: LogRecord[] = [];
      const vectors = new Map<string, number>();
      for (const commit of plainCommits(count, bytes)) {
        await store.commit(commitOf(commit));
        all.push(...commit.log);
        // Some of it lies in the file, and the rest in a memtable.
        if (commit.log.length === 30) await store.placeRows();
        for (const { partition, actor, seq } of commit.vectors) vectors.set(`${partition} ${actor}`, seq);
      }
      for (const life of ["this", "the next"]) {
        for (const [limit, maxBytes] of [
          [97, Number.POSITIVE_INFINITY],
          [5_000, 500],
        ] as const) {
          const read: LogRecord[] = [];
          for (let from = 0; ; from = read.at(-1)?.pos ?? 0) {
            const more = await store.readLog(from, limit, maxBytes);
            if (more.length === 0) break;
            read.push(...more);
          }
          expect(read.length, life).toBe(all.length);
          expect(short(read)).toEqual(short(all));
        }
        for (let partition = 0; partition < PARTITIONS; partition++)
          for (const actor of ACTORS) {
            const own = all.filter((record) => record.partition === partition && record.actor === actor);
            expect(short(await store.readLogOf(partition, actor, 1, 5_000, Number.POSITIVE_INFINITY))).toEqual(
              short(own),
            );
            const seq = own[own.length >> 1]?.first ?? 0;
            expect(short(await store.readLogOf(partition, actor, seq, 3, Number.POSITIVE_INFINITY))).toEqual(
              short(own.slice(own.length >> 1, (own.length >> 1) + 3)),
            );
          }
        const state = await store.load();
        expect(new Map(state.vectors.map(({ partition, actor, seq }) => [`${partition} ${actor}`, seq]))).toEqual(
          vectors,
        );
        expect(state.lastPos).toBe(all.length);
        expect(short(state.awaiting)).toEqual(short(all.filter(({ awaits }) => awaits)));
        expect((await store.logSize()).records).toBe(all.length);
        await store.close();
        store = await open(dataDir);
      }
      await store.close();
    },
  );
});

// As version 1 of the schema wrote it, row for row, on 2026-12-18.
const OLD_LOG = `
  DROP TABLE log; DROP TABLE recent;
  CREATE TABLE log (pos INTEGER PRIMARY KEY, partition INTEGER NOT NULL, actor INTEGER NOT NULL, first INTEGER NOT NULL,
    last INTEGER NOT NULL, awaits INTEGER NOT NULL, sealed BLOB NOT NULL) STRICT;
  CREATE UNIQUE INDEX log_by_actor ON log (partition, actor, first);
  CREATE INDEX log_awaiting ON log (pos) WHERE awaits = 1;
  INSERT INTO log VALUES (3, 0, 1, 3, 3, 1, x'D2F4238700308056FEBC7842FFFFFFFFFF0303030303030303030303030303030315151515151515151515151515151515656E7472792033');
  INSERT INTO log VALUES (5, 2, 2, 1, 4, 0, x'D20FD26700508056FEBC784200000000010505050505050505050505050505050523232323232323232323232323232323656E7472792035');
  INSERT INTO log VALUES (6, 0, 1, 6, 6, 0, x'FC79FF6100608056FEBC78420000000000060606060606060606060606060606062A2A2A2A2A2A2A2A2A2A2A2A2A2A2A2A');
  PRAGMA user_version = 1`;

describe("a data directory of schema version 1", () => {
  const records = [
    recordOf(3, { awaits: true, recordDelta: -1, slot: 2 ** 32 - 1 }),
    recordOf(5, { partition: 2, actor: US, first: 1, last: 4, recordDelta: 1 }),
    recordOf(6, { body: new Uint8Array(0) }),
  ];

  async function oldDir(): Promise<string> {
    const dataDir = await newDir();
    const store = await open(dataDir);
    await store.commit(commitOf({ log: records, rows: [rowOf("b", "k", "v")], settings: [{ name: "n", value: "v" }] }));
    await store.close();
    await withRaw(dataDir, (raw) => raw.exec(OLD_LOG));
    return dataDir;
  }

  it("has its log after the start, and goes on", async () => {
    const dataDir = await oldDir();
    const store = await open(dataDir);
    expect(await store.readLog(0, 9, 999)).toEqual(records);
    expect((await store.load()).awaiting).toEqual(records.slice(0, 1));
    expect(await store.logSize()).toEqual({ records: 3, bytes: 14, oldestAtMs: 1_700_000_000_003 });
    await store.commit(commitOf({ log: [recordOf(7)] }));
    expect(await store.readLogOf(0, EU, 6, 9, 999)).toEqual([records[2], recordOf(7)]);
    await store.close();
  });

  it("with a damaged record is left as it was", async () => {
    const dataDir = await oldDir();
    await withRaw(dataDir, (raw) => raw.exec("UPDATE log SET first = 2 WHERE pos = 5"));
    await expect(open(dataDir)).rejects.toThrow("the log from position 5 to 5 is damaged");
    expect(await countOf(dataDir, "log")).toBe(3);
    expect(await withRaw(dataDir, (raw) => raw.one("PRAGMA user_version"))).toEqual({ user_version: 1 });
  });
});

// Two commits as 09f2954 wrote them into the table `recent`: one with a record, and one with a record and a row.
const RECENT = `INSERT INTO recent VALUES
  (1, x'210D3AE7100000000000000001000000000000000000004000000000000000400000000000000040000000000000004000208056FEBC78420000000000000000010000000700000006020202020202020202020202020202020E0E0E0E0E0E0E0E0E0E0E0E0E0E0E0E656E7472792032'),
  (2, x'751C76EE100000000000000001000000000000000000084000000000000008400000000000000840000000000000084000308056FEBC784200000000000000000100000007000000060303030303030303030303030303030315151515151515151515151515151515656E74727920330162016BFC989D85080001760C000000')`;

describe("the last commits of a version without a commit log", () => {
  async function oldDir(): Promise<string> {
    const dataDir = await newDir();
    const store = await open(dataDir);
    await store.commit(commitOf({ log: [recordOf(1)], vectors: [{ partition: 0, actor: EU, seq: 1 }] }));
    await store.close();
    await withRaw(dataDir, (raw) => raw.exec(RECENT));
    return dataDir;
  }

  it("are there before and after the first flush, once each", async () => {
    const dataDir = await oldDir();
    for (const _life of ["first", "second"]) {
      const store = await open(dataDir);
      expect(await store.readRows([rowOf("b", "k", "")], Infinity)).toEqual([rowOf("b", "k", "v")]);
      expect(await store.readLog(0, 9, 999)).toEqual([1, 2, 3].map((pos) => recordOf(pos)));
      expect(await store.load()).toMatchObject({ lastPos: 3, vectors: [{ partition: 0, actor: EU, seq: 3 }] });
      expect((await store.logSize()).records).toBe(3);
      await store.close();
      expect(await countOf(dataDir, "recent")).toBe(0);
    }
  });

  it.each(["sealed = substr(sealed, 1, length(sealed) - 1)", "id = id + 2", "sealed = x''"])(
    "refuse a start if they are damaged: %s",
    async (change) => {
      const dataDir = await oldDir();
      await withRaw(dataDir, (raw) => raw.exec(`UPDATE recent SET ${change}`));
      await expect(open(dataDir)).rejects.toThrow("the newest part of the log is damaged");
    },
  );
});
