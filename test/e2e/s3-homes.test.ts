import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, statfsSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, onTestFinished, test } from "vitest";
import { freePorts, json, RealCluster, until } from "./cluster.ts";
import { missing } from "./faults.ts";
import { filesWith, overStableFiles } from "./file-search.ts";
import { makeHome, must, regionOf } from "./homes-kit.ts";
import { LifeCluster } from "./life.ts";
import { type Access, filesIn, restic, writeIn } from "./s3-programs.ts";

// Buckets of objects in a home, on real nodes.

/** E2E_OBJECTS_MB=500 is the acceptance run. */
const DATA_MB = Number(process.env.E2E_OBJECTS_MB ?? 12);
const IS_LARGE = DATA_MB >= 500;
const DISK_MB = IS_LARGE ? 0.6 * DATA_MB : Math.max(60, DATA_MB + 30);
const EU = ["eu1", "eu2", "eu3", "eu4", "eu5"];
const LONG = { timeout: 900_000 };
const PATIENCE = { timeout: 120_000, interval: 250 };
const MARKER = "kingfisher";

const lacking = missing("root", "mount", "restic");
if (lacking) console.warn(`objects in homes are skipped: ${lacking} missing`);

const bytesOf = (name: string): Buffer<ArrayBuffer> =>
  createHash("shake128", { outputLength: 1e6 }).update(name).digest();
const put = (url: string, body?: string | Buffer<ArrayBuffer>): Promise<string> =>
  must(fetch(url, { method: "PUT", body: body ?? null }));

/** Returns the way to each node's port for S3. */
async function startWithS3(cluster: RealCluster, more = (_: string): Record<string, string> => ({})) {
  const names = cluster.nodes.map(({ name }) => name);
  const ports = await freePorts(names.length);
  const addressOf = (name: string): string => `127.0.0.1:${ports[names.indexOf(name)]}`;
  await Promise.all(names.map((name) => cluster.start(name, { ...more(name), STARLING_S3_BIND: addressOf(name) })));
  await cluster.founded();
  return (name: string): Access => ({ url: `http://${addressOf(name)}`, id: "any", secret: "any", home: cluster.dir });
}

/** Puts each data directory on a small disk of its own. */
function mountDisks(cluster: RealCluster): void {
  const mounted: string[] = [];
  onTestFinished(async () => {
    await Promise.all(cluster.nodes.map(({ name }) => cluster.kill(name)));
    for (const dataDir of mounted) execFileSync("umount", [dataDir]);
    await cluster.stopAll();
  });
  for (const { dataDir } of cluster.nodes) {
    mkdirSync(dataDir);
    execFileSync("mount", ["-t", "tmpfs", "-o", `size=${DISK_MB * 1e6}`, "starling-test", dataDir]);
    mounted.push(dataDir);
  }
}

function chunksIn({ nodes }: RealCluster): number {
  const files = overStableFiles(() =>
    nodes.flatMap(({ dataDir }) => readdirSync(dataDir, { recursive: true, encoding: "utf8" })),
  );
  return files.filter((name) => /chunks\/...\/[0-9a-f]{64}$/.test(name)).length;
}

async function holdsTwice(cluster: RealCluster, at: (node: string) => Access): Promise<void> {
  const urlOf = (n: number, node: number): string => `${at(EU[node % EU.length] ?? "").url}/big/${n}`;
  await put(`${at("eu1").url}/big`);
  for (let n = 0; n < DATA_MB; n++) await put(urlOf(n, n), bytesOf(`${n}`));
  for (let n = 0; n < DATA_MB; n++)
    expect(bytesOf(`${n}`).equals(Buffer.from(await (await fetch(urlOf(n, n + 1))).arrayBuffer())), `object ${n}`).toBe(
      true,
    );
  await expect.poll(() => chunksIn(cluster), PATIENCE).toBe(2 * DATA_MB);
  const used = cluster.nodes.map(({ dataDir }) => statfsSync(dataDir)).map(({ bavail, blocks }) => 1 - bavail / blocks);
  console.log(`${DATA_MB} MB twice on five disks of ${DISK_MB} MB; used: ${used.map((share) => share.toFixed(2))}`);
}

async function backsUpThroughLosses(cluster: RealCluster, at: (node: string) => Access): Promise<void> {
  const [tree, restored] = [mkdtempSync(join(cluster.dir, "tree-")), join(cluster.dir, "restored")];
  for (let n = 0; n < DATA_MB; n++) writeIn(tree, `${n}`, bytesOf(`file ${n}`));
  await restic(at("eu1"), "big-restic", ["init"]);
  const before = chunksIn(cluster);
  const disturb = async (): Promise<void> => {
    await until("the backup is under way", async () => chunksIn(cluster) > before + DATA_MB / 3, PATIENCE.timeout);
    await must(fetch(`${cluster.node("eu1").url}/cluster/nodes/eu4/drain`, json("POST", {})));
    await cluster.kill("eu3");
  };
  // A small backup is throttled (in KiB/s), or it could end before the kill.
  const options = IS_LARGE ? ["--pack-size", "16"] : ["--pack-size", "4", "--limit-upload", "3000"];
  await Promise.all([restic(at("eu1"), "big-restic", ["backup", ...options, "."], tree), disturb()]);
  await restic(at("eu2"), "big-restic", ["restore", "latest", "--target", restored]);
  expect(filesIn(restored)).toEqual(filesIn(tree));
  await expect.poll(() => readdirSync(join(cluster.node("eu4").dataDir, "shards")), PATIENCE).toEqual([]);
  await cluster.kill("eu4");
  expect(await restic(at("eu5"), "big-restic", ["check", "--read-data"])).toContain("no errors were found");
}

describe.skipIf(lacking)("objects in homes (skipped without restic, and root for a tmpfs)", () => {
  test(
    "five small disks hold all objects twice; on larger ones, restic outlasts a kill and a drain",
    LONG,
    async () => {
      const cluster = await RealCluster.make(EU, { regionOf, secured: false });
      mountDisks(cluster);
      const at = await startWithS3(cluster, () => ({ STARLING_HOMES_GIVE_UP_AFTER: "10s" }));
      await makeHome(cluster, "big", { buckets: ["big"], regions: { eu: 2 }, shards: IS_LARGE ? 16 : 4 });
      await holdsTwice(cluster, at);
      for (const { dataDir } of cluster.nodes)
        execFileSync("mount", ["-o", `remount,size=${10 * DISK_MB * 1e6}`, dataDir]);
      await backsUpThroughLosses(cluster, at);
    },
  );

  test("no chunk lies outside its home, also after a move, and backups inside bring all back", LONG, async () => {
    const [cluster, spare] = [
      await RealCluster.make(["eu1", "us1"], { regionOf, secured: false }),
      new LifeCluster(false),
    ];
    onTestFinished(async () => void (await Promise.all([cluster.stopAll(), spare.stopAll()])));
    const placeOf = (node: string): string => join(cluster.dir, `backups-${node}`);
    const times = { STARLING_S3_KEEP: "1s", STARLING_S3_SWEEP_EVERY: "1s", STARLING_LOG_LEVEL: "debug" };
    const at = await startWithS3(cluster, (node) => ({
      ...times,
      ...(node === "eu1" && { STARLING_BACKUP_TO: placeOf(node) }),
    }));
    await makeHome(cluster, "eu", { buckets: ["eu-"], regions: { eu: 1 }, shards: 2 });
    const [eu, us, { url }] = [cluster.node("eu1"), cluster.node("us1"), at("us1")];
    const paths = [0, 1, 2, 3, 4, 5].flatMap((n) => [`eu-born/${MARKER}-${n}`, `moved/${n}`]);
    const textOf = (path: string): string => `${MARKER} ${path} `.repeat(1_000);
    const expectAllAt = async (from: string): Promise<void> => {
      for (const path of paths) expect(await must(fetch(`${from}/${path}`))).toBe(textOf(path));
    };
    for (const bucket of ["eu-born", "moved"]) await put(`${url}/${bucket}`);
    for (const path of paths) await put(`${url}/${path}`, textOf(path));
    expect(filesWith(MARKER, us.dataDir)).toHaveLength(paths.length / 2);
    await spare.printed(null, "move", "moved", "--to", "eu", "--node", eu.url);
    await expect.poll(() => filesWith(MARKER, us.dataDir), PATIENCE).toEqual([]);
    await expectAllAt(url);

    await spare.printed(null, "backup", "now", "--node", eu.url);
    const from = ["--from", placeOf("eu1")];
    const [fresh, [port]] = [await spare.add("eu9"), await freePorts(1)];
    await spare.printed(null, "restore", ...from, "--into", fresh.dataDir, "--node.id", "eu9", "--node.region", "eu");
    await spare.start("eu9", ["--s3.bind", `127.0.0.1:${port}`]);
    await expectAllAt(`http://127.0.0.1:${port}`);

    for (const path of paths.filter((one) => one.startsWith("eu-")))
      await must(fetch(`${url}/${path}`, { method: "DELETE" }));
    await expect.poll(() => chunksIn(cluster), PATIENCE).toBe(paths.length / 2);
    await spare.printed(null, "restore", ...from, "--bucket", "eu-born", "--node", us.url);
    await expectAllAt(url);
    expect([filesWith(MARKER, us.dataDir), readFileSync(us.logFile).includes(MARKER)]).toEqual([[], false]);

    await spare.printed(null, "backup", "verify", ...from);
    rmSync(join(placeOf("eu1"), filesWith(textOf(paths[0] ?? ""), placeOf("eu1"))[0] ?? ""));
    expect(JSON.stringify(await spare.starling(null, "backup", "verify", ...from))).toContain("missing");
  });
});

test(
  "a restore of a bucket sets tags and access lists back, names other settings, and revives no upload",
  LONG,
  async () => {
    const cluster = new LifeCluster(false);
    onTestFinished(() => cluster.stopAll());
    const [[port], place] = [await freePorts(1), join(cluster.dir, "backups")];
    const node = await cluster.found("eu1", "birds", "--s3.bind", `127.0.0.1:${port}`, "--backup.to", place);
    const box = `http://127.0.0.1:${port}/box`;
    const tag = (value: string) =>
      put(`${box}/k?tagging`, `<Tagging><TagSet><Tag><Key>a</Key><Value>${value}</Value></Tag></TagSet></Tagging>`);
    await put(box);
    await put(`${box}?versioning`, "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>");
    await put(`${box}/k`, "v");
    await tag("right");
    const [, upload] = /<UploadId>(.*?)</.exec(await must(fetch(`${box}/open?uploads`, { method: "POST" }))) ?? [];
    await cluster.printed(node, "backup", "now");
    await tag("wrong");
    for (const path of [box, `${box}/k`])
      await must(fetch(`${path}?acl`, { method: "PUT", headers: { "x-amz-acl": "public-read" } }));
    await must(fetch(`${box}/open?uploadId=${upload}`, { method: "DELETE" }));
    const { stdout, stderr } = await cluster.starling(
      node,
      "restore",
      "--from",
      place,
      "--bucket",
      "box",
      "--changed",
      "--yes",
    );
    expect(stdout, stderr).toContain("0 records are brought back, 1 are set back");
    expect(stderr).toContain("stay as they are now: acl.");
    expect(await must(fetch(`${box}/k?tagging`))).toContain("right");
    expect(await must(fetch(`${box}/k?acl`))).not.toContain("AllUsers");
    await cluster.printed(node, "backup", "now");
    const at = new Date().toISOString();
    await cluster.printed(node, "bucket", "drop", "box", "--confirm", "box");
    const restore = ["restore", "--from", place, "--bucket", "box", "--at", at];
    expect((await cluster.starling(node, ...restore)).stderr).toMatch(/makes the bucket public again.*--yes/s);
    await cluster.printed(node, ...restore, "--yes");
    expect(await must(fetch(`${box}?acl`))).toContain("AllUsers");
  },
);
