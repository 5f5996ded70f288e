import { type Entry, encodeElement, encodeEntry } from "../../crdt/index.ts";
import { partitionOfKey } from "../../src/db/local-shard.ts";
import type { ActorId } from "../../src/kernel/ids.ts";
import { sha256 } from "../../src/runtime/env/real/env.ts";
import type { SimCluster } from "./cluster.ts";

// Entries of past runs in bucket b, which a test hands to a node as a peer would push them.

function partitionAt(c: SimCluster, node: string, key: string): number {
  const local = { env: { sha256 }, config: c.config(node), replica: c.replica(node) };
  return partitionOfKey(local as never, { bucket: "b", key });
}

/** Each run's next entry at this node. It adds an element to a set, or 1 to a counter. */
export function lateEntries(
  c: SimCluster,
  node: string,
  key: string,
  runs: readonly ActorId[],
  element: ((run: ActorId) => string) | "count",
): Uint8Array[] {
  const vector = c.replica(node).status().partitions[partitionAt(c, node, key)]?.vector;
  const stamp = { hlc: { ms: 1e12, counter: 0 }, author: "a", suspect: false };
  return runs.map((actor) => {
    const content =
      element === "count"
        ? { kind: "counter", base: 0, plus: 1n, minus: 0n, cancelled: { plus: 0n, minus: 0n } }
        : { kind: "element", element: encodeElement(element(actor)) };
    const first = (vector?.seq(actor) ?? 0) + 1;
    return encodeEntry({ actor, first, bucket: "b", key, adds: [{ path: [], content }], removes: [], stamp } as Entry);
  });
}
