import { describe, expect, it } from "vitest";
import { Archive } from "../../../src/cluster/backup/archive/archive.ts";
import { verifyArchive } from "../../../src/cluster/backup/archive/verify.ts";
import type { Places } from "../../sim/archives.ts";
import { archiveEnv, backUp, T0, threeBackups } from "./archives.ts";

/** The data that the backups make is what the node had. */
const same = async (): Promise<string[]> => ["00", "00"];
const KEY = new Uint8Array(32).fill(9);

describe.each([
  ["compressed", null],
  ["sealed", KEY],
] as const)("an archive whose files are %s", (_, key) => {
  it("is whole, and says between which times data can be restored", async () => {
    const archive = await threeBackups(archiveEnv(), key);
    const verified = await verifyArchive(archive, same);
    expect(verified).toMatchObject({ backups: 3, files: 5, fromMs: T0, toMs: T0 + 1_800_000, findings: [] });
  });

  it("whichever file has one flipped byte: a deep check names it", async () => {
    const places: Places = new Map();
    const archive = await threeBackups(archiveEnv(places), key);
    const files = places.get("memory") ?? new Map();
    expect(files.size).toBe(8);
    for (const [name, whole] of [...files])
      for (const at of [0, Math.floor(whole.bytes.length / 2), whole.bytes.length - 1]) {
        const bytes = whole.bytes.slice();
        bytes[at] ^= 1;
        files.set(name, { ...whole, bytes });
        const { findings } = await verifyArchive(archive, same);
        expect(
          findings.map(({ file }) => file),
          `${name}, byte ${at}`,
        ).toEqual([name]);
        files.set(name, whole);
      }
    expect((await verifyArchive(archive, same)).findings).toEqual([]);
  });

  it("a check of hashes names a file with a flipped bit, also without the key", async () => {
    const places: Places = new Map();
    const env = archiveEnv(places);
    const { folder } = await threeBackups(env, key);
    const archive = new Archive(env, env.archives.open("memory"), "birds-1", null, folder);
    const files = places.get("memory") ?? new Map();
    for (const [name, whole] of [...files]) {
      const bytes = whole.bytes.slice();
      bytes[bytes.length >> 1] ^= 1;
      files.set(name, { ...whole, bytes });
      expect((await verifyArchive(archive, "hashes")).findings.map(({ file }) => file)).toEqual([name]);
      files.set(name, whole);
    }
    expect((await verifyArchive(archive, "hashes")).findings).toEqual([]);
  });

  it("whichever file is missing: a check names it, without the key, too", async () => {
    const places: Places = new Map();
    const env = archiveEnv(places);
    const { folder } = await threeBackups(env, key);
    const archive = new Archive(env, env.archives.open("memory"), "birds-1", null, folder);
    const files = places.get("memory") ?? new Map();
    const newest = [...files.keys()].filter((name) => name.includes("/manifest/")).at(-1);
    for (const [name, whole] of [...files]) {
      files.delete(name);
      const { findings, toMs } = await verifyArchive(archive, "sizes");
      // No later backup names the newest one: only its time is missing.
      if (name === newest) expect(toMs).toBe(T0 + 900_000);
      else expect(findings.map(({ file }) => file)).toEqual([name]);
      files.set(name, whole);
    }
  });
});

it("data that differs from what the node had is found", async () => {
  const archive = await threeBackups(archiveEnv(), null);
  const { findings } = await verifyArchive(archive, async () => ["00", "01"]);
  expect(findings).toEqual([
    {
      kind: "other-data",
      file: expect.stringContaining("T103000.000Z-eu"),
      detail: expect.stringMatching(/partitions 1$/),
    },
  ]);
});

it("verify names the times that a cut log has lost, and finds no damage in that", async () => {
  const archive = await threeBackups(archiveEnv(), null);
  expect(await verifyArchive(archive, "sizes")).toMatchObject({ lost: [], findings: [] });
  const anew = { rowsAt: { eu: 20, us: 4 }, from: { eu: 20, us: 4 }, to: { eu: 20, us: 4 } };
  await backUp(archive, T0 + 2_700_000, [anew, anew], (await archive.names()).at(-1) ?? null);
  const lost = [{ fromMs: T0 + 1_800_000, toMs: T0 + 2_700_000 }];
  expect(await verifyArchive(archive, "sizes")).toMatchObject({ lost, findings: [] });
});
