import { expect, it } from "vitest";
import { seededRng } from "../../../src/kernel/rng.ts";
import { alike, inCluster } from "../../cluster/control-plane/clusters.ts";
import { withFollower } from "../../cluster/followers/kit.ts";
import { type Ask, clientAt, holdersOfKey, numbered, OUTSIDE, withHome } from "../../cluster/placement/records-kit.ts";
import { simulatedIssuer, trustIn } from "../../security/oidc/persons.ts";
import { adding, removing, teamRules } from "../../security/oidc/teams.ts";
import { bearer, type SimCluster } from "../cluster.ts";
import { founded, newestState, nodesIn, setHome } from "../homes.ts";
import { Phone } from "../phone.ts";

// Rights that come from sets, through cuts, restarts and moves, in homes and at followers.

/** The keys of teams begin with what phones copy. */
const TEAMS = "dev-page-team/";

/** Long enough for links to be given up. */
const CUT_MS = Number(process.env.SHARING_CUT_MS ?? 30_000);

async function withTeams(c: SimCluster, bucket: string) {
  const [node = ""] = c.names;
  const admin = clientAt(c, node);
  const issuer = simulatedIssuer(c.kernel, () => c.member(node).node?.clock.wallMs() ?? 0);
  const grants = [...teamRules(bucket, TEAMS), { verb: "write", bucketPrefix: "other", keyPattern: "{sub}" }];
  expect((await admin("PUT /v1/roles/member", { grants })).status).toBe(200);
  expect((await admin("PUT /v1/issuers/people", trustIn(issuer, "member"))).status).toBe(200);
  await alike(c);
  const as = (name: string, at: string): Ask => {
    const headers = bearer(issuer.token(name));
    return (request, body) => clientAt(c, at)(request, body, headers);
  };
  const change = (by: Ask, team: string, body: unknown, query = "") =>
    by(`POST /v1/ops/${bucket}/members/${team}${query}`, body);
  const write = async (by: Ask, team: string): Promise<number> =>
    (await by(`PUT /v1/kv/${bucket}/${TEAMS}${team}/x`, 1)).status;
  return { admin, issuer, as, change, write };
}

async function withAdaInRed(c: SimCluster, isInHome: boolean): ReturnType<typeof withTeams> {
  await founded(c);
  if (isInHome) await setHome(c, "home", { buckets: ["app"], regions: { eu: "all", us: "all" }, shards: 2 });
  const teams = await withTeams(c, "app");
  await teams.change(teams.admin, "red", adding("ada"), "?w=all");
  return teams;
}

it.each([
  ["without a home", null],
  ["in a home on both sides", { eu: "all", us: "all" }],
  ["in a home on the other side", { eu: "all" }],
])("a member who is removed in a cut loses the records within 5 s after it, and is told why: %s", (_, regions) =>
  inCluster(
    1,
    async (c) => {
      await founded(c);
      if (regions) await setHome(c, "home", { buckets: ["app"], regions, shards: 2 });
      const { admin, issuer, change } = await withTeams(c, "app");
      await change(admin, "red", adding("ada", "bob", "eve"), "?w=all");
      await change(admin, "blue", adding("bob"), "?w=all");
      const [red, blue] = [`${TEAMS}red/plan`, `${TEAMS}blue/plan`] as const;
      for (const key of [red, blue])
        await admin(`POST /v1/ops/app/${key}?w=all`, {
          ops: [{ op: "update", field: "e1", ops: [{ op: "increment" }] }],
        });
      const phoneOf = async (person: string, seed: number): Promise<Phone> => {
        const token = issuer.token(person);
        const phone = new Phone({
          cluster: c,
          bucket: "app",
          nodes: ["us1"],
          rng: seededRng(seed),
          person,
          token: () => token,
        });
        phone.connect();
        await phone.load();
        return phone;
      };
      const phones = [
        await phoneOf("ada", 1),
        await phoneOf("bob", 2),
        await phoneOf("eve", 3),
        await phoneOf("bob", 4),
      ] as const;
      const [, , , away] = phones;
      const keys = (): string[][] => phones.map(({ copy }) => copy.entries().map(([key]) => key));
      const before = [[red], [blue, red], [red], [blue, red]];
      await c.until(() => String(keys()) === String(before), 10_000, "all have their teams' records");

      away.disconnect();
      for (const key of [red, blue]) await away.copy.at(key).edit((it) => it.tags.add("late"));
      c.cutRegion("us");
      await change(admin, "red", removing("bob", "eve"));
      await c.kernel.sleep(CUT_MS);
      expect(keys()).toEqual(before);

      c.heal();
      const after = [[red], [blue], []];
      await c.until(() => String(keys().slice(0, 3)) === String(after), 5_000, "the removed have lost the records");
      away.connect();
      await c.until(() => away.copy.unsent.length === 0, 5_000, "the queue is empty");
      expect(keys()).toEqual([...after, [blue]]);
      expect(away.copy.refused).toMatchObject([
        { slug: "forbidden", detail: expect.stringContaining('"bob" is in no set under members/') },
      ]);
      expect((await clientAt(c, "us1")(`GET /v1/kv/app/${blue}`)).json.tags).toEqual(["late"]);
      expect((await clientAt(c, "us1")(`GET /v1/kv/app/${red}`)).json).toEqual({ e1: 1 });
      for (const phone of phones) phone.kill();
    },
    { nodes: nodesIn({ eu: 2, us: 1 }) },
  ),
);

it.each([false, true])(
  "a phone keeps its confirmed edits where a cut gives it other rights (in a home: %s)",
  (isInHome) =>
    inCluster(
      1,
      async (c) => {
        const { admin, issuer, change } = await withAdaInRed(c, isInHome);
        const plan = `${TEAMS}red/plan` as const;
        await admin(`POST /v1/ops/app/${plan}?w=all`, { ops: [{ op: "update", field: "tags", ...adding("old") }] });
        let reachesEu = true;
        const request: SimCluster["request"] = (node, ...rest) =>
          node === "eu1" && !reachesEu ? Promise.reject(new TypeError("no route")) : c.request(node, ...rest);
        const token = issuer.token("ada");
        const way = { nodes: ["eu1", "us1"], request, person: "ada", token: () => token };
        const phone = new Phone({ cluster: c, bucket: "app", rng: seededRng(1), ...way });
        phone.connect();
        await phone.load();
        await c.until(() => phone.copy.isLoaded, 10_000, "the copy has loaded");

        c.cutRegion("us");
        await c.kernel.sleep(CUT_MS);
        await change(admin, "blue", adding("ada"));
        await admin(`PUT /v1/kv/app/${TEAMS}blue/x`, 1);
        await phone.copy.at(plan).edit((it) => it.tags.add("new"));
        await c.kernel.sleep(5_000);
        expect([phone.copy.unsent.length, phone.copy.entries().length]).toEqual([0, 2]);
        reachesEu = false;
        phone.disconnect();
        phone.connect();
        await c.until(() => phone.copy.entries().length === 1, 20_000, "us has told a snapshot");
        expect(phone.copy.entries()).toEqual([[plan, { tags: ["old", "new"] }]]);
        phone.kill();
      },
      { nodes: nodesIn({ eu: 2, us: 1 }) },
    ),
);

it("outside of a home, a node shows its own writes of sets, keeps them in a cut, and says 503 until it has read them", () =>
  withHome(2, {}, async (c) => {
    const { as, change, write } = await withTeams(c, "homed");
    const ada = as("ada", OUTSIDE);
    expect(await write(ada, "red")).toBe(403);
    for (const team of ["red", "green", "blue"]) {
      await change(ada, team, adding("ada"));
      expect(await write(ada, team)).toBe(204);
      const items = [team, `${team}2`].map((name) => ({
        action: "ops",
        bucket: "homed",
        key: `members/${name}`,
        ...removing("ada"),
      }));
      expect((await ada("POST /v1/batch", { items })).status).toBe(200);
      expect(await write(ada, team)).toBe(403);
    }
    await change(ada, "red", adding("ada"));
    await change(ada, "brief", adding("ada"), "?ttl=2s");
    expect(await write(ada, "brief")).toBe(204);
    await c.kernel.sleep(3_000);
    expect(await write(ada, "brief")).toBe(403);

    c.cutRegion("us");
    await c.kernel.sleep(10_000);
    expect([await write(ada, "blue"), (await ada("PUT /v1/kv/other/ada", 1)).status]).toEqual([403, 204]);
    c.crash(OUTSIDE);
    await c.startAll();
    expect((await ada(`GET /v1/kv/homed/${TEAMS}red/x`)).json).toMatchObject({
      status: 503,
      detail: expect.stringContaining("the sets under homed/members/"),
    });
    c.heal();
    await c.kernel.sleep(5_000);
    expect([await write(ada, "red"), await write(ada, "blue")]).toEqual([204, 403]);
  }));

it("a node shows its own write of a set although another holder feeds it", () =>
  inCluster(4, async (c) => {
    for (const region of ["eu", "us"]) c.kernel.links.setQuality("ap", region, { delayMs: 200, jitterMs: 1 });
    await founded(c);
    await setHome(c, "far", { buckets: ["app"], regions: { eu: 1, ap: 1 }, shards: 1 });
    const { as, change, write } = await withTeams(c, "app");
    const ada = as("ada", "us");
    // The feed fails over to the far holder and stays there, while writes return to the near one.
    c.crash("eu");
    await c.kernel.sleep(10_000);
    await c.startAll();
    await c.kernel.sleep(15_000);
    expect((await change(ada, "red", adding("ada"))).headers.get("starling-node")).toBe("eu");
    expect(await write(ada, "red")).toBe(204);
    await ada("POST /v1/batch", { items: [{ action: "ops", bucket: "app", key: "members/red", ...removing("ada") }] });
    expect(await write(ada, "red")).toBe(403);
  }));

it("a set that was deleted in a cut gives no right after it, although another shard stays away", () =>
  withHome(5, { regions: { eu: 1 }, shards: 2 }, async (c) => {
    const { admin, as, change, write } = await withTeams(c, "homed");
    const team = numbered(20).find((name) => holdersOfKey(c, `members/${name}`).includes("eu1")) ?? "";
    const ada = as("ada", OUTSIDE);
    await change(ada, team, adding("ada"));
    c.cutRegion("us");
    await c.kernel.sleep(CUT_MS);
    expect((await admin(`DELETE /v1/kv/homed/members/${team}`)).status).toBe(204);
    c.crash("eu2");
    c.heal();
    await c.kernel.sleep(5_000);
    expect(await write(ada, team)).toBe(403);
  }));

it("a node that may not serve the bucket names those that do, and serves the member's other buckets", () =>
  withHome(3, { outside: "refuse", shards: 1 }, async (c) => {
    const { admin, as, change, write } = await withTeams(c, "homed");
    await change(admin, "red", adding("ada"));
    const ada = as("ada", OUTSIDE);
    expect([await write(ada, "red"), (await ada("PUT /v1/kv/other/ada", 1)).status]).toEqual([421, 204]);
    expect((await ada("GET /v1/changes?bucket=homed&device=phone-of-ada")).status).toBe(421);
    await setHome(c, "eu", { buckets: ["homed"], regions: { eu: "all" }, shards: 1, outside: "send-on" });
    expect(await write(ada, "red")).toBe(204);
  }));

it("rights follow the sets at a follower, through a restart with old data, and through a move into a home", () =>
  withFollower(async (c) => {
    const { admin, as, change, write } = await withTeams(c, "app");
    await c.kernel.sleep(1_000);
    const [ada, bob] = [as("ada", "edge"), as("bob", "us")];
    await change(ada, "red", adding("ada"));
    expect(await write(ada, "red")).toBe(204);
    expect(await write(bob, "red")).toBe(403);

    c.crash("us");
    await change(admin, "red", adding("bob"));
    await c.startAll();
    expect(await write(bob, "red")).toBe(204);

    await setHome(c, "eu", { buckets: ["homed"], regions: { eu: "all" }, shards: 2 });
    expect((await admin("POST /v1/buckets/app/move", { to: "eu" })).status).toBe(202);
    do {
      for (const by of [ada, bob]) expect((await by(`GET /v1/kv/app/${TEAMS}red/x`)).status).not.toBe(403);
      await c.kernel.sleep(200);
    } while (newestState(c).moves.has("app"));
    await change(ada, "blue", adding("ada"));
    expect(await write(ada, "blue")).toBe(204);
    await change(ada, "red", removing("bob"));
    await c.kernel.sleep(1_000);
    expect([await write(ada, "red"), await write(bob, "red")]).toEqual([204, 403]);
  }));

it.each([false, true])(
  "a phone that comes back with other rights knows of its lost edits when it is live (in a home: %s)",
  (isInHome) =>
    inCluster(
      1,
      async (c) => {
        const { admin, issuer, change } = await withAdaInRed(c, isInHome);
        const [token, keys] = [issuer.token("ada"), [..."abcdef"].map((name) => `${TEAMS}red/${name}` as const)];
        const options = { bucket: "app", nodes: ["eu1"], rng: seededRng(1), person: "ada", token: () => token };
        const phone = new Phone({ cluster: c, ...options });
        phone.connect();
        await phone.load();
        const { copy } = phone;
        await c.until(() => copy.isLoaded, 10_000, "the copy has loaded");
        c.cutRegion("eu");
        for (const key of keys) await copy.at(key).edit((it) => it.note.set("new"));
        await c.kernel.sleep(CUT_MS);
        expect(copy.unsent).toEqual([]);
        phone.disconnect();
        c.crash("eu1");
        c.wipe("eu1");
        c.heal();
        c.start("eu1");
        await c.kernel.sleep(120_000);
        await change(admin, "blue", adding("ada"), "?w=all");

        phone.connect();
        await c.until(() => copy.status === "live", 10_000, "the snapshot with the new rights");
        expect(copy.refused.map(({ key, slug }) => `${key} ${slug}`)).toEqual(
          keys.map((key) => `${key} outcome-unknown`),
        );
        phone.kill();
      },
      { nodes: nodesIn({ eu: 1, us: 2 }) },
    ),
);
