import { execFile } from "node:child_process";
import { afterAll, describe, expect, test } from "vitest";
import { LEVEL_KNOWN } from "../../src/kernel/features.ts";
import { IS_FULL_RUN } from "../seed.ts";
import { ANSWER_MS, json, MAIN, until } from "./cluster.ts";
import { type Ended, starlingWith } from "./command.ts";
import { earlierRelease, whyNotBuildable } from "./earlier-release.ts";
import { Installer } from "./installer.ts";
import { expectEqual } from "./ledger-judge.ts";
import { LifeCluster, type LifeNode, setPolicy } from "./life.ts";
import { expectBoundedReads, untilRelayed } from "./relays.ts";
import { NEWEST_RELEASE } from "./released/releases.ts";
import { UpgradeLoad } from "./upgrade-load.ts";

// Secured nodes of an earlier release in three regions, three of which vote, are upgraded by one command while clients write.

/** The smallest cluster that uses relays. */
const RELAYS_FROM = 6;
/** Four nodes are the least that have a former voter. E2E_UPGRADE_NODES=9 is the full size. */
const RELEASES = [
  { commit: "3cde86f", level: 2, size: Number(process.env.E2E_UPGRADE_NODES ?? 4) },
  { commit: "09f2954", level: 3, size: Number(process.env.E2E_UPGRADE_NODES ?? RELAYS_FROM) },
  { commit: "f0dddec", level: 4, size: Number(process.env.E2E_UPGRADE_NODES ?? 4) },
  { commit: "ac4463c", level: 5, size: Number(process.env.E2E_UPGRADE_NODES ?? 4) },
  { commit: "082b49f", level: 6, size: Number(process.env.E2E_UPGRADE_NODES ?? 4) },
];
/** The gate upgrades only from the newest release. */
const TRIED = RELEASES.filter(({ commit }) => IS_FULL_RUN || commit === NEWEST_RELEASE);
const REGIONS = ["eu", "us", "ap"];
const TEST_MS = Math.max(...RELEASES.map(({ size }) => size)) * 100_000;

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

async function isHomeMade({ url }: LifeNode): Promise<boolean> {
  const home = { regions: { eu: 1 }, buckets: ["solo-"], shards: 1 };
  const response = await fetch(`${url}/cluster/homes/solo?timeoutMs=20000`, json("PUT", home));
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

test("an upgrade from the newest release is tried", () => {
  expect(TRIED.map(({ commit }) => commit)).toContain(NEWEST_RELEASE);
});

describe.each(TRIED)("a cluster of $commit", ({ commit, level, size }) => {
  const cluster = new SecuredCluster();
  const installer = new Installer(cluster);
  let load: UpgradeLoad | undefined;
  afterAll(async () => {
    await load?.stop();
    installer.close();
    await cluster.stopAll();
  });

  test("is upgraded under load, loses no write, and can be finalized", { timeout: TEST_MS }, async ({ skip }) => {
    const why = whyNotBuildable(commit);
    if (why !== null) skip(`no upgrade from ${commit} is tried: ${why}`);
    cluster.main = await earlierRelease(commit);
    const former = await growWithFormerVoter(cluster, size);
    const asked = cluster.nodes.get("us2") ?? cluster.node("us1");
    const token = await tokenOf(cluster, asked);
    const env = { STARLING_NODE: asked.url, STARLING_TOKEN: token, STARLING_CA: cluster.authority };
    const starling = (...args: string[]): Promise<Ended> => starlingWith(env, args, ANSWER_MS);
    if (level < 3)
      expect((await starling("home", "set", "eu", "--regions", "eu=1")).stderr).toContain("needs the upgrade");
    else await until("a home with one copy is made", () => isHomeMade(asked), 30_000);

    load = new UpgradeLoad(
      cluster.living.map(({ url }) => url),
      token,
    );
    await load.rounds(3);
    const run = await starlingProcess(env, ["upgrade", "run", "--with", await installer.command(), "--pause", "200ms"]);
    expect(run, run.stderr).toMatchObject({ code: 0, stdout: expect.stringContaining(`${size} nodes are upgraded`) });
    if (level >= 3) expect(run.stderr).toMatch(/eu\d is the only holder of solo\.\d/);
    const mayRise = level < LEVEL_KNOWN;
    expect(run.stdout).toContain(mayRise ? "`starling upgrade finalize` raises the cluster" : "nothing to finalize");
    expect(await starling("upgrade", "finalize", "--cluster", "birds")).toMatchObject(
      mayRise
        ? { code: 0, stdout: expect.stringContaining(`feature level ${LEVEL_KNOWN}`) }
        : { code: 4, stderr: expect.stringContaining(`the feature level is ${level} already`) },
    );
    const nodes = cluster.living.map(({ id, url }) => ({ name: id, url }));
    for (const node of cluster.living) await until(`${node.id} knows the level`, () => isFinalized(node), 30_000);
    if (size >= RELAYS_FROM) await untilRelayed(nodes);
    await Promise.all([expectBoundedReads(nodes), load.rounds(3)]);
    await load.stop();
    console.log(
      `upgrade of ${size} nodes from ${commit}: ${load.confirmed} writes confirmed, ${load.failed.length} failed`,
    );
    expect(load.failed).toEqual([]);

    expect(cluster.living.map(({ process }) => process?.spawnargs[1])).toEqual(new Array(size).fill(MAIN));
    expect(await cluster.memberOf(asked, former.id)).toMatchObject({ role: "none", state: "active" });
    for (const node of cluster.living) await until(`${node.id} is healthy`, () => isHealthy(node), 30_000);
    await expectEqual(nodes, load.ledger, [run.stderr]);
  });
});
