import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { ALL } from "../runtime/config/all-variables.ts";
import { ANSWER_MS, until } from "./cluster.ts";
import { starlingWith } from "./command.ts";
import { get, LifeCluster, type LifeNode, put } from "./life.ts";

// Real nodes get the variables and commands that people know from other systems.

const addressOf = ({ url }: LifeNode): string => new URL(url).host;
const says = (node: LifeNode, text: string): Promise<unknown> =>
  until(`${node.id} says ${text}`, async () => node.said.includes(text), ANSWER_MS);
const refused = (code: number, text: string): object => ({ code, stderr: expect.stringContaining(text) });

test("two nodes with the 26 variables form one cluster, a third is added, and two leave", async () => {
  const cluster = new LifeCluster(false);
  onTestFinished(() => cluster.stopAll());
  const [eu, us] = [await cluster.add("eu"), await cluster.add("us")];
  const list = [eu, us].map(addressOf).join();
  const plain = { ...ALL, CLUSTER_NODES: list, CLUSTER_SEEDS: list, REPLICATION_FACTOR: "2", ENABLE_TLS: "false" };
  const check = await starlingWith({ ...plain, STORAGE_PATH: eu.dataDir }, ["node"], ANSWER_MS);
  expect(check).toMatchObject(refused(2, "ENABLE_ENCRYPTION would not hold"));
  const start = (node: LifeNode): unknown =>
    cluster.spawn(Object.assign(node, { flags: ["--gossip.bind", node.gossip] }), [], {
      ...plain,
      ENABLE_ENCRYPTION: "false",
      NODE_ID: node.id,
      NODE_API_PORT: new URL(node.url).port,
      NODE_RPC_PORT: "0",
      STORAGE_PATH: node.dataDir,
    });
  start(us);
  await says(us, `no response from ${addressOf(eu)}`);
  expect(us.said).toContain("METRICS_PORT sets nothing (client.bind");
  start(eu);
  await Promise.all([cluster.isActive("us", eu), cluster.isActive("eu", us)]);
  await cluster.autopilot(eu, { deadAfterMs: 60_000 });
  await until("eu takes a write", async () => (await put(eu, "a", 1)) === 204, ANSWER_MS);

  const ap = await cluster.add("ap", ["--cluster.seeds", eu.gossip, "--node.labels", "rack=r7"]);
  cluster.spawn(ap);
  await says(ap, "node.waiting");
  expect(await cluster.starling(eu, "cluster", "join", "af", addressOf(ap))).toMatchObject(refused(4, "is ap, not af"));
  expect(await cluster.printed(eu, "cluster", "join", "ap", addressOf(ap))).toBe("ap is a member now\n");
  expect(await cluster.printed(eu, "cluster", "join", "--address", addressOf(ap))).toBe("ap is a member already\n");
  expect(await cluster.printed(eu, "status")).toMatch(/^ap\t.*\track=r7$/m);

  expect(await cluster.starling(eu, "cluster", "leave", "--node", eu.url)).toMatchObject(refused(2, "name one node"));
  expect(await cluster.printed(us, "cluster", "leave", "us")).toBe("us has left birds\n");
  expect(await cluster.printed(us, "--node", ap.url, "cluster", "leave", "--node", "eu")).toBe("eu has left birds\n");
  expect(await get(ap, "a")).toBe("1");
  // The same variables open a new node to the network, and none that has served on loopback.
  const remote = { CLUSTER_ENABLED: "true", CLUSTER_NODES: ALL.CLUSTER_NODES, ENABLE_TLS: "false" };
  const advertised = ["client", "gossip", "peer"].flatMap((use, at) => [`--${use}.advertise`, `10.0.0.1:700${at + 1}`]);
  for (const [STORAGE_PATH, bind] of [
    [cluster.freshFolder(), "0.0.0.0:7001"],
    [ap.dataDir, "127.0.0.1:7001"],
  ] as const)
    expect(
      (await starlingWith({ ...remote, STORAGE_PATH }, ["config", "check", ...advertised], ANSWER_MS)).stdout,
    ).toContain(bind);
  expect(await cluster.starling(ap, "cluster", "leave", "ap")).toMatchObject(refused(4, "last node"));
});

test("a secured cluster adds a node by its secret or on loopback, and none that has another cluster", async () => {
  const cluster = new LifeCluster(true);
  onTestFinished(() => cluster.stopAll());
  const [secret, other] = [join(cluster.dir, "secret"), join(cluster.dir, "other")];
  writeFileSync(secret, "s".repeat(32));
  writeFileSync(other, "o".repeat(32));
  const eu = await cluster.found("eu", "birds", "--cluster.secret_file", secret);
  const add = (node: LifeNode) => cluster.starling(eu, "cluster", "join", "--address", addressOf(node));

  const us = await cluster.add("us", ["--cluster.seeds", eu.gossip, "--cluster.secret_file", other]);
  cluster.spawn(us);
  await says(us, "node.waiting");
  expect(await add(us)).toMatchObject(refused(4, "has not proved that secret"));
  writeFileSync(other, "s".repeat(32));
  expect(await add(us)).toMatchObject({ code: 0 });

  const ap = await cluster.add("ap");
  cluster.spawn(ap);
  await says(ap, "node.started");
  expect(await add(ap)).toMatchObject(refused(4, "a cluster of its own keeps it"));
  await cluster.kill("ap");
  rmSync(ap.dataDir, { recursive: true });
  cluster.spawn(ap, ["--cluster.seeds", eu.gossip]);
  await says(ap, "belongs to no cluster yet");
  expect(await add(ap)).toMatchObject({ code: 0 });
  for (const { dataDir } of [us, ap]) expect(readFileSync(join(dataDir, "security/clients"), "utf8")).toBe("tokens\n");
});
