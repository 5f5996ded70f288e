import { expect, it } from "vitest";
import { withPorts } from "../../api/gateway/ports.ts";
import { Client, content, md5, outcomeOf, S3, textsOf } from "../../api/s3/client.ts";
import { SMALL } from "../../api/s3/homes-kit.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { newestState, nodesIn, setHome, settled } from "../../sim/homes.ts";
import { setApart } from "../../sim/moves.ts";
import { startOne } from "../control-plane/clusters.ts";

async function reshardObjects(c: SimCluster): Promise<void> {
  await setHome(c, "eu", { buckets: ["box"], regions: { eu: 1 }, shards: 1 });
  const [inside, outside] = [new Client(c, "eu1"), new Client(c, "us1")];
  await inside.ask("PUT /box");
  await inside.ask("PUT /box/early", content("early"));
  const upload = await inside.begin("/box/parts");
  await inside.ask(`PUT /box/parts?uploadId=${upload}&partNumber=1`, content("parts"));
  const image = c.wholeImage("eu1");
  await setHome(c, "eu", { regions: { eu: 1, us: 1 } });
  await setHome(c, "eu", { shards: 2 });
  await c.until(() => !newestState(c).sharding?.resharding, 120_000, "the resharding ends");
  expect(outcomeOf(await outside.complete("/box/parts", upload, [content("parts")]))).toBe("200");
  await c.kernel.sleep(3_000);
  await settled(c);
  c.crash("eu1");
  c.restoreWhole("eu1", image);
  setApart(c, "eu1");
  await startOne(c, "eu1");
  await c.kernel.sleep(20_000);
  expect(await new Client(c, "eu1").tries("PUT /box/late", content("late"))).toBe("200");
  c.heal();
  await settled(c);
  for (const key of ["early", "parts", "late"])
    expect([key, md5((await outside.ask(`GET /box/${key}`)).bytes)]).toEqual([key, md5(content(key))]);
}

it("a node outside a resharded home that refuses it still lists the other buckets", () =>
  withPorts(
    1,
    S3,
    async (c) => {
      await setHome(c, "eu", { buckets: ["box"], regions: { eu: 1 }, shards: 1, outside: "refuse" });
      for (const bucket of ["box", "other"]) await new Client(c, "eu1").ask(`PUT /${bucket}`);
      await setHome(c, "eu", { shards: 2 });
      await c.until(() => !newestState(c).sharding?.resharding, 120_000, "the resharding ends");
      expect(textsOf(await new Client(c, "us1").ask("GET /"), "Name")).toEqual(["other"]);
    },
    { nodes: nodesIn({ eu: 1, us: 1 }), tuning: SMALL },
  ));

it("objects, open uploads and a late object in a retired shard outlast a resharding", () =>
  withPorts(1, S3, reshardObjects, { nodes: nodesIn({ eu: 1, us: 2 }), tuning: SMALL }));
