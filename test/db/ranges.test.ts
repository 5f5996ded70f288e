import { describe, expect, test } from "vitest";
import type { Context } from "../../src/db/context.ts";
import type { Database } from "../../src/db/database.ts";
import type { Summary } from "../../src/db/ranges/import-tally.ts";
import type { KeyPage, ScanRequest } from "../../src/db/ranges/scan.ts";
import { fromUtf8, utf8 } from "../../src/kernel/bytes.ts";
import { callerFrom } from "../../src/security/auth/principal.ts";
import { OWNERS } from "../api/http/harness.ts";
import { contextWith, SETUPS } from "./setups.ts";

const KEYS = ["a", "dir/1", "dir/2", "dir/3", "other/1", "z"];
const DIR = { bucket: "b", prefix: "dir/" };

const all = contextWith();
const callerWith = (grants: string): Context => contextWith({ caller: callerFrom("limited", grants) });
const readsDir = callerWith("read:b/dir%2F");

const lineOf = (key: string): string => JSON.stringify({ bucket: "b", key, value: key });

function load(db: Database, texts: readonly string[], context = all): Promise<Summary> {
  const lines = texts.map((text, i) => ({ number: i + 1, bytes: utf8(text) }));
  return db.ranges.import(context, { lines: [lines], linesBefore: 10, isDryRun: false });
}

function scan(db: Database, request: Partial<ScanRequest> = {}, context = all): Promise<KeyPage> {
  const usual = { bucket: "b", prefix: "", delimiter: "", limit: 100, withValues: false, isPartial: false };
  return db.ranges.scan(context, { ...usual, ...request });
}

const keysOf = ({ items }: KeyPage): string[] => items.map(({ text }) => JSON.parse(text).key);

async function exported(db: Database, context: Context, bucket?: string): Promise<string[]> {
  const { pages } = await db.ranges.export(context, { bucket, prefix: "" });
  const lines: string[] = [];
  for await (const page of pages) lines.push(...page.flatMap((text) => fromUtf8(text).trimEnd().split("\n")));
  return lines;
}

describe.each(SETUPS)("$name", ({ open }) => {
  async function filled(): Promise<ReturnType<typeof open>> {
    const opened = open();
    await load(opened.db, KEYS.toReversed().map(lineOf));
    return opened;
  }

  test("a scan goes through the keys in their order, page by page", async () => {
    const { db } = await filled();
    const first = await scan(db, { limit: 4 });
    const second = await scan(db, { limit: 4, cursor: first.cursor ?? "" });
    expect([keysOf(first), keysOf(second)]).toEqual([KEYS.slice(0, 4), KEYS.slice(4)]);
    expect(second).toMatchObject({ cursor: null, missing: [], session: expect.any(String) });
  });

  test("a scan names each folder once", async () => {
    const page = await scan((await filled()).db, { delimiter: "/" });
    expect([page.folders, keysOf(page)]).toEqual([
      ["dir/", "other/"],
      ["a", "z"],
    ]);
  });

  test("buckets are counted and listed", async () => {
    const { db } = await filled();
    expect([...(await db.ranges.countRecords(all)).records]).toEqual([["b", 6]]);
    const { buckets } = await db.ranges.listBuckets(all, { only: null, withBytes: false });
    expect(buckets).toMatchObject([{ bucket: "b", state: "open", records: 6 }]);
  });

  test("an export can be imported again", async () => {
    const lines = await exported((await filled()).db, all);
    const { db } = open();
    expect(await load(db, lines)).toMatchObject({ written: 6, refused: 0 });
    expect(await exported(db, all, "b")).toEqual(lines);
  });

  test("scans, counts and exports keep to the caller's keys", async () => {
    const { db } = await filled();
    const own = KEYS.slice(1, 4);
    expect(keysOf(await scan(db, {}, readsDir))).toEqual(own);
    expect([...(await db.ranges.countRecords(readsDir)).records]).toEqual([["b", 3]]);
    expect((await exported(db, readsDir)).map((line) => JSON.parse(line).key)).toEqual(own);
  });

  test("each call refuses a caller without its right", async () => {
    const { db } = await filled();
    const nobody = callerWith("");
    const calls = [
      () => scan(db, {}, nobody),
      () => db.ranges.countRecords(nobody),
      () => db.ranges.listBuckets(readsDir, { only: null, withBytes: false }),
      () => exported(db, nobody, "b"),
      () => load(db, [lineOf("new")], readsDir),
      () => db.ranges.countToDelete(readsDir, DIR),
      () => db.ranges.delete(callerWith("write:b/dir%2F"), { bucket: "b", prefix: "d" }),
    ];
    for (const call of calls) await expect(call()).rejects.toMatchObject({ slug: "forbidden" });
    expect(keysOf(await scan(db))).toEqual(KEYS);
  });

  test("an import names its refused lines", async () => {
    const { db } = open();
    const summary = await load(db, [lineOf("a"), '{"bucket":"b","key":"c","type":"none"}']);
    expect(summary).toMatchObject({ written: 1, refused: 1, errors: [{ line: 12, slug: "unknown-type" }] });
    expect(keysOf(await scan(db))).toEqual(["a"]);
  });

  test("a deletion removes its prefix, shows its progress, and can't be cancelled afterwards", async () => {
    const { db, node } = await filled();
    // The other owner of the harness never responds, and a job would wait for it.
    node.replica.owners.set(OWNERS.slice(0, 1));
    expect(await db.ranges.countToDelete(all, DIR)).toBe(3);
    const { id } = await db.ranges.delete(all, DIR);
    await expect
      .poll(
        () => {
          node.advance(100);
          return db.ranges.deletion(all, id);
        },
        { timeout: 20_000 },
      )
      .toMatchObject({ ...DIR, state: "done", deleted: 3, problems: [] });
    expect(keysOf(await scan(db))).toEqual(["a", "other/1", "z"]);
    expect(await db.ranges.deletion(callerWith("read:c"), id)).toBeNull();
    expect(await db.ranges.cancelDeletion(readsDir, id)).toBeNull();
    await expect(db.ranges.cancelDeletion(all, id)).rejects.toMatchObject({ slug: "not-cancellable" });
  });
});
