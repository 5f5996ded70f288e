import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll, describe, expect, it } from "vitest";
import { Archive } from "../../../src/cluster/backup/archive/archive.ts";
import { parseBackupKey } from "../../../src/cluster/backup/archive/encryption.ts";
import { verifyArchive } from "../../../src/cluster/backup/archive/verify.ts";
import { BackupRestorer } from "../../../src/cluster/backup/restore/restorer.ts";
import { startNode } from "../../../src/node/node.ts";
import type { Log } from "../../../src/runtime/env/env.ts";
import { realArchives } from "../../../src/runtime/env/real/backup-targets/targets.ts";
import { makeRealEnv } from "../../../src/runtime/env/real/env.ts";

const silentLog: Log = { info() {}, warn() {}, error() {}, debug() {}, child: () => silentLog };
const FIXTURE = fileURLToPath(new URL("format-1", import.meta.url));

// What the first version with backups stored can be restored for ever (test/cluster/backup/format-1/README.md).
describe.each([
  {
    cluster: "plain",
    // As of the second of three backups.
    backup: 1,
    bucket: "birds",
    records: { owl: '{"wings":2}', robin: '"redder"', seen: 5, songs: ["dawn"] },
  },
  { cluster: "sealed", backup: 2, bucket: "patients", records: { ann: '"healthy"', bob: '"ill"' } },
])("the $cluster archive of format 1", ({ cluster, backup, bucket, records }) => {
  const home = mkdtempSync(join(tmpdir(), "starling-backups-"));
  afterAll(() => rmSync(home, { recursive: true }));
  const env = {
    ...makeRealEnv({ log: silentLog, keySource: { file: join(FIXTURE, "buckets") } }),
    archives: realArchives,
  };
  const key = cluster === "sealed" ? parseBackupKey(readFileSync(join(FIXTURE, "backup.key"), "utf8")) : null;
  const archive = new Archive(env, realArchives.open(FIXTURE), cluster, key);
  const restoring = new BackupRestorer(env, startNode);

  it("is whole, and makes the data that its cluster had", async () => {
    const verified = await verifyArchive(archive, (from, chain) =>
      restoring.digests(from, chain, join(home, "digests")),
    );
    expect(verified).toMatchObject({ backups: 3, findings: [] });
  });

  it("shows the records as they were", async () => {
    const { atMs = 0 } = (await archive.manifests())[backup] ?? {};
    const past = await restoring.past(await restoring.plan(archive, atMs), { bucket, prefix: "" }, join(home, "past"));
    const found: [string, unknown][] = [];
    for await (const line of past.lines()) {
      const { key: name, value } = JSON.parse(line) as { readonly key: string; readonly value: unknown };
      found.push([name, value]);
    }
    await past.stop();
    expect(Object.fromEntries(found)).toEqual(records);
  });
});
