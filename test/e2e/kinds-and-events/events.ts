import { join } from "node:path";
import { expect } from "vitest";
import { EXIT } from "../../../src/cli/framework/exit.ts";
import type { EventName } from "../../core/metadata/kinds-and-events/cells.ts";
import { ANSWER_MS, MAIN, until } from "../cluster.ts";
import { HOME } from "./configuration.ts";
import { BOX } from "./gateways.ts";
import { DEFAULT_TTL, EXPIRING } from "./kind.ts";
import { BUCKETS } from "./kinds.ts";
import { HOLD_PATH } from "./records.ts";
import { founded, joined, Site } from "./site.ts";

/** Does what an operator would do. Returns the node at which users look afterwards. */
type Event = (site: Site) => Promise<Site>;

async function moveAll(site: Site, to: string): Promise<void> {
  for (const bucket of BUCKETS) await site.run("move", bucket, "--to", to, "--yes");
}

/** Makes a backup, loses each bucket in this way, and restores it. */
async function restoreAfter(site: Site, lose: (bucket: string) => Promise<unknown>): Promise<Site> {
  await site.run("backup", "now");
  const at = new Date().toISOString();
  // Nobody can delete a hold that has not ended.
  await site.must(`POST ${HOLD_PATH}`, { op: "giveBack" });
  for (const bucket of BUCKETS) {
    await lose(bucket);
    const isEmpty = async (): Promise<boolean> => (await site.must(`GET /v1/export?bucket=${bucket}`)).text === "";
    await until(`${bucket} is empty`, isEmpty, ANSWER_MS);
  }
  await site.run("backup", "now");
  for (const bucket of BUCKETS) await site.restoreBucket(bucket, at);
  return site;
}

/** The node that takes the place of this one, and what the commands have printed so far. */
function after(old: Site, next: Site): Site {
  next.said = old.said + next.said;
  return next;
}

export const RUN: Readonly<Record<EventName, Event>> = {
  async restart(site) {
    await site.stop("SIGKILL");
    return site.start();
  },
  copy: (site) => joined(site, "eu3"),
  async move(site) {
    await moveAll(site, HOME);
    return site;
  },
  async moveBack(site) {
    await moveAll(site, HOME);
    await moveAll(site, "everywhere");
    return site;
  },
  async restoreInto(site) {
    await site.run("backup", "now");
    await site.stop();
    const next = await Site.add(site.cluster, "eu1");
    const { flags, dataDir } = next.node;
    const settings = flags.toSpliced(flags.indexOf("--node.data_dir"), 2);
    await site.run("restore", "--from", site.backups, "--into", dataDir, "--tokens", ...settings);
    return after(site, await next.start());
  },
  restoreBucket: (site) => restoreAfter(site, (bucket) => site.must(`DELETE /v1/kv/${bucket}?all=true`)),
  dropAndRestore: (site) => restoreAfter(site, (bucket) => site.run("bucket", "drop", bucket, "--confirm", bucket)),
  async exportImport(site) {
    const file = join(site.cluster.dir, "export.ndjson");
    await site.run("export", "--out", file);
    await site.stop();
    const next = await founded(site.cluster);
    for (const bucket of [EXPIRING, BOX]) await next.must(`PUT /v1/buckets/${bucket}`, DEFAULT_TTL);
    // The import refuses the record with a file. The other rows show that it refuses nothing else.
    expect(await next.tries("import", file), next.said).toBe(EXIT.failed);
    return after(site, next);
  },
  async upgrade(site) {
    await site.stop();
    site.cluster.main = MAIN;
    return site.start();
  },
};
