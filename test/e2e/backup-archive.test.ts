import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll, describe, expect, it } from "vitest";
import { Archive } from "../../src/cluster/backup/archive/archive.ts";
import { realArchives } from "../../src/runtime/env/real/backup-targets/targets.ts";
import { archiveEnv, manifestOf, T0 } from "../cluster/backup/archives.ts";
import { type Ended, starlingNow, starlingWith } from "./command.ts";

// Nodes are never asked here: the cluster may be gone.
const FIXTURE = fileURLToPath(new URL("../cluster/backup/format-1", import.meta.url));
const KEY_FILE = join(FIXTURE, "backup.key");
const SEALED = "sealed+82610379";
const home = mkdtempSync(join(tmpdir(), "starling-archive-"));
afterAll(() => rmSync(home, { recursive: true }));

const backup = (...args: string[]): Ended => starlingNow({ STARLING_NODE: "http://127.0.0.1:1" }, ["backup", ...args]);

describe("starling backup ls", () => {
  it("lets --cluster choose the backups from before the cluster had a key, and names the sealed ones", () => {
    const both = join(home, "both");
    cpSync(join(FIXTURE, "plain"), join(both, "plain"), { recursive: true });
    cpSync(join(FIXTURE, SEALED), join(both, "plain+82610379"), { recursive: true });
    expect(backup("ls", "--from", both, "--cluster", "plain")).toMatchObject({
      code: 0,
      stderr: expect.stringContaining("not read: plain+82610379"),
    });
  });

  it("shows each backup, and which buckets old ones may hold in plain text", () => {
    const { code, stdout, stderr } = backup("ls", "--from", FIXTURE, "--cluster", "sealed");
    expect([code, stdout.split("\n").length, stdout.split("\n")[1]]).toEqual([
      0,
      5,
      expect.stringMatching(/^2026-12-22 12:5\d:\d\d\teu\t8\d\d B\t4\t$/),
    ]);
    expect(stderr).toMatch(
      /^bucket patients was encrypted later: backups up to 2026-12-22 12:5\d:\d\d may hold its values in plain text\n$/,
    );
    const { backups } = JSON.parse(backup("ls", "--from", FIXTURE, "--cluster", "plain", "--json").stdout);
    expect(backups.map(({ records }: { records: number }) => records)).toEqual([4, 6, 5]);
  });

  it("says whose writes a backup lacks", async () => {
    const env = { ...archiveEnv(), archives: realArchives };
    const place = join(home, "cut");
    const us = { node: "us", region: "us", isLinked: false, behindEntries: null, heardMs: T0 - 3_480_000 };
    const ap = { node: "ap", region: "ap", isLinked: true, behindEntries: 7, heardMs: T0 };
    const parts = [
      { from: {}, to: {} },
      { from: {}, to: {} },
    ] as const;
    for (const [ms, owners] of [
      [0, [us, ap]],
      [86_400_000, [us, { ...ap, behindEntries: 0 }]],
    ] as const)
      await new Archive(env, realArchives.open(place), "a", null).putManifest(
        manifestOf(T0 + ms, parts, { owners, files: [] }),
      );
    expect(
      backup("ls", "--from", place)
        .stdout.split("\n")
        .map((line) => line.split("\t")[4]),
    ).toEqual([
      "other nodes",
      "without writes of us since 09:02, without the last 7 writes of ap",
      "without writes of us since 2026-03-02 09:02",
      undefined,
    ]);
  });

  it("fails if a manifest is damaged, and lists the others", () => {
    const place = join(home, "unreadable");
    cpSync(join(FIXTURE, "plain"), join(place, "plain"), { recursive: true });
    const folder = join(place, "plain", "manifest");
    writeFileSync(join(folder, readdirSync(folder).sort()[1] ?? ""), "damaged");
    const { code, stdout, stderr } = backup("ls", "--from", place);
    expect([code, stdout.trim().split("\n").length, stderr]).toEqual([1, 3, expect.stringContaining("damaged")]);
  });

  it("takes the place from a configuration file, and says what is missing", () => {
    const config = join(home, "starling.toml");
    writeFileSync(config, `[backup]\nto = "${FIXTURE}"\n`);
    expect(backup("ls", "--config", config)).toMatchObject({
      code: 2,
      stderr: expect.stringContaining("--cluster: plain (birds), sealed+82610379 (birds)"),
    });
    expect(backup("ls", "--config", config, "--cluster", "plain").code).toBe(0);
    expect(backup("ls")).toMatchObject({
      code: 2,
      stderr: expect.stringContaining("say where the backups are: --from"),
    });
    expect(backup("ls", "--from", home)).toMatchObject({
      code: 3,
      stderr: expect.stringContaining("there are no backups in"),
    });
    expect(backup("ls", "--from", "gs://x")).toMatchObject({
      code: 2,
      stderr: expect.stringContaining("s3://bucket/prefix"),
    });
    expect(backup("verify", "--from", FIXTURE, "--cluster", "plain", "--key-file", "none")).toMatchObject({
      code: 2,
      stderr: "starling: there is no file none\n",
    });
  });
});

describe("starling backup verify", () => {
  const place = join(home, "damaged");
  cpSync(join(FIXTURE, SEALED), join(place, SEALED), { recursive: true });
  const files = readdirSync(place, { recursive: true, encoding: "utf8" }).filter((name) =>
    /[0-9a-f]{32}(?:\.json\.gz)?$/.test(name),
  );
  const deep = (): Promise<Ended> =>
    starlingWith({}, ["backup", "verify", "--deep", "--from", place, "--key-file", KEY_FILE], 60_000);

  it("--deep makes the data, or names the damaged file", async () => {
    expect(await deep()).toMatchObject({
      code: 0,
      stdout: expect.stringContaining("restore the data that the cluster had"),
    });
    const [file = ""] = files.filter((name) => name.includes("/log/"));
    const whole = readFileSync(join(place, file));
    writeFileSync(
      join(place, file),
      whole.map((byte, at) => (at === 40 ? byte ^ 1 : byte)),
    );
    expect(await deep()).toMatchObject({
      code: 1,
      stdout: `damaged\t${file} is damaged: its content doesn't match its name\n`,
    });
    expect(backup("verify", "--from", place)).toMatchObject({ code: 1, stdout: expect.stringContaining(file) });
    expect(backup("verify", "--quick", "--from", place).stdout).toContain("are there with their sizes");
    writeFileSync(join(place, file), whole);
    expect(backup("verify", "--deep", "--from", place)).toMatchObject({
      code: 2,
      stderr: expect.stringContaining("--key-file"),
    });
  });

  it("names a missing file, whichever it is", () => {
    expect(files).toHaveLength(8);
    expect(backup("verify", "--from", place).stdout).toMatch(
      /^3 backups: all 5 files \(.*\) are as they were written\n.*from 2026-12-22 12:5.* UTC\n$/,
    );
    for (const file of files.sort().filter((_, at) => at !== 6)) {
      const whole = readFileSync(join(place, file));
      rmSync(join(place, file));
      const { code, stdout } = backup("verify", "--from", place);
      expect([code, stdout]).toEqual([1, expect.stringMatching(/^missing\t.*\n$/)]);
      expect(stdout).toContain(`${file} is missing`);
      writeFileSync(join(place, file), whole);
    }
  });
});
