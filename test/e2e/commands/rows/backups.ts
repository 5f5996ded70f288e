import { cpSync, readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect, onTestFinished } from "vitest";
import { Archive } from "../../../../src/cluster/backup/archive/archive.ts";
import { putLines } from "../../../../src/cluster/backup/archive/chunk-files.ts";
import { present } from "../../../../src/kernel/assert.ts";
import { toHex, utf8 } from "../../../../src/kernel/bytes.ts";
import { realArchives } from "../../../../src/runtime/env/real/backup-targets/targets.ts";
import { Operator, type Run, tempFolder } from "../../../cli/apply/kit.ts";
import { archiveEnv, backUp, T0 } from "../../../cluster/backup/archives.ts";
import { ANSWER_MS, json, RealCluster } from "../../cluster.ts";
import { type Ended, starlingWith } from "../../command.ts";
import { restoreInProcess } from "../../restore-command.ts";
import type { Removal, Rows } from "../row.ts";

// The commands backup and restore.

const FIXTURE = fileURLToPath(new URL("../../../cluster/backup/format-1/plain", import.meta.url));

const runOf = ({ code, stdout, stderr }: Ended): Run => ({ code: code ?? -1, out: stdout, err: stderr });

function copyOfFixture(): string {
  const place = tempFolder();
  cpSync(FIXTURE, join(place, "plain"), { recursive: true });
  return place;
}

interface BackedUp {
  readonly url: string;
  readonly place: string;
  /** Restores the bucket `shop`. */
  restore(...more: string[]): Promise<Run>;
}

/** A node whose record `shop/pear` is in a backup. Restores build their data on a real disk, which the simulator doesn't have. */
async function backedUpNode(): Promise<BackedUp> {
  const cluster = await RealCluster.make(["eu"], { secured: false });
  onTestFinished(() => cluster.stopAll());
  await cluster.startAll();
  await cluster.founded();
  const [{ url }, place] = [cluster.node("eu"), join(cluster.dir, "backups")];
  await fetch(`${url}/v1/kv/shop/pear`, json("PUT", 3));
  const env = { STARLING_NODE: url };
  expect(await starlingWith(env, ["backup", "now", "--to", place], ANSWER_MS)).toMatchObject({ code: 0 });
  return {
    url,
    place,
    restore: async (...more) => runOf(await restoreInProcess(env, ["--from", place, "--bucket", "shop", ...more])),
  };
}

async function writtenAfterBackup(key: string, option: string): Promise<Removal> {
  const { url, restore } = await backedUpNode();
  await fetch(`${url}/v1/kv/shop/${key}`, json("PUT", 7));
  return {
    run: (...more) => restore(option, ...more),
    isIntact: async () => (await (await fetch(`${url}/v1/kv/shop/${key}`)).text()) === "7",
  };
}

export const BACKUPS: Rows = {
  "backup now": {
    removes: "nothing",
    does: {
      async "a node is unreachable"() {
        const operator = await Operator.start();
        operator.cluster.cutRegion("eu");
        operator.onRequest = () => operator.cluster.kernel.runFor(5_000);
        const run = await operator.run("backup", "now", "--to", "/backups", "--json");
        expect(run.err).toContain("may be missing what eu1 wrote");
        return run;
      },
    },
  },
  "backup ls": {
    removes: "nothing",
    does: {
      async "a manifest is damaged"() {
        const place = copyOfFixture();
        const folder = join(place, "plain", "manifest");
        writeFileSync(join(folder, readdirSync(folder)[0] ?? ""), "damaged");
        return runOf(await starlingWith({}, ["backup", "ls", "--from", place, "--json"], ANSWER_MS));
      },
    },
  },
  "backup verify": {
    removes: "nothing",
    does: {
      async "encrypted chunks can't be checked without their key"() {
        const [env, place] = [{ ...archiveEnv(), archives: realArchives }, tempFolder()];
        const archive = new Archive(env, realArchives.open(place), "birds-1", new Uint8Array(32));
        const name = archive.chunkName(toHex(env.sha256(utf8("bytes"))));
        const sizeBytes = await archive.putChunk(name, utf8("bytes"));
        await backUp(
          archive,
          T0,
          [
            { rowsAt: {}, from: {}, to: {} },
            { rowsAt: {}, from: {}, to: {} },
          ],
          null,
        );
        const [first] = await archive.bareManifests();
        const chunks = { files: await putLines(archive, "held", [name]), sizeBytes, lacking: 0 };
        await archive.putManifest({ ...present(first, "it was stored"), atMs: T0 + 1, chunks });
        return runOf(await starlingWith({}, ["backup", "verify", "--from", place, "--json"], ANSWER_MS));
      },
    },
  },
  restore: {
    removes: {
      "--changed overwrites a record": () => writtenAfterBackup("pear", "--changed"),
      "--exact deletes a record": () => writtenAfterBackup("plum", "--exact"),
    },
    does: {
      async "--bucket names a time that no backup covers"() {
        const { restore } = await backedUpNode();
        return restore("--at", new Date().toISOString(), "--json");
      },
      async "--into names a time after the newest backup"() {
        const { place } = await backedUpNode();
        const into = ["--into", join(tempFolder(), "data"), "--at", new Date().toISOString()];
        return runOf(await restoreInProcess({}, ["--from", place, ...into, "--json"]));
      },
    },
  },
};
