import { expect, it } from "vitest";
import { Archive, FILE_BYTES_MAX, timeOfManifest } from "../../../src/cluster/backup/archive/archive.ts";
import { decodeControl, decodeLog, decodeRows, encodeRows } from "../../../src/cluster/backup/archive/contents.ts";
import { parseBackupKey } from "../../../src/cluster/backup/archive/encryption.ts";
import { InputError } from "../../../src/kernel/assert.ts";
import { fromUtf8, toBase64, utf8 } from "../../../src/kernel/bytes.ts";
import type { Places } from "../../sim/archives.ts";
import { archiveEnv, manifestOf, T0, threeBackups } from "./archives.ts";

const KEY = new Uint8Array(32).fill(9);
const OTHER_KEY = new Uint8Array(32).fill(8);
const SECRET = "the eagle lands at noon ".repeat(50);

it("equal content is one file, whoever stores it and however often", async () => {
  const places: Places = new Map();
  for (const key of [null, KEY]) {
    const [one, two] = [archiveEnv(places), archiveEnv(places)].map(
      (env) => new Archive(env, env.archives.open(`place ${key}`), "birds-1", key),
    ) as [Archive, Archive];
    const file = await one.put("rows", utf8(SECRET), [1, 2]);
    expect(await two.put("rows", utf8(SECRET), [1, 2])).toEqual(file);
    expect(places.get(`place ${key}`)?.size).toBe(1);
    expect(fromUtf8(await two.get(file))).toBe(SECRET);
  }
});

it("a sealed file shows nothing, and opens with its key alone, as the kind of file that it is", async () => {
  const places: Places = new Map();
  const env = archiveEnv(places);
  const { folder } = new Archive(env, env.archives.open("p"), "birds-1", KEY);
  const of = (key: Uint8Array | null): Archive => new Archive(env, env.archives.open("p"), "birds-1", key, folder);
  const file = await of(KEY).put("log", utf8(SECRET));
  const stored = places.get("p")?.get(of(KEY).pathOf(file))?.bytes ?? new Uint8Array();
  expect(Buffer.from(stored).includes("eagle")).toBe(false);
  await expect(env.archives.expand(stored, 1000)).rejects.toThrow();
  await expect(of(OTHER_KEY).get(file)).rejects.toThrow(`log/${file.name} is not encrypted with the key`);
  await expect(of(null).get(file)).rejects.toThrow("is encrypted: set backup.key_file");
  places.get("p")?.set(of(KEY).pathOf({ ...file, kind: "rows" }), { bytes: stored, changedMs: 0 });
  await expect(of(KEY).get({ ...file, kind: "rows" })).rejects.toThrow("is not encrypted with the key");
});

it("each key has an archive of its own: nobody without the key can add backups, and a new key begins anew", async () => {
  const env = archiveEnv();
  const sealed = await threeBackups(env, KEY);
  for (const key of [OTHER_KEY, null])
    expect(await new Archive(env, sealed.target, "birds-1", key).newest(), String(key)).toBeNull();
  const plain = await threeBackups(env, null);
  const name = (await plain.names())[0] ?? "";
  await sealed.target.put(
    sealed.pathOfManifest(name),
    (await plain.target.get(plain.pathOfManifest(name))) ?? utf8(""),
  );
  await expect(sealed.manifest(name)).rejects.toThrow(`${name}.json.gz is damaged`);
  const [file] = (await plain.newest())?.files ?? [];
  if (!file) throw new Error("a backup has files");
  await sealed.target.put(sealed.pathOf(file), (await plain.target.get(plain.pathOf(file))) ?? utf8(""));
  await expect(sealed.get(file)).rejects.toThrow("is not encrypted with the key");
});

it("manifests are sorted by the times in their names, and a later format is refused by its number", async () => {
  const env = archiveEnv();
  const archive = await threeBackups(env, null);
  const names = await archive.names();
  expect(names.map(timeOfManifest)).toEqual([T0, T0 + 900_000, T0 + 1_800_000]);
  expect((await archive.newest())?.name).toBe(names[2]);
  const later = {
    ...manifestOf(T0 + 3_600_000, [
      { from: {}, to: {} },
      { from: {}, to: {} },
    ]),
    format: 3 as 1,
  };
  const name = await archive.putManifest(later);
  await expect(archive.newest()).rejects.toThrow(
    `the backup ${name} has format 3, and this version of starling reads only formats 1 and 2`,
  );
});

it("a place shows which clusters have backups in it, the newest first, whatever their ids are", async () => {
  const env = archiveEnv();
  const target = env.archives.open("p");
  const parts = [
    { from: {}, to: {} },
    { from: {}, to: {} },
  ] as const;
  for (const [i, id] of ["a", "../b c/ü", ".."].entries())
    for (const ms of [0, 1000])
      await new Archive(env, target, id, KEY).putManifest(
        manifestOf(T0 + i + ms, parts, { cluster: { id, name: `n${i}` }, files: [] }),
      );
  await target.put("notes/manifest/readme.txt", utf8("not ours"));
  expect(await Archive.clusters(env, target)).toEqual([
    { id: "..", folder: expect.stringMatching(/^%2E%2E\+[0-9a-f]{8}$/), name: "n2", lastMs: T0 + 1002 },
    { id: "../b c/ü", folder: expect.stringContaining("%2F"), name: "n1", lastMs: T0 + 1001 },
    { id: "a", folder: expect.stringMatching(/^a\+/), name: "n0", lastMs: T0 + 1000 },
  ]);
  for await (const { name } of target.list("")) expect(name.split("/")).not.toContain("..");
});

it("what is too large or malformed is refused", async () => {
  const env = archiveEnv();
  const archive = new Archive(env, env.archives.open("p"), "a", null);
  await expect(archive.put("rows", new Uint8Array(FILE_BYTES_MAX + 1))).rejects.toThrow("at most 67108864 bytes");
  const bomb = await env.archives.compress(new Uint8Array(1001));
  await expect(env.archives.expand(bomb, 1000)).rejects.toThrow();
  const rows = encodeRows([{ partition: 1, vector: utf8("vector"), rows: [] }]);
  for (const decode of [decodeRows, decodeLog, decodeControl])
    expect(() => decode(rows.subarray(2))).toThrow(InputError);
  expect(parseBackupKey(`${toBase64(KEY)}\n`)).toEqual(KEY);
  expect(() => parseBackupKey(toBase64(KEY.subarray(16)))).toThrow("the key of backups has 32 bytes");
});
