import { expect, it } from "vitest";
import { present } from "../../../src/kernel/assert.ts";
import type { Config } from "../../../src/runtime/config/types.ts";
import { agreed, elected, inCluster, planes } from "../../cluster/control-plane/clusters.ts";
import { joinWish, tokenWish } from "../../cluster/control-plane/joining.ts";
import type { SimCluster } from "../cluster.ts";
import { get, put } from "./kit.ts";

// `ap` joins `eu` and `us` while clients write to them without a pause.

const WRITERS = 8;
const READY_WITHIN_MS = 20_000;

function later(config: Config, name: string): Config {
  const owners = config.cluster.owners.filter(({ id }) => id !== "ap");
  const start = { kind: name === "ap" ? "joined" : "owners" } as const;
  return { ...config, cluster: { ...config.cluster, owners: name === "ap" ? [] : owners, start } };
}

interface Writer {
  readonly key: string;
  /** The last value that all owners had. */
  onAll: number;
}

/** Writes on and on, so that something is always lacking at who hasn't heard of the last write. */
async function write(cluster: SimCluster, writer: Writer, node: string, isOver: () => boolean): Promise<void> {
  for (let value = 1; !isOver(); value++) {
    const { status } = await put(cluster, node, writer.key, value, "?w=all");
    if (status === 204) writer.onAll = value;
    await put(cluster, node, `${writer.key}-${value % 50}`, value);
  }
}

it.each([1, 2, 3])("a node joins while others write, and reads what all owners had (seed %i)", (seed) =>
  inCluster(
    seed,
    async (cluster) => {
      for (const name of ["eu", "us"]) cluster.start(name);
      await cluster.until(() => planes(cluster).length === 2, 20_000, "they run");
      await elected(cluster);
      const writers = Array.from({ length: WRITERS }, (_, i) => ({ key: `w${i}`, onAll: 0 }));
      let isOver = false;
      const writing = writers.map((writer, i) => write(cluster, writer, i % 2 === 0 ? "eu" : "us", () => isOver));
      await cluster.kernel.sleep(2_000);

      const wallMs = Math.floor(present(cluster.member("eu").node, "it runs").env.clock.wallMs());
      await agreed(cluster, "eu", tokenWish(cluster, 1, wallMs));
      await agreed(cluster, "eu", joinWish(cluster, { name: "ap", region: "ap", replace: null }));
      cluster.start("ap");
      await cluster.until(() => cluster.member("ap").running !== null, 20_000, "it is up");
      const said = new Set<string>();
      const isReady = (): boolean => {
        const { ready, progress } = present(cluster.member("ap").running, "it is up").replica.status();
        if (progress !== undefined) said.add(progress);
        return ready;
      };
      await cluster.until(isReady, READY_WITHIN_MS, "ready while others write");
      expect([...said].join()).toMatch(/\d+ % of the data is here, about 1 min to go/);
      for (let i = 0; i < 100; i++) {
        const { key, onAll } = present(writers[i % WRITERS], "one of the writers");
        expect(await get(cluster, "ap", key)).toBeGreaterThanOrEqual(onAll);
      }
      isOver = true;
      await Promise.all(writing);
      await cluster.converged();
    },
    { config: later },
  ),
);
