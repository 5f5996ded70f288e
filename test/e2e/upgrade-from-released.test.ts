import { execFile } from "node:child_process";
import { afterAll, expect, test } from "vitest";
import { LEVEL_KNOWN } from "../../src/kernel/features.ts";
import { ANSWER_MS, json, MAIN, until } from "./cluster.ts";
import { type Ended, starlingWith } from "./command.ts";
import { earlierClient, earlierRelease, whyNotBuildable } from "./earlier-release.ts";
import { Installer } from "./installer.ts";
import { expectEqual } from "./ledger-judge.ts";
import { LifeCluster, type LifeNode, setPolicy } from "./life.ts";
import { expectBoundedReads, untilRelayed } from "./relays.ts";
import { NEWEST_RELEASE } from "./released/releases.ts";
import { DeviceLoad, UpgradeLoad } from "./upgrade-load.ts";

// Secured nodes of the newest release in three regions, three of which vote, are upgraded by one command, go back, and are upgraded again.
// Meanwhile that release's two client libraries write: the online one at all members, and the offline one to a home, through a follower.

/** The smallest cluster that uses relays. */
const RELAYS_FROM = 6;
/** Four nodes are the least that have a former voter. E2E_UPGRADE_NODES=9 is the full size. */
const SIZE = Number(process.env.E2E_UPGRADE_NODES ?? RELAYS_FROM);
const REGIONS = ["eu", "us", "ap"];
const TEST_MS = SIZE * 200_000;

/** With the usual pace of gossip: the quick one of other tests would keep a small machine busy with six nodes. */
class SecuredCluster extends LifeCluster {
  constructor() {
    super(true);
  }

  override add(id: string): Promise<LifeNode> {
    return super.add(id, ["--gossip.profile", "lan"]);
  }
}

/** @returns the former voter, which has been restarted after a change that its log lacks */
async function growWithFormerVoter(cluster: LifeCluster, size: number): Promise<LifeNode> {
  const first = await cluster.found("eu1");
  await cluster.autopilot(first, { votersMax: 3, deadAfterMs: 60_000 });
  for (const id of ["eu2", "us1"]) await cluster.join(id, first);
  const before = await cluster.voters(3);
  // A third region takes the vote of a node in eu.
  for (const id of ["ap1", "us2", "ap2"].slice(0, size - 3)) await cluster.join(id, first);
  for (let i = cluster.nodes.size; i < size; i++)
    await cluster.join(`${REGIONS[i % REGIONS.length]}${Math.floor(i / REGIONS.length) + 1}`, first);
  let now = before;
  const isSpread = async (): Promise<boolean> => {
    now = await cluster.voters(3);
    return now.some((id) => id.startsWith("ap"));
  };
  await until("a node in ap votes", isSpread, 30_000);
  const former = cluster.node(before.find((id) => !now.includes(id)) ?? "");
  await until("a policy is set", async () => (await setPolicy(former, "any")) === 200, 20_000);
  await cluster.kill(former.id, "SIGTERM");
  await cluster.start(former.id);
  for (const node of cluster.living) await until(`${node.id} is ready`, () => cluster.isReady(node), 30_000);
  expect(await cluster.memberOf(first, former.id)).toMatchObject({ role: "none" });
  return former;
}

/** A token that counts at all nodes, also after their restarts. */
async function tokenOf(cluster: LifeCluster, { url }: LifeNode): Promise<string> {
  let secret = "";
  const isMade = async (): Promise<boolean> => {
    const response = await fetch(`${url}/v1/tokens`, json("POST", { roles: ["admin"], label: "operator" }));
    ({ secret } = (await response.json()) as { secret: string });
    return response.ok;
  };
  await until("a token is made", isMade, 20_000);
  const headers = { authorization: `Bearer ${secret}` };
  for (const node of cluster.living)
    await until(`${node.id} knows it`, async () => (await fetch(`${node.url}/cluster/nodes`, { headers })).ok, 20_000);
  return secret;
}

/** In a process, because an upgrade may take longer than the thread for commands allows. */
function starlingProcess(env: Readonly<Record<string, string>>, args: readonly string[]): Promise<Ended> {
  return new Promise((resolve) => {
    const options = { env: { ...process.env, ...env }, timeout: TEST_MS };
    const child = execFile(process.execPath, [MAIN, ...args], options, (_, stdout, stderr) =>
      resolve({ code: child.exitCode, stdout, stderr }),
    );
  });
}

async function isHomeMade({ url }: LifeNode, name: string, regions: Record<string, number>): Promise<boolean> {
  const home = { regions, buckets: [`${name}-`], shards: 1 };
  const response = await fetch(`${url}/cluster/homes/${name}?timeoutMs=20000`, json("PUT", home));
  await response.body?.cancel();
  return response.ok;
}

async function isFinalized({ url }: LifeNode): Promise<boolean> {
  const { featureLevel } = (await (await fetch(`${url}/cluster/upgrade`)).json()) as { featureLevel: number };
  return featureLevel === LEVEL_KNOWN;
}

async function isHealthy({ url }: LifeNode): Promise<boolean> {
  const { state } = (await (await fetch(`${url}/cluster/health`)).json()) as { state: string };
  return state === "healthy";
}

async function addFollower(cluster: LifeCluster, member: LifeNode): Promise<LifeNode> {
  const follower = await cluster.add("edge1");
  const token = await cluster.token(member);
  await cluster.printed(null, "join", member.url, "--follower", "--token", token, ...follower.flags);
  await cluster.start(follower.id);
  await until("the follower is ready", () => cluster.isReady(follower), 30_000);
  return follower;
}

const cluster = new SecuredCluster();
const installer = new Installer(cluster);
const loads: { stop(): Promise<unknown> }[] = [];
afterAll(async () => {
  await Promise.allSettled(loads.map((load) => load.stop()));
  installer.close();
  await cluster.stopAll();
});

test("a cluster is upgraded under load, goes back, loses no write, and can be finalized", { timeout: TEST_MS }, async ({
  skip,
}) => {
  const why = whyNotBuildable(NEWEST_RELEASE);
  if (why !== null) skip(`no upgrade from ${NEWEST_RELEASE} is tried: ${why}`);
  const released = await earlierRelease(NEWEST_RELEASE);
  cluster.main = released;
  const former = await growWithFormerVoter(cluster, SIZE);
  const members = cluster.living;
  const asked = cluster.nodes.get("us2") ?? cluster.node("us1");
  const follower = await addFollower(cluster, asked);
  const token = await tokenOf(cluster, asked);
  const env = { STARLING_NODE: asked.url, STARLING_TOKEN: token, STARLING_CA: cluster.authority };
  await until("a home with one copy is made", () => isHomeMade(asked, "solo", { eu: 1 }), 30_000);
  await until("a home in all regions is made", () => isHomeMade(asked, "wide", { eu: 1, us: 1, ap: 1 }), 30_000);

  const { connect } = await import(earlierClient(NEWEST_RELEASE, "index.ts"));
  const load = new UpgradeLoad(
    members.map(({ url }) => url),
    token,
    connect,
  );
  const device = await DeviceLoad.open(NEWEST_RELEASE, cluster.dir, { nodes: [follower.url], token }, "wide-till");
  loads.push(load, device);
  await load.rounds(3);
  await device.synced();
  for (const main of [MAIN, released, MAIN]) {
    installer.main = main;
    const run = await starlingProcess(env, ["upgrade", "run", "--with", await installer.command(), "--pause", "200ms"]);
    expect(run, run.stderr).toMatchObject({
      code: 0,
      stderr: expect.stringMatching(/eu\d is the only holder of solo\.\d/),
    });
    expect(run.stdout).toContain(
      main === MAIN ? "`starling upgrade finalize` raises the cluster" : "nothing to finalize",
    );
    await cluster.kill(follower.id, "SIGTERM");
    await cluster.start(follower.id);
    expect(cluster.living.map(({ process }) => process?.spawnargs[1])).toEqual(new Array(SIZE + 1).fill(main));
    await Promise.all([load.rounds(2), device.synced()]);
  }
  expect(await starlingWith(env, ["upgrade", "finalize", "--cluster", "birds"], ANSWER_MS)).toMatchObject({
    code: 0,
    stdout: expect.stringContaining(`feature level ${LEVEL_KNOWN}`),
  });
  const nodes = members.map(({ id, url }) => ({ name: id, url }));
  for (const node of members) await until(`${node.id} knows the level`, () => isFinalized(node), 30_000);
  if (SIZE >= RELAYS_FROM) await untilRelayed(nodes);
  await Promise.all([expectBoundedReads(nodes), load.rounds(3)]);
  await load.stop();
  const refused = await device.stop();
  console.log(`upgrade of ${SIZE} nodes: ${load.confirmed} writes and ${device.edits} offline edits confirmed`);
  expect([load.failed, refused]).toEqual([[], []]);

  expect(await cluster.memberOf(asked, former.id)).toMatchObject({ role: "none", state: "active" });
  for (const node of members) await until(`${node.id} is healthy`, () => isHealthy(node), 30_000);
  await expectEqual(nodes, load.ledger, []);
  for (const { url } of cluster.living)
    await expect.poll(async () => (await fetch(`${url}/v1/kv/wide-till/sold`)).json()).toBe(device.edits);
});
