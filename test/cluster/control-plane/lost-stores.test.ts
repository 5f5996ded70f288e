import { expect, it } from "vitest";
import { present } from "../../../src/kernel/assert.ts";
import type { Config } from "../../../src/runtime/config/types.ts";
import { EMPTY_IMAGE } from "../../../src/storage/memory/image.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { founded, nodesIn } from "../../sim/homes.ts";
import { said } from "../../sim/scenarios/kit.ts";
import { get, inCluster, put, startOne } from "./clusters.ts";

// A store that all members have lost is not served as empty until an operator accepts the loss.

interface Scene {
  readonly c: SimCluster;
  readonly first: string;
  readonly last: string;
  /** Starts nodes as the CLI does in directories that have been used. */
  start(names: readonly string[], ifStoreIsNew?: "accepted"): Promise<void>;
}

/** Three stopped nodes that have the record `old`. */
function stopped(run: (scene: Scene) => Promise<void>): Promise<void> {
  let past: Pick<Config["node"], "ifStoreIsNew"> = {};
  const inScene = async (c: SimCluster): Promise<void> => {
    await founded(c);
    const [first = "", , last = ""] = c.names;
    expect(await put(c, first, "old")).toBe(204);
    await c.kernel.sleep(20_000);
    for (const name of c.names) c.crash(name);
    const start: Scene["start"] = async (names, ifStoreIsNew) => {
      past = { ifStoreIsNew: ifStoreIsNew ?? "lost" };
      for (const name of names) await startOne(c, name);
    };
    await run({ c, first, last, start });
  };
  const config = (base: Config): Config => ({ ...base, node: { ...base.node, ...past } });
  return inCluster(1, inScene, { nodes: nodesIn({ eu: 3 }), config });
}

/** Reads `old` at each running node for 20 s, and returns the distinct statuses in the order of their last responses. */
async function statuses(c: SimCluster): Promise<number[]> {
  const seen = new Set<number>();
  for (let round = 0; round < 40; round++) {
    for (const name of c.names.filter((name) => c.isAlive(name))) {
      const status = await get(c, name, "old");
      seen.delete(status);
      seen.add(status);
    }
    await c.kernel.sleep(500);
  }
  return [...seen];
}

async function expectRefilled(c: SimCluster): Promise<void> {
  expect(await statuses(c)).not.toContain(404);
  for (const name of c.names) expect(await get(c, name, "old")).toBe(200);
}

const accept = async (c: SimCluster, node: string, query = ""): Promise<unknown> =>
  (await c.request(node, { method: "POST", path: `/cluster/repair/accept${query}` })).json();

it("members that have all lost their stores wait for the operator, also after a restart", () =>
  stopped(async ({ c, first, start }) => {
    for (const name of c.names) c.restoreImage(name, EMPTY_IMAGE);
    await start(c.names);
    expect(await statuses(c)).toEqual([503]);
    for (const name of c.names) c.crash(name);
    await start(c.names);
    expect([await statuses(c), await put(c, first, "new")]).toEqual([[503], 503]);
    expect(await said(await c.request(first, { method: "GET", path: "/v1/kv/b/old" }))).toMatch(/repair --accept/);
    expect(await accept(c, first, "?dryRun=true")).toMatchObject({ store: true, problems: [] });
    expect(await get(c, first, "old")).toBe(503);
    expect(await accept(c, first)).toMatchObject({ store: true, problems: [] });
    await c.kernel.sleep(5_000);
    for (const name of c.names) expect([await get(c, name, "old"), await put(c, name, "new")]).toEqual([404, 204]);
  }));

it("all members refill from one store that is put back", () =>
  stopped(async ({ c, last, start }) => {
    const image = present(c.image(last), "it ran");
    for (const name of c.names) c.restoreImage(name, EMPTY_IMAGE);
    await start(c.names);
    expect(await statuses(c)).toEqual([503]);
    c.crash(last);
    c.restoreImage(last, image);
    await start([last]);
    await expectRefilled(c);
  }));

it("a loss can't be accepted while a member is down, and the others refill from that member by themselves", () =>
  stopped(async ({ c, first, last, start }) => {
    const lost = c.names.filter((name) => name !== last);
    for (const name of lost) c.restoreImage(name, EMPTY_IMAGE);
    await start(lost);
    expect(await statuses(c)).toEqual([503]);
    expect(await accept(c, first)).toMatchObject({ problems: [expect.stringContaining("another node may have")] });
    await start([last]);
    await expectRefilled(c);
  }));

it("members that have also lost their Raft logs bootstrap again only with --anew", () =>
  stopped(async ({ c, first, start }) => {
    for (const name of c.names) c.wipe(name);
    await start(c.names);
    expect(await statuses(c)).toEqual([503]);
    expect(c.member(first).running?.plane.waitsFor).toMatch(/--anew/);
    for (const name of c.names) c.crash(name);
    await start(c.names, "accepted");
    expect((await statuses(c)).at(-1)).toBe(404);
  }));
