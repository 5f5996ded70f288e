// Rules for deleting chunks that lose data (docs/internals/storage.md, Objects).

import type { Finder, Mutant, Patch } from "./mutant.ts";
import { inFile } from "./mutant.ts";

const STORIES: Finder = { tests: "test/api/s3/sweeping.test.ts", named: /chunk/ };
const [chunks, shelf] = [inFile("src/replica/chunks/chunks.ts"), inFile("src/replica/chunks/chunk-store.ts")];

/** A deletion spreads to all nodes, as it would if chunks were records. */
const SPREADS: Patch[] = [
  [
    "chunkStore.onDamage = ",
    `const remove = parts.blobs.remove;
    Object.assign(this, { remove });
    parts.blobs.remove = (name) => {
      const tell = (node: (typeof neighbours.live)[number]): void =>
        void neighbours.ask(node, \`remove/\${name}\`).then((done) => done ?? env.timers.after(200, () => tell(node)));
      for (const { id } of replica.owners.others) tell(id);
      return remove(name);
    };
    chunkStore.onDamage = `,
  ],
  [
    'else if (verb === "get")',
    'else if (verb === "remove") await (this as unknown as BlobStore).remove(argument);\nelse if (verb === "get")',
  ],
];
const notWrittenAgain = shelf("", STORIES, [
  "await this.#traffic.write(",
  "if (!(await this.blobs.has(name))) await this.#traffic.write(",
]);
const spreads = chunks("chunk-deletes-spread", STORIES, ...SPREADS);

const story = (named: RegExp): Finder => ({ tests: "test/api/s3/homes.test.ts", named });
const SEEDS: Finder = { tests: "test/api/s3/home-seeds.test.ts", named: /chunk/ };
const inPlacement = (file: string) => inFile(`src/cluster/placement/${file}.ts`);

const inHomes: readonly Mutant[] = [
  inPlacement("shards/handoff")("shard-erased-with-its-chunks", story(/only copy of a chunk/), [
    "this.held.chunks.isHandedOver(this.#target)",
    "this.#target",
  ]),
  inPlacement("migration/coordinator")("switch-before-chunks", SEEDS, [
    "if (positions.mayHaveChunks)",
    "if (startedMs < 0)",
  ]),
  inFile("src/replica/chunks/reference-scan.ts")("sweep-overlooks-moving-copy", story(/a move waits/), [
    "owners.destroyed.has(bucket)",
    "owners.destroyed.has(bucket) || !owners.isListed({ bucket })",
  ]),
  inPlacement("shards/handoff")("holder-comes-without-chunks", story(/a new holder/), [
    "if (!chunks.isCaughtUp())",
    "if (since < 0)",
  ]),
  inPlacement("migration/stray-records")("strays-go-without-chunks", story(/was cut off/), [
    "{ chunksIn: from.number }",
    "{ from: from.number }",
  ]),
  inFile("src/replica/chunks/leases.ts")("lease-pins-nothing", story(/sweeps at the holders/), [
    "await chunkStore.add(lease.pins, bytes);",
    "await chunkStore.pinning((pins) => chunkStore.add(pins, bytes));",
  ]),
  inFile("src/db/objects/stall-barrier.ts")("stall-goes-unnoticed", story(/has stalled/), [
    "STALL_MS = 1_000",
    "STALL_MS = 1e9",
  ]),
  inFile("src/db/objects/object-router.ts")("lock-guards-one-shard", story(/of a lock/), ["?? 1) > 1;", "?? 1) < 1;"]),
];

export const ofTheObjects: readonly Mutant[] = [
  ...inHomes,
  spreads,
  {
    ...spreads,
    name: "chunk-deletes-spread-and-none-written-again",
    patches: [...spreads.patches, ...notWrittenAgain.patches],
  },
  shelf("sweeper-ignores-pins", STORIES, ["if (spared.has(name)) return false;", ""]),
  inFile("src/replica/chunks/fetch.ts")("object-taken-without-its-chunks", STORIES, [
    "await this.keep(pins, await this.namesOf(pins, body, source), source);",
    "await this.namesOf(pins, body, source);",
  ]),
];
