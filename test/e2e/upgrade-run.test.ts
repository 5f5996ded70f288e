import { createServer, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import { afterAll, beforeAll, expect, test } from "vitest";
import { connect } from "../../src/client/index.ts";
import { MAIN, until } from "./cluster.ts";
import type { Ended } from "./command.ts";
import { LifeCluster, type LifeNode } from "./life.ts";
import { NEXT_BUILD, nextVersion } from "./next-version.ts";

// All nodes are upgraded by one command while clients write, and go back by the same command.

const cluster = new LifeCluster();
/** Stands for whatever installs a version on a machine and restarts its node. */
let machines: Server;
const restarts: string[] = [];
let main = MAIN;

beforeAll(async () => {
  machines = createServer((request, response) => {
    const id = request.url?.slice(1) ?? "";
    restarts.push(id);
    const restart = async (): Promise<void> => {
      await cluster.kill(id, "SIGTERM");
      cluster.main = main;
      await cluster.start(id);
    };
    restart().then(
      () => response.end(),
      (error: unknown) => response.writeHead(500).end(String(error)),
    );
  });
  await new Promise<void>((listening) => machines.listen(0, "127.0.0.1", listening));
});
afterAll(async () => {
  machines.close();
  await cluster.stopAll();
});

interface Seen {
  readonly id: string;
  readonly version: string;
  readonly memberState: string;
}

async function nodesAt({ url }: LifeNode): Promise<Seen[]> {
  const { nodes } = (await (await fetch(`${url}/cluster/nodes`)).json()) as { nodes: Seen[] };
  return nodes.map(({ id, version, memberState }) => ({ id, version, memberState }));
}

function upgradeRun(asked: LifeNode, ...more: string[]): Promise<Ended> {
  const { port } = machines.address() as AddressInfo;
  const script = `fetch("http://127.0.0.1:${port}/" + process.env.UPGRADE_NODE).then((r) => process.exit(r.ok ? 0 : 1))`;
  const command = `"${process.execPath}" -e '${script}'`;
  return cluster.starling(asked, "upgrade", "run", "--with", command, "--pause", "200ms", "--timeout", "60s", ...more);
}

/** Applications that write and read all the time, with the client library. Each prefers another node. */
function writing(): { stop(): Promise<{ readonly failed: readonly string[]; readonly written: number }> } {
  const urls = cluster.living.map(({ url }) => url);
  const failed: string[] = [];
  let [written, isStopping] = [0, false];
  const write = async (name: string, nodes: readonly string[]): Promise<void> => {
    const bucket = connect({ nodes }).bucket("upgrade");
    for (let i = 0; !isStopping; i++)
      try {
        const record = bucket.at(`${name}-${i}`);
        await record.set(i);
        if ((await record.get()) !== i) failed.push(`${name}-${i} is lost`);
        written += 1;
        await new Promise((resolve) => setTimeout(resolve, 20));
      } catch (error) {
        failed.push(`${name}-${i}: ${error}`);
      }
  };
  const running = [...urls, ...urls].map((url, i) => write(`c${i}`, [url, ...urls.filter((other) => other !== url)]));
  return {
    async stop() {
      isStopping = true;
      await Promise.all(running);
      return { failed, written };
    },
  };
}

test("one command upgrades all nodes, the leader last, without a failed request; then the same goes back", async () => {
  const eu = await cluster.found("eu");
  await cluster.autopilot(eu);
  await cluster.join("us", eu);
  for (const node of cluster.living) await until(`${node.id} is ready`, () => cluster.isReady(node), 30_000);
  const leader = await cluster.leader();

  const before = JSON.stringify([await cluster.config(eu), await nodesAt(eu)]);
  const dry = await upgradeRun(eu, "--dry-run");
  expect(dry).toMatchObject({
    code: 0,
    stdout: expect.stringMatching(new RegExp(`${leader.id}\\tleader\\t.*\\neach`)),
  });
  expect(JSON.stringify([await cluster.config(eu), await nodesAt(eu)])).toBe(before);
  expect(restarts).toEqual([]);

  const clients = writing();
  main = nextVersion(cluster.dir);
  const there = await upgradeRun(eu);
  expect({ ...there, code: there.code }).toMatchObject({
    code: 0,
    stdout: expect.stringContaining("2 nodes are upgraded"),
  });
  expect([restarts.length, restarts.at(-1)]).toEqual([2, leader.id]);
  const all = await nodesAt(eu);
  expect(all.map(({ version, memberState }) => [version.split("+")[1], memberState])).toEqual(
    ["eu", "us"].map(() => [NEXT_BUILD, "active"]),
  );

  // One node goes back: the command leaves alone what runs the wanted version.
  main = MAIN;
  const first = JSON.parse(before)[1][0].version as string;
  expect(await upgradeRun(eu, "--to", first)).toMatchObject({ code: 0 });
  expect(new Set((await nodesAt(eu)).map(({ version }) => version))).toEqual(new Set([first]));
  const { failed, written } = await clients.stop();
  expect(failed).toEqual([]);
  expect(written).toBeGreaterThan(100);
  expect(await upgradeRun(eu, "--to", first)).toMatchObject({ code: 0, stdout: expect.stringContaining("already") });
  expect(restarts).toHaveLength(4);
  expect((await upgradeRun(eu)).stdout).toMatch(/^2 nodes are only restarted, and still run/);
});

test("it stops at the first node that isn't well, and says how to go on and back", async () => {
  const eu = cluster.node("eu");
  const failed = await cluster.starling(eu, "upgrade", "run", "--with", "exit 7", "--pause", "0s");
  expect(failed).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(/exit code 7 for \w+\n.*maintenance.*\n.*go on.*\n.*go back/),
  });
  const states = (await nodesAt(eu)).map(({ memberState }) => memberState).sort();
  expect(states).toEqual(["active", "maintenance"]);
});
