import { expect, it } from "vitest";
import { Archive } from "../../../src/cluster/backup/archive/archive.ts";
import { removeOld } from "../../../src/cluster/backup/archive/retention.ts";
import { verifyArchive } from "../../../src/cluster/backup/archive/verify.ts";
import { present } from "../../../src/kernel/assert.ts";
import { toHex } from "../../../src/kernel/bytes.ts";
import { archiveEnv, DAY_MS } from "../../cluster/backup/archives.ts";
import { backUpNow, Restorer } from "../../cluster/placement/backups-kit.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { withPorts } from "../gateway/ports.ts";
import { Client, content, md5, S3 } from "./client.ts";

const SETTINGS = { ...S3, "backup.to": "/b", "backup.every": "24d" };
const OPTIONS = { tuning: () => ({ layout: { partitionBits: 1, leafBits: 2 } }) };

async function race(c: SimCluster): Promise<void> {
  const client = new Client(c, "eu");
  const { nowMs } = new Restorer(c);
  const env = archiveEnv(c.kernel.places, () => nowMs - 30 * DAY_MS);
  const archive = new Archive(env, env.archives.open("/b"), c.config("eu").cluster.id, null);
  const files = present(c.kernel.places.get("/b"), "it is open");
  const bytes = content("again");
  const name = toHex(c.sha256(bytes));
  await client.ask("PUT /box");
  await backUpNow(c, "eu");
  await archive.putChunk(name, bytes);

  // The object comes again, and is backed up, after the removal has chosen its chunk.
  const remove = async (path: string): Promise<void> => {
    await client.ask("PUT /box/k", bytes);
    expect(await backUpNow(c, "eu")).toMatchObject({ state: "done" });
    await archive.target.remove(path);
  };
  expect(await removeOld(archive.in({ ...archive.target, remove }), DAY_MS, nowMs)).toMatchObject({ files: 1 });
  expect(files.has(archive.pathOfChunk(name))).toBe(false);
  expect(md5(await archive.getChunk(name))).toBe(md5(bytes));
  expect((await verifyArchive(archive, "sizes")).findings).toEqual([]);

  await removeOld(archive, 100 * DAY_MS, nowMs + 8 * DAY_MS);
  expect([...files.keys()].filter((path) => path.includes(name))).toEqual([archive.pathOfChunk(name)]);
}

it("a chunk that one node removes while another one stores it again stays in the archive", () =>
  withPorts(2, SETTINGS, race, OPTIONS));
