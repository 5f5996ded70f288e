// Wrong forms of the offline client and of the nodes' part, as small patches.

import { type Finder, inFile, type Mutant } from "./mutant.ts";

/** Seeds that have devices (test/sim/devices.ts); the first one found it before. */
const drawn = (seed: number): Finder => ({ sim: "drawn", seeds: Array.from({ length: 6 }, (_, i) => seed + 16 * i) });
/** No simulated run lasts until nodes forget the names of requests. */
const MONTH: Finder = { tests: "test/sim/scenarios/phone.test.ts", named: /month/ };
const QUEUE: Finder = { tests: "test/client/offline/queue.test.ts", named: /lay on top/ };
const TWINS: Finder = { tests: "test/sim/scenarios/device-as-region.test.ts", named: /behind a cut/ };

const sender = inFile("src/client/offline/sender.ts");

export const ofTheDevices: readonly Mutant[] = [
  inFile("src/client/offline/leader.ts")("send-before-feed", MONTH, [
    "      await this.#follow(await",
    "      sending = this.#send(node, end).catch(stop);\n      await this.#follow(await",
  ]),
  inFile("src/db/records/device-marks.ts")("node-ignores-mark", MONTH, [
    "if (namesIn(row).includes(name))",
    "if (namesIn(row).includes(name.repeat(2)))",
  ]),
  inFile("src/db/records/legacy-offline/batch.ts")("mark-in-another-batch", drawn(7), [
    "const outcomes = await writeAllWithFiles(local, context, named, true);",
    "if (mark) await local.replica.writeAll(named.slice(0, 1), true);\n  const outcomes = await writeAllWithFiles(local, context, named, true);",
  ]),
  sender(
    "blind-after-reload",
    drawn(71),
    ["    this.#save = save;", "    this.#save = save;\n    Object.assign(this, { loadedMs: copy.device.nowMs() });"],
    [
      'seen: seen === this.#unknownToken ? "" : seen,',
      'seen: (edits[0] as Edit).atMs < Reflect.get(this, "loadedMs") ? this.#copy.place.token : seen,',
    ],
  ),
  sender("drop-on-401", drawn(39), ["[401, 408,", "[408,"]),
  inFile("src/client/offline/edit-context.ts")("hidden-value-counts-as-seen", QUEUE, [
    "edit.seen !== place.token",
    "edit.seen === place.token",
  ]),
  inFile("src/db/records/legacy-offline/checks.ts")("removal-misses-in-silence", TWINS, [
    "if (removals.length === 0) return null;",
    "if (removals.length === 0 || doubt) return null;",
  ]),
  inFile("src/core/conflicts/offline-timestamps.ts")("edit-dated-at-arrival", TWINS, [
    "if (compareHlc(hlc, stamp.hlc) > 0) hlc",
    "if (compareHlc(hlc, stamp.hlc) !== 0) hlc",
  ]),
];
