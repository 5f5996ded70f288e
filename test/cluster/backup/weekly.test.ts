import { expect, it } from "vitest";
import { Archive } from "../../../src/cluster/backup/archive/archive.ts";
import { chainFor } from "../../../src/cluster/backup/archive/chain.ts";
import type { StoredManifest } from "../../../src/cluster/backup/archive/manifest.ts";
import type { WithTable } from "../../../src/cluster/backup/archive/runs.ts";
import { makeBackup } from "../../../src/cluster/backup/create/backup.ts";
import { present } from "../../../src/kernel/assert.ts";
import { utf8 } from "../../../src/kernel/bytes.ts";
import { BASE_LEVEL } from "../../../src/kernel/features.ts";
import { sizesOf } from "../../../src/kernel/memory-sizes.ts";
import { readableOf } from "../../../src/replica/encryption/envelope.ts";
import { MemoryAccount } from "../../../src/runtime/env/memory-account.ts";
import { realNode } from "../../api/http/real-node.ts";
import { makeTestEnv } from "../../api/http/test-env.ts";
import { archiveEnv, DAY_MS, encoded, T0 } from "./archives.ts";

/** A node with one record, and its first backup. */
async function scene() {
  const { replica, store, call } = await realNode();
  const env = archiveEnv();
  const archive = new Archive(env, env.archives.open("p"), "birds-1", null);
  const { timers, log } = makeTestEnv().env;
  const backUp = async (atMs: number, before: WithTable<StoredManifest> | null) => {
    await makeBackup({
      data: replica.stored({ store, readable: readableOf }),
      layout: replica.layout,
      archive,
      env: {
        account: new MemoryAccount(sizesOf()),
        clock: { wallMs: () => atMs, monotonicMs: () => 0 },
        timers: { ...timers, soon: (call) => void Promise.resolve().then(call) },
        log,
      },
      before,
      circumstances: () => ({
        cluster: { id: "birds-1", name: "birds" },
        node: "eu",
        featureLevel: BASE_LEVEL,
        bucketKeys: [],
      }),
      isWhole: () => true,
      owners: async () => [],
      control: () => ({ state: utf8("{}"), salt: "00", bucketKeys: null }),
      progress: { startedMs: 0, rows: 0, entries: 0, partitionsDone: 0, partitions: 64, storedBytes: 0 },
      isOver: () => false,
    });
    return present((await archive.manifests()).at(-1), "it was just made");
  };
  await call("PUT", "/v1/kv/b/one", { body: "1" });
  return { call, backUp, first: await backUp(T0, null) };
}

it("the backup of a new week has all rows, and moments since the one before it can still be restored", async () => {
  const { call, backUp, first } = await scene();
  await call("PUT", "/v1/kv/b/two", { body: "2" });
  const second = await backUp(T0 + 7 * DAY_MS, first);
  expect(second.partitions.every(({ rowsAt }) => rowsAt !== null)).toBe(true);
  const kinds = chainFor([first, second], T0 + DAY_MS).log.map(({ kind }) => kind);
  expect(kinds).toEqual(["log"]);
});

it("new rows without changes that the backup before has: the next backup brings these changes again", async () => {
  const { backUp, first } = await scene();
  const partitions = first.partitions.map((one) => ({ ...one, to: encoded({ us: 3 }) }));
  const second = await backUp(T0 + 7 * DAY_MS, { ...first, partitions });
  expect(second.partitions.map(({ to }) => to)).toEqual(first.partitions.map(({ to }) => to));
});
