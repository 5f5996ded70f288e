// Wrong forms of the offline client and of the nodes' part, as small patches.

import { type Finder, inFile, type Mutant } from "./mutant.ts";

/** Seeds that have devices (test/sim/devices.ts); the first one found it before. */
const drawn = (seed: number): Finder => ({ sim: "drawn", seeds: Array.from({ length: 6 }, (_, i) => seed + 16 * i) });
/** No simulated run lasts until nodes forget the names of requests. */
const MONTH: Finder = { tests: "test/sim/scenarios/phone.test.ts", named: /month/ };
const converted = (named: RegExp): Finder => ({ tests: "test/client/offline/conversion.test.ts", named });
const TWINS: Finder = { tests: "test/sim/scenarios/device-as-region.test.ts", named: /behind a cut/ };
const atNode = (named: RegExp): Finder => ({ tests: "test/db/exact/edits.test.ts", named });

const batch = inFile("src/db/records/edits/batch.ts");
const conversion = inFile("src/client/offline/old-formats/conversion.ts");
const decisions = inFile("src/client/offline/decisions.ts");

export const ofTheDevices: readonly Mutant[] = [
  inFile("src/client/offline/leader.ts")("send-before-feed", MONTH, [
    "      await this.#follow(await",
    "      sending = this.#send(node, end).catch(stop);\n      await this.#follow(await",
  ]),
  batch("node-ignores-mark", atNode(/by the mark/), ["this.#notTaken(mark);", "[...this.#items.keys()];"]),
  conversion("edit-in-doubt-is-converted", converted(/mark is gone/), ["n <= store.sentTo &&", "n < 0 &&"]),
  batch("mark-in-another-batch", atNode(/leaves no mark/), [
    "const outcomes = await writeAllForClient(",
    "await local.replica.writeAll([this.#writeOfMark([])], true);\n    const outcomes = await writeAllForClient(",
  ]),
  decisions("drop-on-401", drawn(39), ["status === 401", "status === 0"]),
  conversion("hidden-value-counts-as-seen", converted(/lay on top/), ["hidden.has(part.key) || ", ""]),
  inFile("src/db/records/edits/checks.ts")("removal-misses-in-silence", atNode(/didn't show/), [
    "if (item.unseen.some((op) => leaves(op).length > 0))",
    "if (false)",
  ]),
  inFile("src/core/conflicts/offline-timestamps.ts")("edit-dated-at-arrival", TWINS, [
    "if (compareHlc(hlc, stamp.hlc) > 0) hlc",
    "if (compareHlc(hlc, stamp.hlc) !== 0) hlc",
  ]),
];
