// Moves of buckets that leave out one of their rules (docs/internals/placement.md, Bucket migration).

import type { Finder, Mutant } from "./mutant.ts";
import { inFile } from "./mutant.ts";

const byRule = (named: RegExp): Finder => ({ tests: "test/cluster/placement/moving-rules.test.ts", named });
const byVectors = (named: RegExp): Finder => ({ tests: "test/cluster/placement/move-vectors.test.ts", named });

const codec = inFile("src/cluster/placement/migration/vector-codec.ts");
const coordinator = inFile("src/cluster/placement/migration/coordinator.ts");
const fence = inFile("src/cluster/placement/shards/write-fence.ts");

export const ofTheMoves: readonly Mutant[] = [
  fence("move-without-closing", byRule(/rule 1/), [
    "if (isExpectedShard && isClosed(state, bucket))",
    "if (move && !move)",
  ]),
  coordinator("mover-without-vectors", byRule(/rule 2/), [
    "attempt.awaitVectors(sources, ",
    "attempt.awaitVectors(sources.slice(0, 0), ",
  ]),
  coordinator("switch-before-all-holders-have-it", byRule(/rule 3/), [
    "nodes: serving(state, shard) })));",
    "nodes: serving(state, shard).slice(0, 1) })));",
  ]),
  coordinator("mover-without-level", { sim: "drawn", homes: true, moves: true, seeds: [77] }, [
    "attempt.awaitVectors(targets),",
    "attempt.awaitVectors(targets.slice(0, 0)),",
  ]),
  fence("writes-of-attempts-have-no-name", byRule(/earlier attempt/), ["move?.attempt === attempt &&", "move &&"]),
  inFile("src/core/metadata/move-commands.ts")("attempts-have-no-name", byRule(/earlier attempt/), [
    "command.attempt !== move.attempt || ",
    "",
  ]),
  inFile("src/cluster/placement/migration/rpc-server.ts")("closing-forgotten-in-a-crash", byRule(/after a crash/), [
    "await replicas.keepState();",
    "await null;",
  ]),
  codec("move-believes-listed-runs", byVectors(/fetches the partitions/), [
    "if (isComplete(vectors)) return vectors;",
    "if (short.length > 0) return vectors.map((vector, at) => vector ?? short.listedOf(known.actors, at));",
  ]),
  inFile("src/cluster/placement/migration/watermarks.ts")(
    "watermark-over-a-later-table",
    byVectors(/saved without a table/),
    ["const table = isDifference ? present", "const table = isDifference || this.#table ? present"],
  ),
  inFile("src/cluster/backup/archive/chain.ts")(
    "differences-compared-across-tables",
    { tests: "test/cluster/backup/chain.test.ts", named: /two tables of runs/ },
    ["if (before.table === next.table)", "if (before.table.actors === next.table.actors)"],
  ),
];
