// Plausible wrong forms of shared, short and packed version vectors.

import type { Finder, Mutant } from "./mutant.ts";
import { inFile } from "./mutant.ts";

const digest = inFile("crdt/vectors/vector-digest.ts");
const short = inFile("crdt/vectors/short-vectors.ts");
const settled = inFile("crdt/vectors/settled.ts");

const inShortForm = (named: RegExp): Finder => ({ tests: "test/crdt/short-vectors.test.ts", named });
const byComparing: Finder = { tests: "test/crdt/version-vector.test.ts", named: /changes neither/ };
const inOldCluster = (named: RegExp): Finder => ({ tests: "test/sim/scenarios/old-cluster.test.ts", named });
const DIFFERS = inShortForm(/differs in an earlier run/);

export const ofTheVectors: readonly Mutant[] = [
  short("line-without-digest", DIFFERS, ["if (isExact(vector)) return vector;", "return vector;"]),
  digest(
    "digest-of-names-only",
    DIFFERS,
    ["const seqLow = seq >>> 0;", "const seqLow = 1;"],
    ["Math.floor(seq / 2 ** 32)", "0"],
  ),
  digest("digest-counts-entries", DIFFERS, [
    "const low = mixed(mixed(actorLow, seqHigh), seqLow);",
    "const low = seqLow;\n    if (actorLow >= 0) {\n      this.#low += sign * low;\n      return;\n    }",
  ]),
  digest("digest-of-32-bits-of-a-seq", DIFFERS, ["Math.floor(seq / 2 ** 32)", "0"]),
  short("former-members-unchecked", inShortForm(/exact or refused|differs in an earlier/), [
    "equalBytes(vector.digest(), this.digests[at] as Uint8Array)",
    "equalBytes(vector.digest(), this.digests[at] as Uint8Array) || (this.cutoffs.beforeMs.at(-1) ?? 0) > 0",
  ]),
  short("later-runs-of-the-base-stay", inShortForm(/behind or ahead/), [
    "this.#seqsOf(at, removed)",
    "this.#seqsOf(at, new Map([...removed].slice(0, 0)))",
  ]),
  short("floor-taken-for-vector", inShortForm(/never refused/), [
    "if (!after.has(actor)) listed.add(actor);",
    "if (after.has(actor)) listed.add(actor);",
  ]),
  short("clones-on-both-sides-of-a-cutoff", inShortForm(/never refused/), [" && index.startAt(number) < lastMs)", ")"]),
  settled("unequal-pages-are-shared", byComparing, [
    "if (seq !== otherSeq) isEqual = false;",
    "if (seq > otherSeq) isEqual = false;",
  ]),
  inFile("src/replica/sync/vector-exchange.ts")("each-peer-sends-all-runs", inOldCluster(/fetches the runs once/), [
    "if (meanwhile) return meanwhile;",
    "if (meanwhile && partitions.length === 0) return meanwhile;",
  ]),
  inFile("src/replica/rows/stored-vectors.ts")("names-of-runs-are-not-saved", inOldCluster(/fetches the runs once/), [
    "size > this.#savedActors ?",
    "size < this.#savedActors ?",
  ]),
];
