import { expect, it } from "vitest";
import { clientAt } from "../cluster/placement/records-kit.ts";
import { Violations } from "./checkers/history.ts";
import { SimCluster } from "./cluster.ts";
import { joinFollower } from "./followers.ts";
import { HomeWatch } from "./home-watch.ts";
import { founded, nodesIn, setHome } from "./homes.ts";
import { Replicas } from "./replicas.ts";

it("the two proxies of one request of a follower don't count as two hops", () => {
  const c = new SimCluster({ seed: 1, nodes: nodesIn({ eu: 1, us: 1, ap: 1, sa: 1 }) });
  const violations = new Violations();
  const home = { buckets: ["b"], regions: { eu: 1, us: 1 }, shards: 1, outside: "send-on", together: null } as const;
  const replicas = new Replicas(() => c, violations, { layout: { partitionBits: 3, leafBits: 4 }, home });
  const watch = new HomeWatch(replicas, violations, () => c.kernel.nowMs);
  watch.attach(c);
  const senders = new Set<string>();
  const note = watch.wall.sent.bind(watch.wall);
  watch.wall.sent = (node, to, first, kind) => {
    if (JSON.stringify(first.head ?? "").includes("/v1/kv/b/k")) senders.add(node);
    note(node, to, first, kind);
  };
  return c.kernel.run(async () => {
    await founded(c);
    await setHome(c, "home", home);
    await joinFollower(c, { name: "edge", region: "ap" });
    for (const holder of ["eu1", "us1"]) c.kernel.cut("edge", holder);
    await c.kernel.sleep(20_000);
    // The first proxy still takes its links to be up, so it passes the call on before the follower tries the second one.
    for (const holder of ["eu1", "us1"]) c.kernel.cut("sa1", holder);
    await clientAt(c, "edge")("GET /v1/kv/b/k?timeoutMs=30000");
    expect(violations.list).toEqual([]);
    expect([...senders].sort()).toEqual(["ap1", "edge", "sa1"]);
  });
});
