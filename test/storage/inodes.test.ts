import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { DiskSpace } from "../../src/storage/disk-space.ts";

it.each([
  ["are measured", { files: 120, ffree: 7 }, { free: 7, total: 120 }],
  ["don't count if the file system reports none", { files: 0, ffree: 0 }, undefined],
  ["don't count if none is free, but a file can be created", { files: 120, ffree: 0 }, undefined],
])("inodes %s", async (_, reported, inodes) => {
  const folder = mkdtempSync(join(tmpdir(), "starling-inodes-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const stats = { frsize: 4_096, blocks: 100, bfree: 50, bavail: 50, ...reported };
  expect((await new DiskSpace(folder, false, async () => stats).measure()).inodes).toEqual(inodes);
});
