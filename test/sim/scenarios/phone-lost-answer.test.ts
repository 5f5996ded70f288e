import { expect, it } from "vitest";
import { seededRng } from "../../../src/kernel/rng.ts";
import { inCluster } from "../../cluster/control-plane/clusters.ts";
import type { SimCluster } from "../cluster.ts";
import { founded, nodesIn } from "../homes.ts";
import { Phone } from "../phone.ts";
import { get } from "./kit.ts";

it("a delete takes an increment that only the feed has confirmed, also on the other side of a partition", () => {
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
    expect([counted.now, phone.copy.unsent]).toEqual([{ e1: 100 }, []]);
    c.heal();
    await c.kernel.sleep(20_000);
    expect([await get(c, "eu1", "dev-page-1"), phone.copy.refused]).toEqual([{ e1: 100 }, []]);
    phone.kill();
  };
  return inCluster(1, run, { nodes: nodesIn({ eu: 1, us: 2 }) });
});

it("a delete takes the values that an earlier tab has sent from a full disk to the other side of a partition", () => {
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
    // A removal of an increment has to wait for the next batch.
    await page.edit((it) => [it.tags.add("new"), it.e1?.increment()]);
    await page.delete();
    await c.kernel.sleep(3_000);
    [phone.disk.isFull, eu] = [true, "ends the tab"];
    phone.connect();
    await c.kernel.sleep(3_000);
    expect(await get(c, "eu1", "dev-page-1")).toEqual({ e1: 1, tags: ["new", "old"] });
    [phone.disk.isFull, eu] = [false, "tells its feed"];
    await phone.load();
    await c.kernel.sleep(120_000);
    c.heal();
    await c.kernel.sleep(20_000);
    expect([await get(c, "eu1", "dev-page-1"), phone.copy.entries(), phone.copy.refused]).toEqual([404, [], []]);
    phone.kill();
  };
  return inCluster(1, run, { nodes: nodesIn({ eu: 1, us: 2 }) });
});
