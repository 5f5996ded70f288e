import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import type { Notes } from "../../../src/db/sql/backend.ts";
import { type FeedMessage, nextFeedMessage, sendFeedMessage } from "../../../src/db/sql/homes/feed-messages.ts";
import { DOUBTED_SIZE_MAX, FeedProgress } from "../../../src/db/sql/homes/progress.ts";
import { SharedFile } from "../../../src/db/sql/homes/shared-file.ts";
import { tableOwnersOf } from "../../../src/db/sql/homes/table-owners.ts";
import { SqliteTables } from "../../../src/db/sql/sqlite/table-files.ts";
import { watermarkText } from "../../../src/db/sql/watermarks.ts";
import { Channel } from "../../../src/runtime/transport/channels.ts";
import { makeTestEnv } from "../../api/http/test-env.ts";

describe("the keepers of a home", () => {
  /** A name says region and age; `eu3b` is in zone b. */
  const keepers = (names: string, holders: string, draining = ""): string => {
    const members = names.split(" ").map((id) => ({
      id,
      region: id.slice(0, 2),
      zone: id.slice(3),
      joinedAtMs: Number(id[2]),
      state: id === draining ? ("draining" as const) : ("active" as const),
    }));
    const regions = ["eu", "us"].map((region) => ({ region, copies: 1 }));
    const home = { home: "h", regions, holders: holders.split(" ").map((node) => ({ holds: [node] })) };
    return tableOwnersOf(new Map(members.map((member) => [member.id, member])), home).join(" ");
  };

  it("are two in each of its regions, and holders go first", () => {
    expect(keepers("eu1 eu2 eu3 eu4 us1 ap1", "eu3 eu4")).toBe("eu3 eu4 us1");
    expect(keepers("eu1 eu2 eu3 eu4", "eu4")).toBe("eu1 eu4");
  });

  it("stay when nodes come, and only the one that drains is replaced", () => {
    const all = "eu1 eu2 eu3 eu4 eu5 eu6";
    expect(keepers(all, all)).toBe("eu1 eu2");
    expect(keepers(all, all, "eu1")).toBe("eu2 eu3");
  });

  it("are in two zones if holders are", () => {
    expect(keepers("eu1a eu2a eu3b", "eu1a eu2a eu3b")).toBe("eu1a eu3b");
  });
});

describe("the progress of a shard", () => {
  const [first = "", second = "", third = ""] = ["1", "2", "3"].map((policies) =>
    watermarkText({ seen: [], policies }),
  );

  function stored() {
    const notes = new Map<string, string>([["shard 11 1", '["of another shard"]']]);
    const keep = (changed: Notes): void => {
      for (const [name, text] of changed)
        if (text === null) notes.delete(name);
        else notes.set(name, text);
    };
    return { progress: new FeedProgress(1, notes), keep, reopened: () => new FeedProgress(1, notes).resume() };
  }

  it("goes on from the mark before the newest, with the keys that were written since", () => {
    const { progress, keep, reopened } = stored();
    keep(progress.atWatermark(first));
    keep(progress.wrote(["a"]));
    keep(progress.atWatermark(second));
    keep(progress.wrote(["b"]));
    expect(reopened()).toEqual({ mark: first, doubted: ["a", "b"] });
    keep(progress.atWatermark(third));
    expect([reopened(), progress.resume()]).toEqual(Array(2).fill({ mark: second, doubted: ["b"] }));
  });

  it("drops its mark when too many keys were written since", () => {
    const { progress, keep, reopened } = stored();
    keep(progress.atWatermark(first));
    keep(progress.wrote(["a"]));
    keep(progress.wrote(["k".repeat(DOUBTED_SIZE_MAX)]));
    expect(reopened()).toEqual({ mark: null, doubted: [] });
    keep(progress.atWatermark(second));
    expect(reopened()).toEqual({ mark: second, doubted: [] });
  });

  it("refuses a mark that can't be read", () => {
    expect(() => new FeedProgress(1, new Map([["shard 1", "[1"]]))).toThrow("can't be read");
  });
});

it("a large change travels in parts and arrives as one, with all kinds of values", async () => {
  let notes = 0;
  const keeper: Channel = new Channel(
    (note) => holder.take({ id: 1, ...note }),
    () => {},
    false,
  );
  const toKeeper: ConstructorParameters<typeof Channel>[0] = (note) => {
    notes += Number(note.head === true);
    keeper.take({ id: 1, ...note });
  };
  const holder = new Channel(toKeeper, () => {}, true);
  const values = ["x".repeat(10_000), 2n ** 62n, Number.POSITIVE_INFINITY, 1.5, null];
  const rows = Array.from({ length: 200 }, (_, i) => ({ key: `k${i}`, values, conflict: false, expiresMs: null }));
  const told: FeedMessage = { kind: "rows", rows, gone: ["gone"] };
  const [heard] = await Promise.all([nextFeedMessage(keeper), sendFeedMessage(holder, told)]);
  expect([heard, notes > 4]).toEqual([told, true]);
});

it("the file of a table in a home keeps its notes, clears one shard at a time, and never takes the short way", async () => {
  const dataDir = mkdtempSync(join(tmpdir(), "starling-tables-"));
  onTestFinished(() => rmSync(dataDir, { recursive: true }));
  const files = new SqliteTables(dataDir, makeTestEnv().env.log);
  const plain = { table: "t", version: 1, declaration: { bucket: "b", columns: [], indexes: [] } };
  const table = { ...plain, firstShard: 1 };
  const shared = new SharedFile(await files.open(table), (key) => Number(key) % 3);
  const rows = Array.from({ length: 2_500 }, (_, i) => ({
    key: String(i),
    values: [],
    conflict: false,
    expiresMs: null,
  }));
  await shared.write({ rows, gone: [], notes: new Map(Object.entries({ kept: "1", removed: "2" })) });
  await shared.write({ rows: [], gone: [], notes: new Map([["removed", null]]) });
  await Promise.all([shared.clear(0), shared.clear(2)]);
  await shared.close();
  const file = await files.open(table);
  expect([...file.notes]).toEqual([["kept", "1"]]);
  expect(await file.keys(null, 5_000)).toEqual(rows.flatMap(({ key }, i) => (i % 3 === 1 ? key : [])).sort());
  expect(await file.copy(null)).toBeNull();
  await file.close();
  await files.keepOnly([plain]);
  const erased = await files.open(table);
  expect(await erased.keys(null, 1)).toEqual([]);
  await erased.close();
});
