// Mistakes that show only in a cluster that has dropped many encrypted buckets, or has made many shards.

import { inFile, type Mutant } from "./mutant.ts";

const drops = inFile("src/core/metadata/drop-commands.ts");
const STATE = "test/core/metadata/lifetime.test.ts";
const NODES = "test/cluster/placement/dropped-keys.test.ts";
const keys = inFile("src/replica/encryption/bucket-keys.ts");

export const ofTheLifetime: readonly Mutant[] = [
  inFile("src/db/tokens/vector-codec.ts")(
    "lifetime-partitions-overflow",
    { tests: "test/cluster/placement/large-shard-numbers.test.ts", named: /2147483647/ },
    ["return shard * SHARD_PARTITIONS + (partition % SHARD_PARTITIONS);", "return (partition ^ base) >>> 0;"],
  ),
  drops("lifetime-count-of-keys-stalls", { tests: STATE, named: /only rises/ }, ["2 * released.length", "0"]),
  drops("lifetime-key-is-released-early", { tests: STATE, named: /takes a step only/ }, [
    "expired && dropped < confirmed",
    "expired",
  ]),
  keys("lifetime-expiry-destroys-key-files", { tests: NODES, named: /dropped everywhere/ }, [
    "wrapped === null && !key.expired",
    "wrapped === null",
  ]),
  keys("lifetime-released-key-stays", { tests: NODES, named: /unused in the end/ }, [
    "if (releases > this.#releases) await",
    "if (releases < 0) await",
  ]),
];
