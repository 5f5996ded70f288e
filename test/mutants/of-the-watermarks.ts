// Plausible wrong forms of watermarks, and of the reads that rely on them.

import type { Finder, Mutant } from "./mutant.ts";
import { inFile } from "./mutant.ts";

const watermarks = inFile("src/replica/watermarks/watermarks.ts");
const pending = inFile("src/replica/watermarks/pending.ts");
const sender = inFile("src/replica/watermarks/sender.ts");

const by = (named: RegExp): Finder => ({ tests: "test/sim/scenarios/staleness.test.ts", named });

export const ofTheWatermarks: readonly Mutant[] = [
  pending("watermark-overtakes-entries", by(/entries don't come/), ["if (lacking.length > 0) break;", ""]),
  pending("watermark-goes-on-after-a-gap", by(/only the last/), [
    "[...before.lacking, ...risen].map(",
    "[...risen].map(",
  ]),
  inFile("src/runtime/transport/link.ts")("watermark-too-young", by(/from its question/), [
    "onWatermark?.(pong.watermark, ping.sent);",
    "onWatermark?.(pong.watermark, this.#now());",
  ]),
  sender("watermark-omits-removed-writers", by(/removed member/), [
    "node === this.#owners.self || !this.#owners.regions.has(node);",
    "node === this.#owners.self;",
  ]),
  watermarks("watermark-outlasts-a-removal", by(/removed member/), [
    "else if (last.monotonicMs < reached.monotonicMs) this.#reached.set(node, last);",
    "",
  ]),
  watermarks("watermark-of-other-owners", by(/other owners/), [
    "ownersHash === this.#ownersHash ? asked : null",
    "ownersHash ? asked : null",
  ]),
  inFile("src/db/sql/materializer.ts")("bounded-sql-ignores-its-table", by(/what was just confirmed/), [
    "this.isReady && this.#applied >= noted &&",
    "this.isReady && noted >= 0 &&",
  ]),
];
