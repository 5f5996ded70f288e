import { expect, it } from "vitest";
import { present } from "../../../src/kernel/assert.ts";
import { SimCluster } from "../cluster.ts";

interface Status {
  readonly state: string;
  readonly checks: readonly { readonly name: string; readonly ok: boolean; readonly detail: string }[];
  readonly nodes: readonly {
    readonly id: string;
    readonly lag?: { readonly to: number | null; readonly from: number | null };
    readonly condition?: { readonly disk: string; readonly behindEntries: number | null } | null;
  }[];
}

const json = { "content-type": "application/json" };

async function write(cluster: SimCluster, node: string, count: number): Promise<void> {
  const items = Array.from({ length: count }, (_, i) => ({ action: "put", bucket: "b", key: `${node}${i}`, value: i }));
  const request = { method: "POST", path: "/v1/batch", headers: json, body: JSON.stringify({ items }) };
  expect((await cluster.request(node, request)).status).toBe(200);
}

it("any node tells what is wrong with the others: whose disk is full and how far it is behind, and what a dead one lacks", async () => {
  const cluster = new SimCluster({ seed: 61 });
  await cluster.kernel.run(async () => {
    await cluster.startAll();
    await cluster.converged();
    const status = async (): Promise<Status> => (await cluster.getJson("eu", "/cluster/status")) as Status;
    const of = async (id: string): Promise<Status["nodes"][number]> =>
      present(
        (await status()).nodes.find((node) => node.id === id),
        "a member",
      );
    await cluster.kernel.sleep(20_000);
    expect(await status()).toMatchObject({ state: "healthy" });

    cluster.crash("ap");
    await write(cluster, "us", 30);
    await write(cluster, "eu", 5);
    await cluster.kernel.sleep(10_000);
    // Whoever wrote them.
    expect((await of("ap")).lag).toMatchObject({ to: 35 });
    cluster.start("ap");
    await cluster.converged();

    present(cluster.member("us").node, "it runs").disk.isFull = true;
    await cluster.kernel.sleep(30_000);
    await write(cluster, "ap", 78);
    await cluster.kernel.sleep(20_000);
    expect((await of("us")).condition).toMatchObject({ disk: "full", behindEntries: 78 });
    const { state, checks } = await status();
    expect(state).toBe("degraded");
    expect(checks.find(({ name }) => name === "others")?.detail).toMatch(/^us, as of .*Z: disk: the disk is full/);
  });
});
