import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { mkdirSync, statfsSync } from "node:fs";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { RealCluster } from "./cluster.ts";
import { missing, pause } from "./faults.ts";
import { importAt, makeHome, must, regionOf, shardsConverged } from "./homes-kit.ts";

/** E2E_HOMES_DISK_MB=300 E2E_HOMES_DATA_MB=500 E2E_HOMES_SHARDS=16 E2E_HOMES_COPIES=2 is the acceptance run. */
const DISK_MB = Number(process.env.E2E_HOMES_DISK_MB ?? 64);
const DATA_MB = Number(process.env.E2E_HOMES_DATA_MB ?? 66);
const SHARDS = Number(process.env.E2E_HOMES_SHARDS ?? 8);
const COPIES = Number(process.env.E2E_HOMES_COPIES ?? 1);
/** The acceptance run reads each record at each node. By default, the nodes take turns. */
const READS_EVERYWHERE = process.env.E2E_HOMES_DATA_MB !== undefined;
const VALUE_BYTES = 100_000;
const RECORDS = (DATA_MB * 1e6) / VALUE_BYTES;
const RECORDS_OF_IMPORT = 10;
/** A node looks at its disk once a second, and then shortens its log. So a tiny disk must not be filled within a few seconds. */
const PAUSE_MS = 10_000 / DISK_MB;

const lacking = missing("root", "mount");
if (lacking) console.warn(`a home larger than a disk is skipped: ${lacking} missing`);

const textOf = (n: number): string =>
  createHash("shake128", { outputLength: (VALUE_BYTES * 3) / 4 })
    .update(String(n))
    .digest("base64");

describe.skipIf(lacking)("a home that is larger than each disk (skipped without root, for a tmpfs)", () => {
  let cluster: RealCluster;
  const mounted: string[] = [];
  beforeAll(async () => {
    cluster = await RealCluster.make(["eu1", "eu2", "eu3", "eu4", "eu5"], { regionOf });
    for (const { dataDir } of cluster.nodes) {
      mkdirSync(dataDir);
      execFileSync("mount", ["-t", "tmpfs", "-o", `size=${DISK_MB * 1e6}`, "starling-test", dataDir]);
      mounted.push(dataDir);
    }
    await cluster.startAll();
    await makeHome(cluster, "big", { buckets: ["big"], regions: { eu: COPIES }, shards: SHARDS });
  });
  afterAll(async () => {
    await Promise.all(cluster.nodes.map(({ name }) => cluster.kill(name)));
    for (const dataDir of mounted) execFileSync("umount", [dataDir]);
    await cluster.stopAll();
  });

  const used = (): number[] => mounted.map((dir) => statfsSync(dir)).map(({ bavail, blocks }) => 1 - bavail / blocks);

  it("gives each record back, answers at each node, and fills no disk above 85 %", { timeout: 900_000 }, async () => {
    let fullest = 0;
    for (let from = 0; from < RECORDS; from += RECORDS_OF_IMPORT) {
      const numbers = Array.from({ length: Math.min(RECORDS_OF_IMPORT, RECORDS - from) }, (_, i) => from + i);
      const records = numbers.map((n) => ({ bucket: "big", key: `r${n}`, value: textOf(n) }));
      const { url } = cluster.nodes[(from / RECORDS_OF_IMPORT) % cluster.nodes.length] ?? cluster.node("eu1");
      await importAt(url, records);
      fullest = Math.max(fullest, ...used());
      await pause(PAUSE_MS);
    }
    await shardsConverged(cluster);
    for (let n = 0; n < RECORDS; n++) {
      const asked = cluster.nodes.filter((_, i, all) => READS_EVERYWHERE || i === n % all.length);
      const texts = await Promise.all(asked.map(({ url }) => must(fetch(`${url}/v1/kv/big/r${n}`))));
      const wanted = JSON.stringify(textOf(n));
      expect(
        texts.every((text) => text === wanted),
        `r${n}`,
      ).toBe(true);
    }
    console.log(
      `${DATA_MB} MB, ${COPIES} times, on five disks of ${DISK_MB} MB; used: ${used().map((share) => share.toFixed(2))}, at most ${fullest.toFixed(2)}`,
    );
    expect(Math.max(fullest, ...used())).toBeLessThanOrEqual(0.85);
  });
});
