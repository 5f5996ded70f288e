import { expect } from "vitest";
import type { SimCluster, SimClusterOptions } from "../../sim/cluster.ts";
import { type Settings, withPorts } from "../gateway/ports.ts";
import { Client, S3 } from "./client.ts";

export type Three = readonly [Client, Client, Client];

/** Runs with a client at each node, and the bucket `box`. */
export function withBox(
  seed: number,
  run: (clients: Three, c: SimCluster) => Promise<void>,
  settings: Settings = {},
  options: Omit<SimClusterOptions, "seed"> = {},
): Promise<void> {
  const withClients = async (c: SimCluster): Promise<void> => {
    const clients = c.names.map((name) => new Client(c, name)) as unknown as Three;
    expect(await clients[0].tries("PUT /box")).toBe("200");
    await run(clients, c);
  };
  return withPorts(seed, { ...S3, ...settings }, withClients, options);
}

/** Runs while `eu` is cut off, and waits until all nodes have heard of it. */
export async function inCut(c: SimCluster, run: () => Promise<void>): Promise<void> {
  await c.converged();
  c.cutRegion("eu");
  await run();
  c.heal();
  await c.converged();
}
