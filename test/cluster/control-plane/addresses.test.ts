import { expect, it } from "vitest";
import { present } from "../../../src/kernel/assert.ts";
import { alike, inCluster, planeOf, voters } from "./clusters.ts";

it("two members that exchange their addresses both get their new ones", () =>
  inCluster(79, async (cluster) => {
    const agreedOn = (name: string): string | null =>
      present(planeOf(cluster, "ap").state?.members.get(name), "a member").addresses.client;
    await cluster.startAll();
    await voters(cluster, 3);
    const before = { eu: agreedOn("eu"), us: agreedOn("us") };
    for (const name of ["eu", "us"]) cluster.crash(name);
    for (const [name, other] of [["eu", "us"] as const, ["us", "eu"] as const]) {
      const { advertise } = cluster.config(other).client;
      cluster.start(name, (config) => ({ ...config, client: { ...config.client, advertise } }));
    }
    const isExchanged = (): boolean => agreedOn("eu") === before.us && agreedOn("us") === before.eu;
    await cluster.until(isExchanged, 60_000, "exchanged");
    await alike(cluster);
    const { version } = present(planeOf(cluster, "ap").state, "it is founded");
    await cluster.kernel.sleep(30_000);
    expect(planeOf(cluster, "ap").state?.version).toBe(version);
  }));
