import { expect, it } from "vitest";
import type { Config } from "../../../src/runtime/config/types.ts";
import type { Json } from "../../api/http/harness.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { founded, newestState, nodesIn, sendJson, setHome } from "../../sim/homes.ts";
import { moved } from "../../sim/moves.ts";
import { put } from "../../sim/scenarios/kit.ts";
import { inCluster } from "../control-plane/clusters.ts";

// Mistakes of operators that calls about homes can see.

const EU = { buckets: ["b"], regions: { eu: 1 }, shards: 1 };

function withNodes(run: (c: SimCluster) => Promise<void>, backupTo: Record<string, string> = {}): Promise<void> {
  const config = (usual: Config, name: string): Config => {
    return { ...usual, settings: { ...usual.settings, "backup.to": backupTo[name] ?? "" } };
  };
  return inCluster(1, (c) => founded(c).then(() => run(c)), { nodes: nodesIn({ eu: 2, us: 1 }), config });
}

async function ask(c: SimCluster, method: string, path: string, body?: unknown): Promise<[number, Json]> {
  const response = await (body ? sendJson(c, "us1", method, path, body) : c.request("us1", { method, path }));
  return [response.status, JSON.parse((await response.text()) || "{}")];
}

const move = (c: SimCluster, bucket: string, to: string, dryRun = false): Promise<[number, Json]> =>
  ask(c, "POST", `/v1/buckets/${bucket}/move`, { to, dryRun });

it("a node replaces the only holder of a shard only if it accepts the loss", () =>
  withNodes(async (c) => {
    await setHome(c, "eu", EU);
    const [lost = ""] = newestState(c).homes.get("eu")?.holders[0]?.holds ?? [];
    c.crash(lost);
    await c.kernel.sleep(70_000);
    const [, { secret: token }] = await ask(c, "POST", "/cluster/tokens", {});
    const request = { token, node: { id: "eu9", region: "eu" }, replace: lost };
    const refusal = { type: "too-few-copies", detail: expect.stringContaining("last copy of eu.0") };
    expect(await ask(c, "POST", "/cluster/join", request)).toMatchObject([409, refusal]);
    const stranger = await ask(c, "POST", "/cluster/join", { ...request, token: "abcd.wrong" });
    expect(stranger).toMatchObject([403, { type: "bad-token" }]);
    const joined = await ask(c, "POST", "/cluster/join", { ...request, acceptLoss: true });
    expect(joined).toMatchObject([201, { lostShards: ["eu.0"] }]);
  }));

it("a bucket moves only if it has records or settings", () =>
  withNodes(async (c) => {
    await setHome(c, "eu", EU);
    for (const dryRun of [true, false])
      expect(await move(c, "peopel", "eu", dryRun)).toMatchObject([404, { type: "no-such-bucket" }]);
    expect(await move(c, "b", "everywhere")).toMatchObject([404, { type: "no-such-bucket" }]);
    await put(c, "eu1", "k", 1);
    await moved(c, "us1", "everywhere");
    await ask(c, "PUT", "/v1/buckets/created", {});
    await moved(c, "us1", "eu", "created");
    await ask(c, "DELETE", "/v1/buckets/created");
    await moved(c, "us1", "everywhere", "created");
    c.crash("eu2");
    await c.kernel.sleep(10_000);
    expect(await move(c, "peopel", "eu", true)).toMatchObject([
      200,
      { warnings: [expect.stringContaining("eu2 can't be reached: check the bucket's name")] },
    ]);
  }));

it("a move into several shards warns that edits of several records may be refused there", () =>
  withNodes(async (c) => {
    await setHome(c, "eu", { ...EU, buckets: [], shards: 2 });
    await put(c, "eu1", "k", 1);
    expect(await move(c, "b", "eu", true)).toMatchObject([200, { warnings: [expect.stringContaining("with apart")] }]);
  }));

it("a dry run names the data that would leave a region, and changes nothing", () =>
  withNodes(async (c) => {
    await setHome(c, "eu", { ...EU, buckets: ["b", "c"] });
    await setHome(c, "us", { buckets: ["u"], regions: { us: 1 }, shards: 1 });
    await setHome(c, "near", { ...EU, buckets: [] });
    await put(c, "eu1", "k", 1);
    await sendJson(c, "us1", "PUT", "/v1/kv/all/k", 1);
    const { homes } = newestState(c);
    const set = (home: string, body: object) => ask(c, "PUT", `/cluster/homes/${home}?dryRun`, body);
    const toUs = "will be stored in us, and no longer in eu";
    const toAll = "will be stored in every region, and no longer only in";
    const cases: [[number, Json], ...string[]][] = [
      [await set("eu", { regions: { us: 1 } }), `the records of home eu ${toUs}`],
      [
        await set("eu", { regions: { eu: 1, us: 1 } }),
        "the records of home eu will also be stored in us, and no longer only in eu",
      ],
      [await set("eu", { regions: { eu: 2 }, buckets: ["b", "c", "d"] })],
      [await set("eu", { buckets: ["b"] }), `later writes to buckets that begin with c ${toAll} eu`],
      [await set("new", { regions: { us: 1 }, buckets: ["cx"] }), `later writes to buckets that begin with cx ${toUs}`],
      [await ask(c, "DELETE", "/cluster/homes/us?dryRun"), `later writes to buckets that begin with u ${toAll} us`],
      [await move(c, "b", "us", true), `the records of bucket b ${toUs}`],
      [await move(c, "b", "everywhere", true), `the records of bucket b ${toAll} eu`],
      [await move(c, "b", "near", true)],
      [await move(c, "all", "eu", true)],
    ];
    for (const [answer, ...regionChanges] of cases)
      expect(answer).toMatchObject([200, { dryRun: true, regionChanges }]);
    expect(await ask(c, "DELETE", "/cluster/homes/eu?dryRun")).toMatchObject([409, { type: "bucket-has-records" }]);
    expect(await set("new", { regions: { us: 1 }, buckets: ["all"] })).toMatchObject([
      409,
      { detail: expect.stringContaining("Make the home with another prefix first") },
    ]);
    expect([newestState(c).homes, newestState(c).moves.size]).toEqual([homes, 0]);
    expect(await set("eu", { regions: { EU: 2 } })).toMatchObject([
      400,
      { detail: 'there is no region "EU"; the regions are eu, us' },
    ]);
  }));

it.each([
  ["file:///backups", [expect.stringContaining("backed up to /backups, which is also backup.to of us1 outside")]],
  ["/backups/", [expect.stringContaining("backed up to /backups, which is also backup.to of us1 outside")]],
  ["/backups-us", []],
  ["", []],
])("a home is set with a warning if a node outside has its place for backups: %j", (us1, warnings) =>
  withNodes(
    async (c) => {
      for (const query of ["?dryRun", ""])
        expect(await ask(c, "PUT", `/cluster/homes/eu${query}`, EU)).toMatchObject([200, { warnings }]);
    },
    { eu1: "/backups", eu2: "/backups", us1 },
  ),
);
