import { expect, it } from "vitest";
import { present } from "../../src/kernel/assert.ts";
import { AntiEntropy } from "../../src/replica/sync/anti-entropy.ts";
import { LinkError } from "../../src/runtime/transport/link.ts";
import { damageRow } from "../../src/storage/memory/store.ts";
import { makeTestEnv } from "../api/http/test-env.ts";
import { put, ReplicaCluster } from "./cluster.ts";

it("a partition that the only peer can't serve holds back no other one", async () => {
  const cluster = new ReplicaCluster(3, ["eu", "us", "ap"], { historyMs: 2_000 });
  const nodeOf = (name: string) => present(cluster.members.get(name), "it was started").node;
  /** Partitions that us has not as eu has them. */
  const behind = (): number[] => {
    const [mine, theirs] = [cluster.at("us").status().partitions, cluster.at("eu").status().partitions];
    return theirs.flatMap(({ partition, vector }, i) => (mine[i]?.vector.equals(vector) ? [] : [partition]));
  };
  await cluster.kernel.run(async () => {
    await cluster.startAll();
    await cluster.converged();
    nodeOf("us").crash();
    const results = await cluster.at("eu").writeAll(Array.from({ length: 300 }, (_, i) => put(`k${i}`, "v")));
    const isCut = (): boolean =>
      cluster
        .at("eu")
        .status()
        .partitions.every(({ floor }) => floor.size > 0);
    await cluster.until(isCut, "cut, so that only copies help us");
    nodeOf("ap").crash();
    await cluster.at("eu").stop();
    nodeOf("eu").crash();
    const ofTheFirst = results.findIndex((result) => !(result instanceof Error) && result.partition === 0);
    const { disk } = nodeOf("eu");
    const image = present(disk.snapshot("/data"), "it wrote there");
    disk.restore("/data", damageRow(image, "test", `k${ofTheFirst}`, "flip"));
    await cluster.start("eu");
    await cluster.start("us");
    await cluster.until(() => behind().length <= 1, "caught up in all but one");
    expect(behind()).toEqual([0]);
  });
  expect(cluster.failures).toEqual([]);
});

it("a round continues with the other pulls after the peer has refused one, and logs the refusal", async () => {
  const { env, logged } = makeTestEnv();
  const antiEntropy = new AntiEntropy({ env } as never, "eu" as never, () => null);
  const pulled: string[] = [];
  const pulls = [() => Promise.reject(new LinkError("damaged")), async () => void pulled.push("second")];
  await antiEntropy.all({ isClosed: false } as never, pulls);
  expect(pulled).toEqual(["second"]);
  expect(logged).toMatchObject([{ event: "sync.pulls-failed", fields: { failed: 1, of: 2, reason: "damaged" } }]);
});
