import { expect, it } from "vitest";
import { seededRng } from "../../../src/core/kernel/rng.ts";
import { inCluster } from "../../cluster/control-plane/clusters.ts";
import type { SimCluster } from "../cluster.ts";
import { founded, nodesIn } from "../homes.ts";
import { Phone } from "../phone.ts";
import { get } from "./kit.ts";

it("a delete doesn't miss a batch that only the feed has confirmed, and that the other side of a cut refuses", () => {
  const run = async (c: SimCluster): Promise<void> => {
    await founded(c);
    let eu: "answers" | "loses the answer" | "is away" = "answers";
    const request: SimCluster["request"] = async (node, asked, ...rest) => {
      if (node === "eu1" && eu === "is away") throw new TypeError("no route");
      const answer = await c.request(node, asked, ...rest);
      if (eu !== "loses the answer" || asked.method !== "POST") return answer;
      await c.kernel.sleep(1_500);
      eu = "is away";
      throw new TypeError("the connection broke");
    };
    const phone = new Phone({ cluster: c, bucket: "b", nodes: ["eu1", "us1"], rng: seededRng(1), request });
    phone.connect();
    await phone.load();
    await c.kernel.sleep(2_000);
    const [counted, other] = [phone.copy.at("dev-page-1"), phone.copy.at("dev-page-2")];
    await counted.edit((it) => it.e1?.increment(40));
    await c.kernel.sleep(2_000);
    c.cutRegion("eu");
    await other.edit((it) => it.note.set("first"));
    await c.kernel.sleep(2_000);
    eu = "loses the answer";
    await Promise.all([
      phone.copy.edit((at) => [at("dev-page-2").note.set("second"), at("dev-page-1").e1?.increment(2)]),
      counted.delete(),
      counted.edit((it) => it.e1?.increment(100)),
    ]);
    await c.kernel.sleep(120_000);
    expect(phone.copy.refused.map(({ slug }) => slug)).toEqual(["seen-lost", "seen-lost"]);
    c.heal();
    await c.kernel.sleep(20_000);
    for (const { again } of phone.copy.refused) await again();
    await c.kernel.sleep(5_000);
    expect([await get(c, "eu1", "dev-page-1"), phone.copy.refused]).toEqual([{ e1: 100 }, []]);
    phone.kill();
  };
  return inCluster(1, run, { nodes: nodesIn({ eu: 1, us: 2 }) });
});

it("a delete behind a cut doesn't miss a batch that an earlier tab has sent from a full disk", () => {
  const run = async (c: SimCluster): Promise<void> => {
    await founded(c);
    let eu: "answers" | "ends the tab" | "tells its feed" | "is away" = "answers";
    const request: SimCluster["request"] = async (node, asked, ...rest) => {
      if (eu === "tells its feed" && asked.method === "POST") eu = "is away";
      if (node === "eu1" && eu === "is away") throw new TypeError("no route");
      const answer = c.request(node, asked, ...rest);
      if (eu === "ends the tab" && asked.method === "POST") phone.kill();
      return answer;
    };
    const phone = new Phone({ cluster: c, bucket: "b", nodes: ["eu1", "us1"], rng: seededRng(1), request });
    phone.connect();
    await phone.load();
    const page = phone.copy.at("dev-page-1");
    await page.edit((it) => it.tags.add("old"));
    await c.kernel.sleep(3_000);
    c.cutRegion("eu");
    phone.disconnect();
    await page.edit((it) => it.tags.add("new"));
    await page.delete();
    await c.kernel.sleep(3_000);
    [phone.disk.isFull, eu] = [true, "ends the tab"];
    phone.connect();
    await c.kernel.sleep(3_000);
    expect(await get(c, "eu1", "dev-page-1")).toEqual({ tags: ["new", "old"] });
    [phone.disk.isFull, eu] = [false, "tells its feed"];
    await phone.load();
    await c.kernel.sleep(120_000);
    c.heal();
    await c.kernel.sleep(20_000);
    expect(phone.copy.refused).toMatchObject([{ slug: "seen-lost" }]);
    await phone.copy.refused[0]?.again();
    await c.kernel.sleep(10_000);
    expect([phone.copy.entries(), phone.copy.refused]).toEqual([[], []]);
    phone.kill();
  };
  return inCluster(1, run, { nodes: nodesIn({ eu: 1, us: 2 }) });
});
