import { expect, it } from "vitest";
import { seededRng } from "../../src/kernel/rng.ts";
import { LAYOUT } from "../../src/replica/replica.ts";
import { Asker } from "./asker.ts";
import { Violations } from "./checkers/history.ts";
import { SimCluster } from "./cluster.ts";
import { opsPath } from "./customer.ts";
import { emptyDirectory } from "./emptied.ts";
import { FeedReaders } from "./feed-readers.ts";
import { founded } from "./homes.ts";
import { SHORTEST_TTL_MS } from "./news.ts";
import { Replicas } from "./replicas.ts";

const SLOW = { lossPercent: 0, duplicatePercent: 0, reorderPercent: 0, delayMs: 400, jitterMs: 0 };

class AtEu extends Asker {
  override get nodes(): readonly string[] {
    return ["eu"];
  }
}

/** What readers at eu find wrong, where the last lines of a process arrive after the next one has started. */
async function foundBy(Readers: typeof AtEu): Promise<readonly string[]> {
  const cluster = new SimCluster({ seed: 1 });
  const violations = new Violations();
  const replicas = new Replicas(() => cluster, violations, { layout: LAYOUT, home: null });
  await cluster.kernel.run(async () => {
    await cluster.startAll();
    await cluster.converged();
    cluster.kernel.links.setQuality("eu", "eu", SLOW);
    const readers = new FeedReaders(new Readers(cluster, replicas, seededRng(1), 5_000), 4, true);
    const working = readers.work(cluster.kernel.nowMs + 4_000);
    for (let i = 0; i < 40; i++) {
      const headers = { "content-type": "application/json" };
      const request = { method: "POST", path: opsPath("visits"), headers, body: '{"ops":[{"op":"increment"}]}' };
      void cluster.request("eu", request).catch(() => {}); // it may be down
      if (i === 15) {
        cluster.crash("eu", "machine");
        cluster.cutRegion("eu"); // the next process waits for the others
        cluster.start("eu");
      }
      await cluster.kernel.sleep(100);
    }
    await working;
    cluster.heal();
    await cluster.converged();
    // A record that expired between a reader's last line and the listing would look like a change that nobody told.
    await cluster.kernel.sleep(SHORTEST_TTL_MS);
    await readers.check(violations);
  });
  return violations.list.map(({ invariant }) => invariant);
}

it("readers of changes judge a node as it was when it answered, not when that arrives", async () => {
  expect(await foundBy(AtEu)).toEqual([]);
});

it("readers of changes find a node that takes them before it has caught up", async () => {
  class AtOldEu extends AtEu {
    override isReady(): boolean {
      return false;
    }
  }
  expect(new Set(await foundBy(AtOldEu))).toEqual(new Set(["changes are no older than reads"]));
});

it("a reader that has just seen a lost write gets the time in which its node notices the loss", async () => {
  const violations = new Violations();
  const replicas = new Replicas(() => cluster, violations, { layout: LAYOUT, home: null });
  const cluster = new SimCluster({ seed: 1, observer: replicas.everywhere.ledger, tuning: () => ({ layout: LAYOUT }) });
  await cluster.kernel.run(async () => {
    await founded(cluster);
    await cluster.kernel.sleep(10_000); // until all three vote
    cluster.cutRegion("eu");
    const readers = new FeedReaders(new AtEu(cluster, replicas, seededRng(1), 5_000), 1, true);
    await readers.work(cluster.kernel.nowMs + 6_000);
    emptyDirectory(cluster, replicas, "eu");
    cluster.heal();
    cluster.start("eu");
    await cluster.until(() => cluster.member("eu").running?.replica.readiness.check().ready === true, 60_000, "ready");
    await readers.check(violations);
  });
  expect(violations.list).toEqual([]);
  expect(violations.excuses.counts).toHaveProperty("feed-corrected-later");
});
