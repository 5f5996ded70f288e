import { expect, it } from "vitest";
import { MAX_EARLY } from "../../../crdt/partition.ts";
import { SimCluster } from "../cluster.ts";
import { founded } from "../homes.ts";
import { TrafficCounter } from "../traffic.ts";
import { get, json, ops } from "./kit.ts";

// A write waits for the last idempotent request that another node accepted for its record. If several nodes take turns at one record, their
// entries form one chain. A member that has missed a long chain can't buffer one writer's part of it until the other parts arrive.

const WRITERS = ["a", "b", "c", "d"];
/** Any two writers fill the buffer. */
const WRITES = 2 * MAX_EARLY;
const INCREMENT = [{ op: "increment" }];

type Write = (c: SimCluster, node: string, headers: Record<string, string>) => Promise<{ status: number }>;

const single: Write = (c, node, headers) => ops(c, node, "hot", INCREMENT, "?w=4", headers);

const atomic: Write = (c, node, headers) => {
  const items = ["hot", "other"].map((key) => ({ action: "ops", bucket: "b", key, ops: INCREMENT }));
  const request = { headers: { ...json, ...headers }, body: JSON.stringify({ items }) };
  return c.request(node, { method: "POST", path: "/v1/batch?atomic&w=4", ...request });
};

it.each([
  { name: "single writes", write: single },
  { name: "atomic batches", write: atomic },
])("a returning member catches up with $name at one record, although one writer is down", ({ write }) => {
  const c = new SimCluster({ seed: 1, nodes: [...WRITERS, "away"].map((name) => ({ name, region: "eu" })) });
  return c.kernel.run(async () => {
    await founded(c);
    await c.stop("away");
    const traffic = new TrafficCounter(c.kernel.links);
    for (let at = 0; at < WRITES; at++)
      expect(
        (await write(c, WRITERS[at % WRITERS.length] as string, { "idempotency-key": `write-${at}` })).status,
      ).toBe(200);
    // Each write has gone to three peers.
    const backlogBytes = traffic.take().entries.bytes / 3;
    await c.stop("a");

    c.start("away");
    let sentBytes = 0;
    const hasCaughtUp = (): boolean => {
      sentBytes += traffic.take().entries.bytes;
      // Each of the three peers may answer a pull of everything, and push its own part a few times.
      expect(sentBytes / backlogBytes, "times the backlog").toBeLessThan(6);
      return c.member("away").running !== null && c.whyNotConverged(["b", "away"]) === null;
    };
    await c.until(hasCaughtUp, 6_000, "it has caught up");
    expect(await get(c, "away", "hot")).toBe(WRITES);
  });
});
