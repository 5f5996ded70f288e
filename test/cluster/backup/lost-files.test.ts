import { expect, it } from "vitest";
import { Archive } from "../../../src/cluster/backup/archive/archive.ts";
import { verifyCluster } from "../../../src/cluster/backup/archive/verify-all.ts";
import { configFor } from "../../../src/cluster/backup/restore/restorer.ts";
import { present } from "../../../src/kernel/assert.ts";
import { toBase64 } from "../../../src/kernel/bytes.ts";
import { TargetError } from "../../../src/runtime/env/backup-target.ts";
import type { Env } from "../../../src/runtime/env/env.ts";
import { withPorts } from "../../api/gateway/ports.ts";
import { Client, content, S3 } from "../../api/s3/client.ts";
import { FileClient } from "../../db/files/kit.ts";
import { memoryArchives } from "../../sim/archives.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { sendJson, setHome } from "../../sim/homes.ts";
import { del, put } from "../../sim/scenarios/kit.ts";
import { backUpNow, digestsOf, placesOf, Restorer, withBackups } from "../placement/backups-kit.ts";
import { DAY_MS } from "./archives.ts";

const KEY = new Uint8Array(32).fill(7);
const SETTINGS = { ...S3, "backup.to": "/b", "backup.every": "24d" };
const OPTIONS = {
  nodes: [{ name: "eu", region: "eu" }],
  tuning: () => ({ layout: { partitionBits: 1, leafBits: 2 } }),
};
const FOLDERS = ["chunks", "control", "held", "log", "manifest", "rows", "runs", "wanted"];

type Scene = Awaited<ReturnType<typeof sceneIn>>;

/** A node with records, objects and attached files, inside and outside a home. Its archive has two chains of backups. */
async function sceneIn(c: SimCluster, key: Uint8Array | null) {
  const node = present(c.member("eu").node, "it runs");
  Object.assign(node.env.disk, { readText: async () => toBase64(KEY) });
  const restorer = new Restorer(c);
  const archives = memoryArchives(c.kernel.places, () => 0);
  // A new one for each use, because an archive caches its tables of runs.
  const open = (): Archive =>
    new Archive({ ...restorer.env, archives }, archives.open("/b"), c.config("eu").cluster.id, key);
  const [s3, http] = [new Client(c, "eu"), new FileClient(c, "eu")];
  await setHome(c, "eu", { buckets: ["home"], regions: { eu: 1 }, shards: 2 });
  for (const bucket of ["box", "homebox"]) await s3.ask(`PUT /${bucket}`);
  const backUp = async (body = {}): Promise<void> =>
    expect(await backUpNow(c, "eu", body)).toMatchObject({ state: "done" });
  // An object that is deleted, and whose chunk no node has, is listed in a `wanted` file.
  const loseObject = async (): Promise<void> => {
    const had = new Set(s3.files.keys());
    await s3.ask("PUT /box/brief", content("brief"));
    await s3.ask("DELETE /box/brief");
    for (const name of [...s3.files.keys()]) if (!had.has(name)) s3.files.delete(name);
  };
  for (let round = 0; round < 4; round++) {
    await put(c, "eu", `k${round}`, round);
    expect(await http.tries(`PUT /v1/kv/home/k${round}`, round)).toMatch(/^20/);
    if (round % 2 === 0) await s3.ask(`PUT /${round === 0 ? "box" : "homebox"}/o`, content(`object ${round}`));
    else await http.attach(`${round === 1 ? "home" : "b"}/file`, "a", content(`file ${round}`));
    if (round === 2) await del(c, "eu", "k0");
    if (round === 3) await loseObject();
    await backUp({ full: round === 1 });
  }
  const files = present(c.kernel.places.get("/b"), "it is open");
  // Old chunks are reused under other conditions than new ones.
  for (const [i, [name, file]] of [...files].entries())
    if (i % 2 === 0) files.set(name, { ...file, changedMs: file.changedMs - 5 * DAY_MS });
  const intact = new Map(files);
  return {
    files,
    intact,
    open,
    backUp,
    reset(): void {
      files.clear();
      for (const [name, file] of intact) files.set(name, file);
    },
    /** Restores the whole cluster, and compares it with the node. A restore checks each chunk against its hash. */
    async expectExactRestore(about: string): Promise<void> {
      const { restoring } = restorer;
      const restore = async () => {
        const plan = await restoring.plan(open(), Number.POSITIVE_INFINITY, { region: "eu" });
        const made = await restoring.directory(plan, configFor(restorer.freshFolder(), plan), {});
        return [made.lacking, [made, ...made.shards].map(({ digest }) => digest)];
      };
      expect(await restore().catch(String), about).toEqual([[], [c.replica("eu").status().digest, ...digestsOf(c)]]);
    },
  };
}

function withScene(key: Uint8Array | null, run: (scene: Scene, c: SimCluster) => Promise<void>): Promise<void> {
  const settings = { ...SETTINGS, ...(key && { "backup.key_file": "/key" }) };
  return withPorts(1, settings, async (c) => run(await sceneIn(c, key), c), OPTIONS);
}

const folderOf = (path: string): string => (path.includes("+chunks/") ? "chunks" : (path.split("/").at(-2) ?? ""));

// The files come from the target itself, so a new kind of file is tried too.
it.each([
  ["lost", null],
  ["truncated", KEY],
])("after any one file is %s, the next backup restores exactly", (damage, key) =>
  withScene(key, async ({ files, intact, reset, expectExactRestore }, c) => {
    expect([...new Set([...intact.keys()].map(folderOf))].sort()).toEqual(FOLDERS);
    const reported = new Set<string>();
    for (const [path, file] of intact) {
      reset();
      if (damage === "lost") files.delete(path);
      else files.set(path, { ...file, bytes: file.bytes.subarray(0, -1) });
      const run = await backUpNow(c, "eu");
      expect(run, path).toMatchObject({ state: "done" });
      if (JSON.stringify(run).includes('"damage"')) reported.add(folderOf(path));
      await expectExactRestore(path);
    }
    expect([...reported].sort()).toEqual(FOLDERS);
    reset();
    expect(await backUpNow(c, "eu")).toMatchObject({ backup: { full: false } });
  }),
);

it("after a bit of any one file has changed, the next backups find it, and restore exactly", () =>
  withScene(KEY, async ({ files, intact, reset, expectExactRestore }, c) => {
    const reported = new Set<string>();
    for (const [path, file] of intact) {
      reset();
      const bytes = file.bytes.map((byte, at) => (at === file.bytes.length >> 1 ? byte ^ 1 : byte));
      files.set(path, { ...file, bytes });
      // These chains have more files than one backup checks.
      const runs = [await backUpNow(c, "eu"), await backUpNow(c, "eu")];
      expect(runs, path).toMatchObject([{ state: "done" }, { state: "done" }]);
      if (JSON.stringify(runs).includes('"damage"')) reported.add(folderOf(path));
      await expectExactRestore(path);
    }
    expect([...reported].sort()).toEqual(FOLDERS);
  }));

it("a requested full backup needs no earlier file, and verify says that the damage is superseded", () =>
  withScene(null, async ({ files, intact, open, backUp, expectExactRestore }, c) => {
    const findings = async () => (await verifyCluster(open(), placesOf(c, "b"), async () => [])).findings;
    // The sizes stay the same, so only the hashes differ.
    for (const [path, file] of intact)
      if (folderOf(path) !== "manifest") files.set(path, { ...file, bytes: file.bytes.map((byte) => byte ^ 1) });
    expect((await findings()).filter(({ isSuperseded }) => !isSuperseded)).not.toEqual([]);
    await put(c, "eu", "later", 1);
    await backUp({ full: true });
    await expectExactRestore("all files are damaged");
    const left = (await findings()).filter(({ kind }) => kind === "damaged");
    expect(new Set(left.map(({ isSuperseded }) => isSuperseded))).toEqual(new Set([true]));
  }));

it("damage after the last full backup, or before the time to restore has one, still stops a restore", () =>
  withScene(null, async ({ files, intact, open, reset }) => {
    const manifests = await open().manifests();
    for (const [manifest, atMs] of [
      [manifests.at(-1), Number.POSITIVE_INFINITY],
      [manifests[0], manifests[0]?.atMs],
    ] as const) {
      reset();
      const path = open().pathOfManifest(manifest?.name ?? "");
      files.set(path, { ...present(intact.get(path), "it was stored"), bytes: new Uint8Array(1) });
      await expect(open().manifests(atMs)).rejects.toThrow("is damaged");
    }
  }));

it.each(["outside a home", "of a shard"])(
  "health fails until a scheduled backup has replaced lost rows %s",
  (where) => {
    let isReadOnly = false;
    const extras = ({ archives }: Env): object => {
      const open = present(archives, "simulated nodes have them").open.bind(archives);
      const refuse = (): Promise<void> => Promise.reject(new TargetError("no room"));
      Object.assign(archives ?? {}, { open: (to: string) => ({ ...open(to), ...(isReadOnly && { put: refuse }) }) });
      return {};
    };
    const run = async (c: SimCluster): Promise<void> => {
      const health = async (): Promise<unknown> => {
        await c.kernel.sleep(25_000);
        const { checks } = (await c.getJson("eu1", "/cluster/status")) as { checks: { name: string }[] };
        return checks.find(({ name }) => name === "backup");
      };
      await setHome(c, "eu", { buckets: ["b"], regions: { eu: 1 }, shards: 1 });
      await backUpNow(c, "eu1");
      const files = present(c.kernel.places.get("/eu"), "it is open");
      const isChosen = (path: string): boolean => path.includes("+shards") === (where === "of a shard");
      const rows = [...files.keys()].find((path) => folderOf(path) === "rows" && isChosen(path)) ?? "";
      files.delete(rows);
      isReadOnly = true;
      expect(await health()).toMatchObject({ ok: false, detail: expect.stringContaining(`${rows} is missing`) });
      isReadOnly = false;
      expect(await health()).toMatchObject({ ok: true });
      expect(files.has(rows)).toBe(true);
    };
    return withBackups(1, { eu: 1 }, run, { extras });
  },
);

it("a request for a full backup makes one, and doesn't join an ordinary backup", () => {
  const run = async (c: SimCluster): Promise<void> => {
    await setHome(c, "eu", { buckets: ["b"], regions: { eu: 1 }, shards: 1 });
    expect(await backUpNow(c, "us1", { full: true })).toMatchObject({ state: "done", backup: { full: true } });
    await (await sendJson(c, "us1", "POST", "/v1/backup", {})).text();
    expect((await sendJson(c, "us1", "POST", "/v1/backup", { full: true })).status).toBe(409);
  };
  return withBackups(1, { eu: 1, us: 1 }, run, { everyMs: DAY_MS });
});
