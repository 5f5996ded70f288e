import { expect, test } from "vitest";
import { storageOn } from "../../src/client/offline/storage/index.ts";
import { CHECKS } from "../../src/client/offline/test-kit/checks.ts";
import { checkStorage } from "../../src/client/offline/test-kit/index.ts";
import { MemoryDisks } from "../../src/testing/memory-disks.ts";

test("the storage in memory passes the test kit for storages", async () => {
  const disks = new MemoryDisks();
  expect(await checkStorage(() => storageOn(disks))).toEqual(Object.keys(CHECKS));
});
