import { expect, it } from "vitest";
import { seededRng } from "../../../src/core/kernel/rng.ts";
import { inCluster } from "../../control-plane/clusters.ts";
import { founded, nodesIn } from "../homes.ts";
import { Phone } from "../phone.ts";
import { get } from "./kit.ts";
import { edit, Handheld, monthPasses, plus } from "./seen-kit.ts";

it("batches whose answers were lost count once after a month, by the feed's word or by the node's", () =>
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
      await laptop.sendOnly("eu1", "lost", [edit("count", plus(1))]);

      await monthPasses(cluster);
      phone.lostPercent = 0;
      await phone.load();
      expect(phone.copy.unsent).toHaveLength(1);
      await phone.copy.arrived();
      await cluster.kernel.sleep(1_000);
      expect([await get(cluster, "eu1", "dev-title"), phone.copy.at("dev-title").now, asked.length]).toEqual([1, 1, 1]);
      expect(await laptop.send("eu1", "lost", [edit("count", plus(1))])).toBe("200");
      expect(await get(cluster, "eu1", "count")).toBe(1);
      phone.kill();
    },
    { nodes: nodesIn({ eu: 1 }) },
  ));
