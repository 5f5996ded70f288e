import { expect, it } from "vitest";
import { Archive } from "../../../src/cluster/backup/archive/archive.ts";
import { chainFor } from "../../../src/cluster/backup/archive/chain.ts";
import { isFullDue, removeOld } from "../../../src/cluster/backup/archive/retention.ts";
import { verifyArchive } from "../../../src/cluster/backup/archive/verify.ts";
import { utf8 } from "../../../src/kernel/bytes.ts";
import type { Places } from "../../sim/archives.ts";
import { archiveEnv, backUp, DAY_MS, type Part, T0 } from "./archives.ts";

/** Two backups a day for `days` days, with all rows when they are due. */
async function made(days: number): Promise<{ archive: Archive; places: Places; nowMs: () => number }> {
  const places: Places = new Map();
  let nowMs = T0;
  const env = archiveEnv(places, () => nowMs);
  const archive = new Archive(env, env.archives.open("p"), "birds-1", null);
  for (let i = 0; i < 2 * days; i++, nowMs += DAY_MS / 2) {
    const newest = await archive.newest();
    const [from, to] = [{ eu: Math.max(1, i) }, { eu: i + 1 }];
    const part: Part = { ...(isFullDue(newest, nowMs) && { rowsAt: to }), from, to };
    await backUp(archive, nowMs, [part, part], newest?.name ?? null);
  }
  return { archive, places, nowMs: () => nowMs };
}

it("removes what no time within the last days needs; the rest can be restored and verified", async () => {
  const { archive, places, nowMs } = await made(40);
  const before = places.get("p")?.size ?? 0;
  const removed = await removeOld(archive, 10 * DAY_MS, nowMs());
  const left = await archive.manifests();
  expect(removed.backups).toBe(80 - left.length);
  expect(before - (places.get("p")?.size ?? 0)).toBe(removed.backups + removed.files);
  // All rows are stored once a week.
  const keptDays = (nowMs() - (left[0]?.atMs ?? 0)) / DAY_MS;
  expect([keptDays >= 10, keptDays <= 17.5]).toEqual([true, true]);
  for (let ms = nowMs() - 10 * DAY_MS; ms < nowMs(); ms += DAY_MS / 3) chainFor(left, ms);
  expect((await verifyArchive(archive, async () => ["00", "00"])).findings).toEqual([]);
  expect(await removeOld(archive, 10 * DAY_MS, nowMs())).toEqual({ backups: 0, files: 0, sizeBytes: 0 });
});

it("whoever verifies meanwhile misses nothing", async () => {
  const { archive, nowMs } = await made(40);
  const { target } = archive;
  let isFirst = true;
  const list = async function* (folder: string) {
    if (isFirst && folder === archive.folder) {
      isFirst = false;
      await removeOld(archive, DAY_MS, nowMs());
    }
    yield* target.list(folder);
  };
  const watched = new Archive(archiveEnv(), { ...target, list }, "birds-1", null);
  expect(await verifyArchive(watched, "sizes")).toMatchObject({ findings: [] });
  expect(isFirst).toBe(false);
});

it("never removes the last backup with all rows, however old it is", async () => {
  const { archive, nowMs } = await made(2);
  expect(await removeOld(archive, DAY_MS, nowMs() + 1000 * DAY_MS)).toMatchObject({ files: 0 });
  expect((await verifyArchive(archive, async () => ["00", "00"])).findings).toEqual([]);
});

it("removes files that no backup names only when they are a day old, and never files of others", async () => {
  const { archive, places, nowMs } = await made(1);
  const files = places.get("p") ?? new Map();
  const unfinished = await archive.put("rows", utf8("of a backup that is under way"));
  await archive.target.put("birds-1/log/.unfinished-7-1", utf8("x"));
  await archive.target.put("birds-1/readme.txt", utf8("x"));
  await archive.target.put("other/rows/readme.txt", utf8("x"));
  expect(await removeOld(archive, DAY_MS, nowMs() + DAY_MS - 1)).toMatchObject({ files: 0 });
  expect(await removeOld(archive, DAY_MS, nowMs() + DAY_MS)).toMatchObject({ files: 2 });
  expect([
    files.has(archive.pathOf(unfinished)),
    files.has("birds-1/readme.txt"),
    files.has("other/rows/readme.txt"),
  ]).toEqual([false, true, true]);
});

it("removes nothing while a manifest can't be read", async () => {
  const { archive, places, nowMs } = await made(40);
  const files = places.get("p") ?? new Map();
  const [manifest = ""] = [...files.keys()].filter((name) => name.includes("/manifest/")).slice(-1);
  files.set(manifest, { bytes: utf8("{}"), changedMs: 0 });
  const before = files.size;
  await expect(removeOld(archive, DAY_MS, nowMs())).rejects.toThrow("20260410T220000.000Z-eu-");
  expect(files.size).toBe(before);
});
