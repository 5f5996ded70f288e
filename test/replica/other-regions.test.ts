import { brotliCompressSync } from "node:zlib";
import { expect, it } from "vitest";
import { encodeBody, encodeFrame, FRAME, MAX_FRAME_BYTES } from "../../src/runtime/transport/frames.ts";
import { Link } from "../../src/runtime/transport/link.ts";
import { settingsOf } from "../runtime/config/settings-of.ts";
import { SimKernel } from "../sim/env.ts";
import { Caller } from "./caller.ts";
import { MIB, put, ReplicaCluster } from "./cluster.ts";

const sentBytes = (cluster: ReplicaCluster, from: string): number =>
  cluster
    .at(from)
    .status()
    .peers.reduce((sum, peer) => sum + peer.sentBytes, 0);

it("changes travel compressed to other regions, but not to a node that never said that it reads that", async () => {
  const sent: number[] = [];
  for (const isOld of [false, true]) {
    const cluster = new ReplicaCluster(1, ["eu", "us"]);
    cluster.envOf = (env, name) => {
      const { packing: _, ...old } = env;
      return isOld && name === "us" ? old : env;
    };
    await cluster.kernel.run(async () => {
      await cluster.startAll();
      await cluster.converged();
      const before = sentBytes(cluster, "eu");
      for (let i = 0; i < 20; i++) await cluster.at("eu").write(put(`k${i}`, "the same again ".repeat(1_000)));
      await cluster.converged();
      sent.push(sentBytes(cluster, "eu") - before);
    });
    expect(cluster.failures).toEqual([]);
  }
  const [short = 0, plain = 0] = sent;
  expect(plain).toBeGreaterThan(200_000);
  expect(short).toBeLessThan(plain / 10);
});

it("sends no more bytes a second to other regions than the limit says; what waits shows as lag, and arrives", async () => {
  const limited = { "replication.region_bytes_per_second": "64KiB", "replication.compress": "false" };
  const cluster = new ReplicaCluster(2, ["eu", "us"]);
  await cluster.kernel.run(async () => {
    for (const name of ["eu", "us"]) await cluster.start(name, { settings: settingsOf(limited) });
    await cluster.converged();
    const before = sentBytes(cluster, "eu");
    for (let i = 0; i < 40; i++) await cluster.at("eu").write(put(`k${i}`, "x".repeat(64 * 1_024)));
    await cluster.kernel.sleep(10_000);
    const [us] = cluster.at("eu").status().peers;
    // The bucket's own second, and one frame that was larger than what was left.
    expect(sentBytes(cluster, "eu") - before).toBeLessThan(11 * 64 * 1_024 + MIB);
    expect(us?.lagEntries).toBeGreaterThan(0);
    await cluster.converged(120_000);
    await cluster.until(() => cluster.at("eu").status().peers[0]?.lagEntries === 0, "without lag");
  });
  expect(cluster.failures).toEqual([]);
});

it("a packed body that would become longer than a frame is refused, and so is a damaged one; the link goes on in order", async () => {
  const kernel = new SimKernel({ seed: 1 });
  const peer = new Caller();
  const heard: unknown[] = [];
  await kernel.run(async () => {
    const { env } = kernel.makeEnv({ name: "eu", region: "eu", host: "10.1.0.1" });
    const onRequest = async (_: string, body: unknown): Promise<null> => {
      heard.push(body);
      return null;
    };
    const link = new Link(env, peer, { onFirst: () => true, onRequest, onClose: () => {} }, 60_000);
    const packed = (body: unknown): object => ({ packed: new Uint8Array(brotliCompressSync(encodeBody(body))) });
    const bodies = [
      packed("1"),
      packed(new Uint8Array(2 * MAX_FRAME_BYTES)),
      { packed: new Uint8Array(9) },
      "2",
      packed("3"),
    ];
    peer.sends(encodeFrame(FRAME.welcome, {}));
    for (const [id, body] of bodies.entries()) peer.sends(encodeFrame(FRAME.request, { id, op: "entries", body }));
    await kernel.sleep(100);
    link.close("the test is over");
  });
  expect(heard).toEqual(["1", "2", "3"]);
  const answers = peer.heard.flatMap(({ type, body }) => (type === FRAME.response ? [body as { error?: string }] : []));
  expect(answers.filter(({ error }) => error !== undefined)).toHaveLength(2);
});
