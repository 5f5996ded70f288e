import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { present } from "../../src/kernel/assert.ts";
import { RealCluster } from "./cluster.ts";

// A real node with `client.threads = 1`: it stops in order, and it doesn't outlive its socket thread.

/** Loaded into each thread of the node. The socket thread fails once the file `fail` lies beside it. */
const FAULT = `
if (require("node:worker_threads").workerData?.lingerMs)
  setInterval(() => {
    if (require("node:fs").existsSync(__dirname + "/fail")) throw new Error("planted");
  }, 20);
`;

test("a node with a socket thread serves and stops, and ends with a reason if the thread dies", async () => {
  const cluster = await RealCluster.make(["eu"]);
  onTestFinished(() => cluster.stopAll());
  const fault = join(cluster.dir, "fault.cjs");
  writeFileSync(fault, FAULT);
  const env = { STARLING_CLIENT_THREADS: "1", NODE_OPTIONS: `--require ${fault}` };
  const node = cluster.node("eu");
  const exitCode = async (): Promise<unknown> => (await once(present(node.process, "it runs"), "close"))[0];

  await cluster.startAll(env);
  const put = await fetch(`${node.url}/v1/kv/b/k`, { method: "PUT", body: "kept" });
  expect(put.ok).toBe(true);
  const stopped = exitCode();
  cluster.signal("eu", "SIGTERM");
  expect(await stopped).toBe(0);

  await cluster.startAll(env);
  expect(await (await fetch(`${node.url}/v1/kv/b/k`)).text()).toContain("kept");
  const failed = exitCode();
  writeFileSync(join(cluster.dir, "fail"), "");
  expect(await failed).toBe(1);
  expect(cluster.log("eu")).toMatch(/starling: .*the thread for the sockets of \S+ has ended.*planted/);
});
