import { expect, it } from "vitest";
import { Archive } from "../../../src/cluster/backup/archive/archive.ts";
import { removeOld } from "../../../src/cluster/backup/archive/retention.ts";
import { verifyArchive } from "../../../src/cluster/backup/archive/verify.ts";
import { verifyCluster } from "../../../src/cluster/backup/archive/verify-all.ts";
import type { SendRequest } from "../../../src/cluster/backup/restore/objects.ts";
import { configFor } from "../../../src/cluster/backup/restore/restorer.ts";
import { present } from "../../../src/kernel/assert.ts";
import { toBase64, toHex } from "../../../src/kernel/bytes.ts";
import { CHUNK_BYTES } from "../../../src/storage/blobs/manifest.ts";
import { DAY_MS } from "../../cluster/backup/archives.ts";
import { archiveIn, backUpNow, placesOf, Restorer } from "../../cluster/placement/backups-kit.ts";
import { memoryArchives } from "../../sim/archives.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { founded, sendJson, setHome } from "../../sim/homes.ts";
import { withPorts } from "../gateway/ports.ts";
import { Client, content, md5, S3, settled } from "./client.ts";

const KEY = new Uint8Array(32).fill(7);
const SETTINGS = { ...S3, "s3.keep": "0s", "backup.to": "/b", "backup.every": "24d", "backup.key_file": "/key" };
const wrappingKeys = { find: async () => [new Uint8Array(32)], destroy: async () => null };
const OPTIONS = { wrappingKeys: () => wrappingKeys, tuning: () => ({ layout: { partitionBits: 1, leafBits: 2 } }) };

function scene(c: SimCluster) {
  const nodeOf = (name: string) => present(c.member(name).node, "it runs");
  for (const name of c.names) Object.assign(nodeOf(name).env.disk, { readText: async () => toBase64(KEY) });
  const restorer = new Restorer(c, { wrappingKeys });
  const archives = memoryArchives(c.kernel.places, () => 0);
  const archive = new Archive({ ...restorer.env, archives }, archives.open("/b"), c.config("eu").cluster.id, KEY);
  const files = present(c.kernel.places.get("/b"), "it is open");
  const ask: SendRequest = async (method, path, body) => {
    const sent = body && { body: body.slice(), headers: { "content-type": "application/octet-stream" } };
    const response = await c.request("us", { method, path, ...sent });
    return new Response(await response.text());
  };
  const chunks = (): string[] => [...files.keys()].filter((name) => name.includes("+chunks/"));
  const backUp = async (node: string, state = "done") => {
    expect(await backUpNow(c, node)).toMatchObject({ state });
    return (await archive.newest())?.chunks;
  };
  const pathOf = (bytes: Uint8Array): string => archive.pathOfChunk(archive.chunkName(toHex(c.sha256(bytes))));
  return { nodeOf, restorer, archive, files, ask, chunks, backUp, pathOf };
}

async function backUpAndRestore(c: SimCluster): Promise<void> {
  const [eu, us, ap] = c.names.map((name) => new Client(c, name)) as [Client, Client, Client];
  const { nodeOf, restorer, archive, files, ask, chunks, backUp, pathOf } = scene(c);
  const { restoring, env } = restorer;
  for (const bucket of ["box", "safe"]) await eu.ask(`PUT /${bucket}`);
  await sendJson(c, "eu", "PUT", "/v1/buckets/safe/key", {});
  expect(await backUp("eu")).toBeUndefined();

  // Another node goes on. It stores an object that came and went, and one of an encrypted bucket.
  await eu.ask("PUT /box/large", content("large", CHUNK_BYTES + 5));
  await eu.ask("PUT /safe/k", content("secret"));
  await eu.ask("PUT /box/brief", content("brief"));
  const [briefMs, hashes] = [restorer.nowMs, [...eu.files.keys()].sort()];
  await c.kernel.sleep(10);
  await eu.ask("DELETE /box/brief");
  await settled(c);
  expect([(await backUp("us"))?.lacking, chunks().length]).toEqual([0, 4]);
  const stored = [...files].map(([name, { bytes }]) => name + Buffer.from(bytes).toString("latin1")).join();
  expect([...hashes, "briefbrief"].filter((text) => stored.includes(text))).toEqual([]);

  // An old chunk isn't stored again.
  for (const [name, file] of files) files.set(name, { ...file, changedMs: file.changedMs - 5 * DAY_MS });
  await eu.ask("PUT /box/copy", "", { "x-amz-copy-source": "box/large" });
  expect((await backUp("eu"))?.sizeBytes).toBe(0);

  // A record has come without its chunk. A later backup brings the chunk, and then its only node loses it.
  for (const name of ["us", "ap"]) nodeOf(name).disk.blobs.isFull = true;
  await eu.ask("PUT /box/late", content("late"));
  await c.converged();
  c.cutRegion("eu");
  expect((await backUp("us", "failed"))?.lacking).toBe(1);
  expect([(await backUp("eu"))?.lacking, chunks().length]).toEqual([0, 5]);
  for (const name of ["us", "ap"]) nodeOf(name).disk.blobs.isFull = false;
  expect(await us.tries("GET /box/late")).toMatch("503");
  expect(await restoring.offer(archive, ask)).toMatchObject({ lacking: [] });
  expect(md5((await ap.ask("GET /box/late")).bytes)).toBe(md5(content("late")));
  c.heal();
  await settled(c);

  // The new cluster has the chunks of that moment. The living one gets a swept chunk back, and keeps it for its record.
  const plan = await restoring.plan(archive, briefMs);
  const folder = restorer.freshFolder();
  const made = await restoring.directory(plan, configFor(folder, plan), {});
  const restored: string[] = [];
  for await (const names of env.disk.openBlobs(folder).list()) restored.push(...names);
  expect([made.lacking, restored.sort()]).toEqual([[], hashes]);
  for (const client of [eu, us, ap]) await client.chunks.sweep();
  expect(us.files.size).toBe(4);
  const past = await restoring.past(plan, { bucket: "box", prefix: "brief" }, restorer.freshFolder());
  await past.stop();
  expect(await restoring.chunks(past.objects, ask)).toEqual([]);
  await us.chunks.sweep();
  expect(us.files.size).toBe(5);

  // The weekly backup lists only what is needed from then on.
  const laterMs = restorer.nowMs + 30 * DAY_MS;
  expect([(await removeOld(archive, 0, laterMs)).backups, chunks().length]).toEqual([0, 5]);
  for (const name of c.names) nodeOf(name).clock.jump(7 * DAY_MS);
  expect((await backUp("ap"))?.sizeBytes).toBe(0);
  await removeOld(archive, 0, laterMs);
  expect([chunks().length, files.has(pathOf(content("brief")))]).toEqual([4, false]);

  const late = pathOf(content("late"));
  const found = async (isDeep: boolean): Promise<string[]> => {
    const digests = async () => (await archive.newest())?.partitions.map(({ digest }) => digest ?? "") ?? [];
    return (await verifyArchive(archive, isDeep ? digests : "sizes")).findings.map(
      ({ kind, file }) => `${kind} ${file}`,
    );
  };
  expect(await found(true)).toEqual([]);
  files.set(late, { bytes: content("other"), changedMs: 0 });
  expect(await found(true)).toEqual([`damaged ${late}`]);
  files.delete(late);
  expect(await found(false)).toEqual([`missing ${late}`]);
}

it("sealed backups have the chunks of objects, give them back, and keep them as long as a backup needs them", () =>
  withPorts(1, SETTINGS, backUpAndRestore, OPTIONS));

const UNSEALED = { ...SETTINGS, "backup.key_file": "" };

async function backupCheck(c: SimCluster, node: string): Promise<unknown> {
  const response = await c.request(node, { method: "GET", path: "/cluster/health" });
  const { checks } = JSON.parse(await response.text()) as { checks: { name: string }[] };
  return checks.find(({ name }) => name === "backup");
}

function loseAllChunks(c: SimCluster): void {
  for (const name of c.names) {
    const { disk } = present(c.member(name).node, "it runs");
    const { dataDir } = c.config(name).node;
    for (const dir of [dataDir, `${dataDir}/shards/eu.0`]) disk.blobsIn(dir).blobs.clear();
  }
}

it.each([false, true])("backups fail until an object without bytes is deleted (in a home: %s)", (hasHome) =>
  withPorts(
    2,
    UNSEALED,
    async (c) => {
      if (hasHome) await setHome(c, "eu", { buckets: ["box"], regions: { eu: 1 }, shards: 1 });
      const eu = new Client(c, "eu");
      const verified = () => verifyCluster(archiveIn(c, "b"), placesOf(c, "b"), "sizes");
      await backUpNow(c, "eu");
      // The first scheduled backup may still be running, and would store the chunks before they are lost.
      await c.kernel.sleep(5_000);
      const lost = expect.stringContaining("the bytes of 1 live objects");
      await eu.ask("PUT /box");
      await eu.ask("PUT /box/lost", content("lost"));
      await eu.ask("PUT /box/deleted", content("deleted"));
      await eu.ask("DELETE /box/deleted");
      await c.kernel.sleep(1_000);
      loseAllChunks(c);
      // The second backup reads no record that names the object.
      for (const node of ["eu", "us"]) {
        expect(await backUpNow(c, node)).toMatchObject({ state: "failed", reason: lost });
        expect(await verified()).toMatchObject({ findings: [{ kind: "missing", detail: lost }], missingObjects: 1 });
      }
      await c.kernel.sleep(61_000);
      expect(await backupCheck(c, "ap")).toMatchObject({ ok: false, detail: lost });

      await eu.ask("DELETE /box/lost");
      expect(await backUpNow(c, "ap")).toMatchObject({ state: "done" });
      expect(await verified()).toMatchObject({ findings: [], lackingObjects: 2 });
      expect(await backupCheck(c, "ap")).toMatchObject({ ok: true });
    },
    OPTIONS,
  ),
);

it("a backup adds the objects that an earlier release left out, and notices if a restarted node has no chunks at all", () =>
  withPorts(
    3,
    UNSEALED,
    async (c) => {
      const [eu, archive] = [new Client(c, "eu"), archiveIn(c, "b")];
      await eu.ask("PUT /box");
      await eu.ask("PUT /box/old", content("old"));
      await backUpNow(c, "eu");
      const { name, chunks: _, missingObjects: __, ...older } = present(await archive.newest(), "it was made");
      await archive.putManifest({ ...older, before: name, atMs: older.atMs + 1 });
      await backUpNow(c, "eu");
      expect((await archive.newest())?.chunks?.files).toMatchObject([{ kind: "held" }]);

      await eu.ask("PUT /box/new", content("new"));
      c.crash("eu");
      eu.files.clear();
      await c.start("eu");
      await founded(c);
      expect(await backUpNow(c, "eu")).toMatchObject({ state: "failed", reason: expect.stringContaining("of 1 live") });
    },
    { ...OPTIONS, nodes: [{ name: "eu", region: "eu" }] },
  ));
