import { mkdtemp, readdir, rm, utimes, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, describe, expect, it } from "vitest";
import type { BlobStore } from "../../src/storage/blobs/blob-store.ts";
import { BlobImage, memoryBlobs } from "../../src/storage/blobs/memory.ts";
import { Semaphore } from "../../src/storage/mutex.ts";

// This module starts a worker from a compiled file.
const COMPILED = new URL("../../dist/src/runtime/env/real/blob-files.js", import.meta.url).href;
const { blobFiles }: typeof import("../../src/runtime/env/real/blob-files.ts") = await import(COMPILED);

const root = await mkdtemp(join(tmpdir(), "starling-blobs-"));
afterAll(() => rm(root, { recursive: true }));
const [A, B] = ["a".repeat(64), "b".repeat(64)];

async function namesIn(store: BlobStore): Promise<string[]> {
  const all: string[] = [];
  for await (const names of store.list()) all.push(...names);
  return all.sort();
}

const image = new BlobImage();
describe.each([
  ["in memory", () => memoryBlobs(image)],
  ["in files", () => blobFiles(join(root, "chunks"), new Semaphore(4))],
])("blobs %s", (_, open) => {
  it("are none at first, and looking creates nothing", async () => {
    const store = open();
    await store.remove(A);
    expect([await store.get(A), await store.has(A), await namesIn(store), await store.readNote()]).toEqual([
      null,
      false,
      [],
      "",
    ]);
    expect([await store.isUnused(), (await store.room()).freeBytes > 0, await readdir(root)]).toEqual([true, true, []]);
  });

  it("are written over, listed and removed, and outlive their store", async () => {
    await Promise.all([open().put(A, Uint8Array.of(1)), open().put(B, Uint8Array.of(2)), open().writeNote("swept")]);
    await open().put(A, Uint8Array.of(3, 4));
    expect([await open().get(A), await namesIn(open()), await open().readNote()]).toEqual([
      Uint8Array.of(3, 4),
      [A, B],
      "swept",
    ]);
    await open().remove(A);
    expect([await open().has(A), await open().has(B), await open().isUnused()]).toEqual([false, true, false]);
  });
});

it("a listing removes what a crash left unfinished, and spares a write that is under way", async () => {
  const folder = join(root, "chunks", "bbb");
  await Promise.all(["old", "new"].map((name) => writeFile(join(folder, `.unfinished-${name}`), "")));
  await utimes(join(folder, ".unfinished-old"), 0, 0);
  expect([await namesIn(blobFiles(join(root, "chunks"), new Semaphore(4))), (await readdir(folder)).sort()]).toEqual([
    [B],
    [".unfinished-new", B],
  ]);
});

it("a disk that refuses gives a BlobError", async () => {
  await writeFile(join(root, "file"), "");
  await expect(blobFiles(join(root, "file"), new Semaphore(4)).put(A, Uint8Array.of(1))).rejects.toMatchObject({
    name: "BlobError",
  });
});

it("writes take turns, and start no more threads than they have slots", async () => {
  const threads = (): number => (process.report.getReport() as { workers: unknown[] }).workers.length;
  const before = threads();
  const store = blobFiles(join(root, "one-slot"), new Semaphore(1));
  await Promise.all([..."0123456789"].map((digit) => store.put(digit.repeat(64), Uint8Array.of(1))));
  expect(await namesIn(store)).toHaveLength(10);
  expect(threads()).toBeLessThanOrEqual(Math.max(1, before));
});

it("the size counts the blobs that were there, and follows writes and removals", async () => {
  const store = blobFiles(join(root, "chunks"), new Semaphore(4));
  await expect.poll(() => store.sizeBytes()).toBe(1);
  await store.put(A, new Uint8Array(10));
  await store.put(A, new Uint8Array(20));
  await store.remove(B);
  expect(store.sizeBytes()).toBe(20);
});
