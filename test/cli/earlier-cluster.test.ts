import { existsSync, mkdirSync, realpathSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { beforeEach, describe, expect, onTestFinished, test, vi } from "vitest";
import { saveLastRun } from "../../src/cli/node/last-run.ts";
import { nodeCommand } from "../../src/cli/node/node-command.ts";
import { SETTING_NAMES, SETTINGS, type Values } from "../../src/runtime/config/settings.ts";
import type { Config } from "../../src/runtime/config/types.ts";
import { tempFolder } from "./apply/kit.ts";

// `starling node` up to the point at which the node would run: where it looks for its data, and what it does if there is none.

const NAMED = ["--cluster.id", "c", "--cluster.salt", "00112233445566778899aabbccddeeff"];
let [root, home, other, file] = ["", "", "", ""];
let reread: () => Values;

beforeEach(() => {
  root = realpathSync(tempFolder());
  [home, other, file] = [join(root, "home"), join(root, "other"), join(root, "home", "node.toml")];
  for (const folder of [home, other]) mkdirSync(folder);
  vi.stubEnv("XDG_STATE_HOME", join(root, "state"));
  const before = process.cwd();
  onTestFinished(() => {
    process.chdir(before);
    vi.unstubAllEnvs();
  });
});

/** Returns the configuration with which the node runs. Like a real node, it leaves a store, and a record beside its directory. */
async function startIn(folder: string, ...args: string[]): Promise<Config | undefined> {
  process.chdir(folder);
  let started: Config | undefined;
  const run = async (config: Config, _warnings: unknown, again: () => Values): Promise<void> => {
    [started, reread] = [config, again];
    mkdirSync(config.node.dataDir, { recursive: true });
    writeFileSync(join(config.node.dataDir, "data.db"), "");
    saveLastRun(config.node.dataDir, { node: config.node.id, cluster: config.cluster.name, others: [] });
  };
  await nodeCommand(run, async () => null).parseAsync(args, { from: "user" });
  return started;
}

describe("a path in a configuration file", () => {
  test("is relative to the file, also after a reload; a path in a flag is not", async () => {
    writeFileSync(file, 'node.data_dir = "data"\nbackup = { to = "../backups", key_file = "key" }\n');
    const config = await startIn(other, "--config", "../home/node.toml", "--backup.key_file", "mine");
    expect(config?.settings).toMatchObject({
      "node.data_dir": join(home, "data"),
      "backup.to": join(root, "backups"),
      "backup.key_file": "mine",
    });
    writeFileSync(file, 'node.data_dir = "data"\nbackup.to = "copies"\n');
    expect(reread()["backup.to"]).toBe(join(home, "copies"));
    for (const place of ["s3://bucket/prefix", "file:///backups", ""]) {
      writeFileSync(file, `node.data_dir = "data"\nbackup.to = "${place}"\n`);
      expect(reread()["backup.to"]).toBe(place);
    }
  });

  test("is declared as one by each setting that names a file or a directory", () => {
    const paths = SETTING_NAMES.filter((name) => /^(?:PEM )?file\b|\bdirectory\b/.test(SETTINGS[name].about));
    expect(paths).toContain("node.data_dir");
    expect(paths.filter((name) => !SETTINGS[name].kind.isPath)).toEqual([]);
  });

  test("has its default beside the file", async () => {
    writeFileSync(file, "");
    expect((await startIn(other, "--config", file))?.node.dataDir).toBe(join(home, ".starling", "node"));
  });

  test.each([
    ["node.data_dir", "data", "data.db"],
    ["backup.to", "backups", "a-backup"],
  ])("is refused if %s has data only in the working directory", async (name, path, content) => {
    writeFileSync(file, `${name} = "${path}"\n`);
    mkdirSync(join(other, path));
    writeFileSync(join(other, path, content), "");
    const refusal = await startIn(other, "--config", file).catch(String);
    for (const folder of [home, other]) expect(refusal).toContain(join(folder, path));
    expect(existsSync(join(home, path))).toBe(false);
  });

  test("can't put the key file into a data directory that a flag names", async () => {
    writeFileSync(file, 'security.key_file = "data/keys"\n');
    await expect(startIn(home, "--config", file, "--node.data_dir", "data")).rejects.toThrow("key_file lies in");
  });
});

describe.each([
  ["makes its cluster", []],
  ["has settings that name its cluster", NAMED],
])("a single node that %s", (_, flags) => {
  test("refuses to start empty in another folder, and names its data", async () => {
    await startIn(home, ...flags);
    const dataDir = join(home, ".starling", "node");
    await expect(startIn(other, ...flags)).rejects.toThrow(`--node.data_dir ${dataDir}`);
    expect(existsSync(join(other, ".starling"))).toBe(false);
    expect(await startIn(other, ...flags, "--node.data_dir", dataDir)).toBeDefined();
    expect(await startIn(other, ...flags, "--anew")).toBeDefined();
  });

  test("starts beside a node with another address, and after the other folder is gone", async () => {
    await startIn(home, ...flags);
    expect(await startIn(other, ...flags, "--client.bind", "127.0.0.1:8001")).toBeDefined();
    rmSync(home, { recursive: true });
    expect(await startIn(root, ...flags)).toBeDefined();
  });

  test("needs --anew after it has lost its directory", async () => {
    const args = [...flags, "--node.data_dir", join(home, "data")];
    await startIn(home, ...args);
    rmSync(join(home, "data"), { recursive: true });
    await expect(startIn(home, ...args)).rejects.toThrow(/data\.past\.json.*--anew/);
    expect(await startIn(home, ...args, "--anew")).toBeDefined();
  });

  test("needs --anew if backup.to has backups, or can't be read", async () => {
    const manifests = join(root, "backups", "earlier", "manifest");
    mkdirSync(manifests, { recursive: true });
    writeFileSync(join(manifests, `20270101T000000.000Z-n1-${"0".repeat(32)}.json.gz`), "");
    const args = [...flags, "--backup.to", join(root, "backups")];
    await expect(startIn(home, ...args)).rejects.toThrow(/has backups of a cluster earlier.*--anew/);
    writeFileSync(file, "");
    await expect(startIn(home, ...flags, "--backup.to", file)).rejects.toThrow(/can't be searched.*--anew/);
    expect(await startIn(home, ...args, "--anew")).toBeDefined();
  });

  test("starts although it can't write to the state directory", async () => {
    writeFileSync(join(root, "state"), "");
    expect(await startIn(home, ...flags)).toBeDefined();
  });
});

test("one of several owners that has lost its directory waits for the data of the others", async () => {
  const owners = ["--cluster.owners", "n1/local@127.0.0.1:7003,n2/local@127.0.0.1:7013"];
  const args = [...NAMED, ...owners, "--node.data_dir", join(home, "data")];
  expect((await startIn(home, ...args))?.node.ifStoreIsNew).toBeUndefined();
  rmSync(join(home, "data"), { recursive: true });
  expect((await startIn(home, ...args))?.node.ifStoreIsNew).toBe("lost");
});
