// Plausible wrong forms of watermarks, of the reads and decisions that rely on them, and of relays.

import type { Finder, Mutant } from "./mutant.ts";
import { inFile } from "./mutant.ts";

const watermarks = inFile("src/replica/watermarks/watermarks.ts");
const digests = inFile("src/replica/watermarks/digests.ts");
const stability = inFile("src/replica/watermarks/stable-vectors.ts");
const topology = inFile("src/replica/relay/topology.ts");

const by = (named: RegExp): Finder => ({ tests: "test/sim/scenarios/staleness.test.ts", named });
const inRegions = (named: RegExp): Finder => ({ tests: "test/sim/scenarios/many-regions.test.ts", named });

export const ofTheWatermarks: readonly Mutant[] = [
  watermarks("watermark-overtakes-entries", by(/entries don't come/), ["this.#options.runs.has(watermark) && ", ""]),
  inFile("src/replica/watermarks/pending.ts")("watermark-goes-on-after-a-gap", by(/only the last/), [
    "this.#queue.pop();",
    "timed = { ...(this.#queue.pop() ?? timed), made: timed.made };",
  ]),
  inFile("src/runtime/transport/link.ts")("watermark-too-young", by(/from its question/), [
    "onWatermark?.(pong.watermark, ping.sent);",
    "onWatermark?.(pong.watermark, instantOf(this.#env.clock));",
  ]),
  digests("watermark-omits-removed-writers", by(/removed member/), [
    "return addDigests(this.#former(),",
    "return addDigests(this.ofOwners,",
  ]),
  watermarks("watermark-outlasts-a-removal", by(/removed member/), [
    "{ made: last, watermark }",
    "{ made, watermark }",
  ]),
  digests("watermark-of-other-owners", by(/other owners/), ["null)), this.ofOwners);", "null)), 0);"]),
  inFile("src/db/sql/materializer.ts")("bounded-sql-ignores-its-table", by(/what was just confirmed/), [
    "this.#applied < noted || isMoving()",
    "noted < 0 || isMoving()",
  ]),

  stability("stable-ignores-lag", { sim: ["cut", "full-disk"], seeds: [1] }, [
    "ageMs(made, now) + lagMs",
    "ageMs(made, now)",
  ]),
  stability("stable-is-complete-now", { sim: ["cut"], seeds: [2] }, [
    "now.monotonicMs - completeAgeMs",
    "now.monotonicMs",
  ]),
  stability("stable-outlasts-a-disk", inRegions(/disk that went back/), [
    "monotonicMs());\n    this.#clear();",
    "monotonicMs());",
  ]),
  stability("stable-outlasts-its-owners", inRegions(/an owner lacks/), [
    "options.owners.onChange(() => this.#clear());",
    "",
  ]),
  digests("past-omits-earlier-runs", inRegions(/comes late/), [
    "addDigests(this.#earlier(id, present), this.#name(id, present))",
    "this.#name(id, present)",
  ]),

  inFile("src/replica/relay/source-link.ts")("relay-makes-watermarks-young", by(/round a cut/), [
    "note.sincePingMs - ageMs",
    "note.sincePingMs",
  ]),
  topology("relay-is-every-node", inRegions(/each region once/), [
    "present.find(isOffering) ?? present[0] ?? self",
    "self",
  ]),
  topology("relay-takes-no-detour", by(/round a cut/), ["return nearestOf(candidates)?.node ?? null;", "return null;"]),
];
