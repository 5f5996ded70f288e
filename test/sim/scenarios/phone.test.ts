import { expect, it } from "vitest";
import { seededRng } from "../../../src/kernel/rng.ts";
import { inCluster } from "../../cluster/control-plane/clusters.ts";
import type { SimCluster } from "../cluster.ts";
import { founded, nodesIn, sendJson, setHome } from "../homes.ts";
import { moved } from "../moves.ts";
import { Phone } from "../phone.ts";
import { get, ops, put } from "./kit.ts";
import { Handheld, monthPasses } from "./seen-kit.ts";

it("a batch whose response was lost counts once after a month, whether the device reads the feed or retries", () =>
  inCluster(
    1,
    async (cluster) => {
      await founded(cluster);
      const asked: string[] = [];
      const onBatch = (_: string, answer: string | null): void => void (answer && asked.push(answer));
      const phone = new Phone({ cluster, bucket: "b", nodes: ["eu1"], rng: seededRng(1), onBatch });
      phone.lostPercent = 100;
      phone.connect();
      await phone.load();
      await phone.copy.at("dev-title").edit((it) => it.increment());
      // The line breaks before the feed has told the mark.
      const stop = cluster.replica("eu1").subscribe(() => phone.kill());
      await cluster.until(() => asked.length > 0, 10_000, "the batch is taken");
      stop();
      // This one wakes up and repeats its batch, because it takes its feed for live.
      const laptop = new Handheld(cluster, "laptop");
      await laptop.count("eu1", 1, "count");

      await monthPasses(cluster);
      phone.lostPercent = 0;
      await phone.load();
      expect(phone.copy.unsent).toHaveLength(1);
      await phone.copy.arrived();
      await cluster.kernel.sleep(1_000);
      expect([await get(cluster, "eu1", "dev-title"), phone.copy.at("dev-title").now, asked.length]).toEqual([1, 1, 1]);
      expect(await laptop.count("eu1", 1, "count")).toBe(200);
      expect(await get(cluster, "eu1", "count")).toBe(1);
      phone.kill();
    },
    { nodes: nodesIn({ eu: 1 }) },
  ));

it.each([false, true])(
  "a delete after a move takes the device's earlier edits, and nothing else (others wrote: %s)",
  (isChanged) =>
    inCluster(
      1,
      async (cluster) => {
        await founded(cluster);
        await setHome(cluster, "home", { buckets: ["other"], regions: { eu: 2 }, shards: 1 });
        let batchesLeft = 0;
        const request: SimCluster["request"] = async (node, asked, ...rest) => {
          if (asked.method === "POST") {
            while (batchesLeft === 0) await cluster.kernel.sleep(100);
            batchesLeft -= 1;
          }
          return cluster.request(node, asked, ...rest);
        };
        const phone = new Phone({ cluster, bucket: "b", nodes: ["eu1"], rng: seededRng(1), request });
        phone.connect();
        await phone.load();
        const page = phone.copy.at("dev-page-1");
        const edits = [
          () => page.edit((it) => it.tags.add("a")),
          () => page.edit((it) => it.tags.add("b")),
          () => page.delete(),
        ];
        // With news in between, each edit has another token, and travels alone.
        for (const [at, edit] of edits.entries()) {
          await put(cluster, "eu1", "dev-status", at);
          await cluster.kernel.sleep(1_000);
          await edit();
        }
        batchesLeft = 1;
        await cluster.kernel.sleep(1_000);
        if (isChanged) {
          const laptop = new Phone({ cluster, bucket: "b", nodes: ["eu1"], rng: seededRng(2) });
          laptop.connect();
          await laptop.load();
          await laptop.copy.at("dev-page-1").edit((it) => it.tags.add("c"));
          await laptop.copy.arrived();
          laptop.kill();
        }
        await moved(cluster, "eu1", "home");
        batchesLeft = Infinity;
        await phone.copy.arrived();
        expect(await get(cluster, "eu1", "dev-page-1")).toEqual(isChanged ? { tags: ["c"] } : 404);
        phone.kill();
      },
      { nodes: nodesIn({ eu: 2 }) },
    ),
);

it("edits that were refused with the creation of their record still remove only what their author saw", () =>
  inCluster(
    1,
    async (cluster) => {
      await founded(cluster);
      await sendJson(cluster, "eu1", "PUT", "/v1/schemas/b", { required: ["e1"] });
      const phone = new Phone({ cluster, bucket: "b", nodes: ["eu1"], rng: seededRng(1) });
      phone.connect();
      await phone.load();
      await cluster.until(() => phone.copy.isLoaded, 10_000, "the copy has loaded");
      phone.disconnect();
      const [shared, own] = [phone.copy.at("dev-page-1"), phone.copy.at("dev-page-2")];
      for (const page of [shared, own]) await page.edit((it) => it.tags.add("seen"));
      await shared.edit((it) => it.tags.clear());
      await own.edit((it) => [it.tags.clear(), it.note.set("approved")], { onlyIf: "present" });
      phone.connect();
      await cluster.until(() => phone.copy.refused.length === 4, 10_000, "all edits are refused");

      await sendJson(cluster, "eu1", "PUT", "/v1/schemas/b", { type: "object" });
      await ops(cluster, "eu1", "dev-page-1", [
        { op: "update", field: "tags", ops: [{ op: "add", elements: ["later"] }] },
      ]);
      await cluster.kernel.sleep(2_000);
      for (const { again } of phone.copy.refused) await again();
      await cluster.kernel.sleep(2_000);
      expect([shared.now, own.now, phone.copy.refused]).toEqual([{ tags: ["later"] }, { note: "approved" }, []]);
      phone.kill();
    },
    { nodes: nodesIn({ eu: 1 }) },
  ));
