// Plausible wrong forms of how documents of editors are kept. The simulator looks for them in whole clusters.

import type { Mutant } from "./mutant.ts";
import { inFile } from "./mutant.ts";

const BY_SIM = { sim: "drawn" } as const;
/** Seeds with a region that is cut off for longer than the others' logs reach back, and writes on. */
const BY_AWAY = { sim: ["away"] } as const;

/** What an owner may still extend stays: it says so step by step. */
const BY_PARTS = { tests: "test/replica/documents/housekeeping.test.ts", named: /become few/ } as const;

const housekeeping = inFile("src/replica/documents/compaction.ts");
const stored = inFile("src/replica/read/documents.ts");

export const ofTheDocuments: readonly Mutant[] = [
  inFile("crdt/partition.ts")("document-edit-before-what-it-extends", BY_SIM, [" && hasBase(vector, entry);", ";"]),
  inFile("src/replica/documents/room.ts")("document-acknowledged-before-its-commit", BY_SIM, [
    "if (batch) return await batch.written;",
    "if (batch) return null;",
  ]),
  housekeeping("document-compacted-by-a-write", BY_AWAY, [
    "    if (drop.length === 0 || !(await this.#replace(key, put, drop))) return;\n",
    `    for (const { engine, update } of put)
      await replica.write({ ...key, seen: "blind", author: "starling", ops: [{ path: [], slot: { op: "edit", engine, update } }] });
    if (drop.length === 0 || !(await this.#replace(key, put, drop))) return;\n`,
  ]),
  stored("document-compacted-before-all-have-it", BY_PARTS, [
    "pipeline.stability.covers(partition, dot)",
    "Boolean(partition || dot)",
  ]),
  stored("document-dropped-before-all-know", BY_PARTS, [
    "pipeline.stability.reaches(pipeline.place(key).partition, vector)",
    "Boolean(pipeline.place(key) && vector)",
  ]),
];
