import { describe, expect, it } from "vitest";
import { seededRng } from "../../src/kernel/rng.ts";
import { SimCluster } from "./cluster.ts";
import { SimKernel } from "./env.ts";
import { drawAnyIntent, drawNear } from "./near-limits.ts";

// That what the simulator does to nodes is what it says: a fault that never strikes finds nothing.

describe("a connection that breaks", () => {
  it("is told so at both ends, and no other one is", async () => {
    const kernel = new SimKernel({ seed: 1 });
    await kernel.run(async () => {
      const [a, b] = ["a", "b"].map((name) => kernel.makeEnv({ name, region: name }).env.network);
      const ended: string[] = [];
      const handlers = (name: string) => ({
        onData: () => {},
        onClose: (why: string) => void ended.push(`${name} ${why}`),
      });
      const at = { host: "b", port: 7 };
      let streams = 0;
      await b?.listen(at, (stream) => stream.open(handlers(`server ${streams++}`)));
      for (const name of ["client 0", "client 1"]) (await a?.connect(at, 1_000))?.open(handlers(name));
      const rng = seededRng(3);
      while (ended.length === 0) {
        kernel.links.connections.breakOne(rng, () => {});
        await kernel.sleep(500);
      }
      expect(ended.sort()).toEqual([
        expect.stringMatching(/^client (\d) connection reset$/),
        expect.stringMatching(/^server (\d) connection reset$/),
      ]);
      expect(new Set(ended.map((text) => text.split(" ")[1])).size).toBe(1);
    });
  });
});

describe("records near the limits", () => {
  it("are taken at each limit, and refused above it", async () => {
    const { near, keys } = drawNear(seededRng(1));
    const cluster = new SimCluster({
      seed: 1,
      config: (config) => ({ ...config, limits: { ...config.limits, ...near } }),
    });
    const rng = seededRng(2);
    const answers = new Map<string, Set<string>>();
    await cluster.kernel.run(async () => {
      await cluster.startAll();
      for (let i = 0; i < 150; i++)
        for (const key of keys) {
          const { wire } = drawAnyIntent(key, `t${i}`, rng);
          if (wire.call === "delete" || wire.call === "edit") continue;
          const isPut = wire.call === "put";
          const response = await cluster.request(cluster.names[i % 3] as string, {
            method: isPut ? "PUT" : "POST",
            path: `/v1/${isPut ? "kv" : "ops"}/${key.bucket}/${key.key}`,
            headers: { "content-type": "application/json" },
            body: JSON.stringify(isPut ? wire.value : { ops: wire.ops }),
          });
          const answer = response.ok ? "taken" : ((await response.json()) as { type: string }).type;
          answers.set(key.kind, (answers.get(key.kind) ?? new Set()).add(answer));
        }
      await cluster.converged();
    });
    expect([...(answers.get("register") ?? [])].sort()).toEqual(["taken", "value-too-large"]);
    expect([...(answers.get("set") ?? [])].sort()).toEqual(["element-too-large", "row-too-large", "taken"]);
    expect([...(answers.get("map") ?? [])].sort()).toEqual(["taken", "too-deep", "too-many-ops", "wrong-type"]);
  });
});
