import { readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { DatabaseSync } from "node:sqlite";
import { fileURLToPath } from "node:url";
import { build } from "rolldown";
import sqlite3 from "sqlite3";
import { afterEach, describe, expect, onTestFinished, test, vi } from "vitest";
import type { Change, Edit, FileBytes } from "../../../src/client/offline/device.ts";
import { connect, openOffline } from "../../../src/client/offline/index.ts";
import { driverOf } from "../../../src/client/offline/sqlite/drivers.ts";
import { openSqlite, type SqliteDatabase, type SqlValue } from "../../../src/client/offline/sqlite/index.ts";
import { decode, encode } from "../../../src/client/offline/storage/index.ts";
import { checkStorage } from "../../../src/client/offline/test-kit/index.ts";
import { likeReactNative } from "../react-native.ts";
import { connectionTo, newFile } from "./sqlite-files.ts";

const CHECKS = 16;
const MIB = 1 << 20;

afterEach(() => void vi.unstubAllGlobals());

const add = (name: string, files?: Edit["files"]): Change => [
  "queue",
  undefined,
  { name, parts: [], seen: "", counted: 0, atMs: 0, files },
];

test("a synchronous driver lets timers run between its statements", async () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const all = vi.fn(() => [vi.advanceTimersByTime(10)]);
  const driver = driverOf({ prepare: () => ({ all, run() {} }), close() {} });
  for (let done = 0; done < 5; done++) await driver.query("SELECT 1", []);
  const next = driver.query("SELECT 1", []);
  expect([all.mock.calls.length, vi.getTimerCount()]).toEqual([5, 1]);
  await vi.runAllTimersAsync();
  expect(await next).toHaveLength(1);
});

describe("the test kit", () => {
  const withDriver = async (open: (file: string) => SqliteDatabase): Promise<void> => {
    const file = newFile();
    expect(await checkStorage(() => openSqlite(open(file)))).toHaveLength(CHECKS);
  };

  test("passes SQLite through sqlite3", () => withDriver((file) => new sqlite3.Database(file)));

  test("passes node:sqlite", () => withDriver((file) => new DatabaseSync(file)));

  test("passes the shape of expo-sqlite, with the classes of React Native", () => {
    likeReactNative();
    return withDriver((file) => {
      const { query, close } = connectionTo(file);
      return {
        getAllAsync: async (sql, params) => [...(await query(sql, params))],
        closeAsync: async () => void (await close()),
      };
    });
  });

  test("passes the shape of op-sqlite, whose blobs are ArrayBuffers", () =>
    withDriver((file) => {
      const { query, close } = connectionTo(file);
      const given = (one: unknown): SqlValue => (one instanceof ArrayBuffer ? new Uint8Array(one) : (one as SqlValue));
      const told = (row: unknown): unknown => {
        const { bytes } = row as { bytes?: Uint8Array };
        return bytes ? { bytes: new Uint8Array(bytes).buffer } : row;
      };
      return { execute: async (sql, params) => ({ rows: (await query(sql, params.map(given))).map(told) }), close };
    }));
});

describe("a file of SQLite", () => {
  test("is refused to a second connection and to a second call, until it is closed", async () => {
    const file = newFile();
    await (await openSqlite(connectionTo(file))).close();
    const [first, second] = [connectionTo(file), connectionTo(file)];
    const storage = await openSqlite(first);
    await expect(openSqlite(second)).rejects.toMatchObject({ slug: "in-use" });
    await expect(openSqlite({ ...first })).rejects.toMatchObject({ slug: "in-use" });
    const written = (await storage.open("a")).write([add("last")]);
    await Promise.all([storage.close(), written]);
    await expect(storage.open("a")).rejects.toMatchObject({ slug: "closed" });
    const next = await openSqlite(second);
    expect(await (await next.open("a")).queued(0)).toMatchObject([{ name: "last" }]);
    await next.close();
  });

  test("is refused unchanged if it is an application's, a newer version's, or no database", async () => {
    const [own, newer, text] = [newFile(), newFile(), newFile()];
    await (await openSqlite(connectionTo(newer))).close();
    await connectionTo(newer).query("PRAGMA user_version = 2", []);
    await connectionTo(own).query("CREATE TABLE notes (text)", []);
    writeFileSync(text, "no database ".repeat(100));
    for (const [file, why] of [
      [own, "other tables"],
      [newer, "newer version"],
      [text, "not a database"],
    ] as const) {
      const before = readFileSync(file);
      const refusal = { slug: "bad-storage", message: expect.stringContaining(why) };
      await expect(openSqlite(connectionTo(file))).rejects.toMatchObject(refusal);
      expect(readFileSync(file).equals(before)).toBe(true);
    }
    for (const wrong of [own, undefined, Promise.resolve(), { all: () => [], prepare: () => ({}) }])
      await expect(openSqlite(wrong as never)).rejects.toMatchObject({ slug: "bad-option" });
  });

  test("takes attachments in pieces, and keeps none that no edit has", async () => {
    const file = newFile();
    const connection = connectionTo(file);
    const storage = await openSqlite(connection);
    const device = await storage.open("a");
    const asked: number[] = [];
    const video = (hasBytes: number): FileBytes => ({
      size: 3 * MIB,
      slice: (from, to) => ({
        async arrayBuffer() {
          asked.push(to - from);
          return new ArrayBuffer(Math.min(to, hasBytes) - from);
        },
      }),
    });
    const sizeMib = (): number => Math.floor(statSync(file).size / MIB);
    const a = (await device.write([add("a", { video: video(Infinity) })])) as number;
    const b = (await device.write([add("b", { video: video(Infinity) })])) as number;
    expect(asked).toEqual([MIB, MIB, MIB]);
    await device.write([["queue", a]]);
    expect(sizeMib()).toBe(3);
    await device.write([["queue", b]]);
    expect(sizeMib()).toBe(0);
    await expect(device.write([add("c", { video: video(2.5 * MIB) })])).rejects.toMatchObject({ slug: "bad-value" });
    await connection.query("PRAGMA max_page_count = 400", []);
    const full = device.write([add("d", { video: video(Infinity) })]);
    await expect(full).rejects.toMatchObject({ name: "QuotaExceededError" });
    expect([sizeMib(), await device.queued(0)]).toEqual([0, []]);
    // This is what a process leaves that is killed while it copies a file.
    await connection.query("INSERT INTO pieces VALUES (1, 'half', 0, zeroblob(?))", [MIB]);
    await storage.close();
    const next = await openSqlite(connectionTo(file));
    await next.open("a");
    expect(sizeMib()).toBe(0);
    await next.close();
  });

  test("takes no write between the check of a removal and its deletion", async () => {
    const storage = await openSqlite(connectionTo(newFile()));
    const [one, other] = [await storage.open("a"), await storage.open("a")];
    let late: Promise<unknown> | undefined;
    await one.remove(async () => {
      late = other.write([add("late")]).catch((error) => error);
      await one.queued(0);
    });
    expect(await late).toMatchObject({ slug: "closed" });
    await storage.close();
  });
});

test("a JavaScript that lacks something is told all of it, before anything is stored", async () => {
  const storage = await openSqlite(connectionTo(newFile()));
  const send = Object.assign(() => Promise.reject(new Error("asked")), { polyfill: true });
  const bucket = connect({ nodes: ["http://eu"], fetch: send }).bucket("shop");
  await expect(openOffline(bucket, { person: "ada" })).rejects.toThrow("needs a storage");
  vi.stubGlobal("crypto", undefined);
  vi.stubGlobal(
    "AbortController",
    class {
      signal = {};
      abort(): void {}
    },
  );
  await expect(openOffline(bucket, { person: "ada", storage })).rejects.toMatchObject({
    slug: "unsupported",
    message: expect.stringMatching(/lacks: crypto.getRandomValues, AbortController with signal.reason, a fetch with/),
  });
  expect(await storage.names()).toEqual([]);
  await storage.close();
});

test("the encoding keeps what JSON loses, and refuses what it would change", () => {
  const value = { a: undefined, b: [-0, Number.NaN, -Infinity], c: new Map([["$", { x: 1, $: "undefined" }]]) };
  expect(decode(encode(value))).toStrictEqual(value);
  for (const one of [new Date(), new Set(), 1n, new Uint8Array(1)]) expect(() => encode({ one })).toThrow('"one" is a');
});

test("the entry of browsers has nothing of other storages", async () => {
  const input = fileURLToPath(new URL("../../../src/client/offline/index.ts", import.meta.url));
  const { output } = await build({ input, platform: "browser", write: false });
  expect(
    output
      .flatMap((chunk) => ("moduleIds" in chunk ? chunk.moduleIds : []))
      .filter((id) => /offline\/(?:sqlite|storage|test-kit|select|sign-out)/.test(id)),
  ).toEqual([]);
});

test("a write rejects once the file is deleted", async () => {
  const file = newFile();
  const storage = await openSqlite(connectionTo(file));
  const device = await storage.open("copy");
  await device.write([add("first")]);
  rmSync(file);
  for (const name of ["second", "third"])
    await expect(device.write([add(name)])).rejects.toMatchObject({ slug: "bad-storage" });
  expect(await device.queued(0)).toMatchObject([{ name: "first" }]);
  await storage.close();
});

test.each(["", ":memory:"])("a database without a file (%j) is refused", async (path) => {
  const connection = connectionTo(path);
  await expect(openSqlite(connection)).rejects.toMatchObject({ slug: "bad-storage" });
  await connection.close();
});
