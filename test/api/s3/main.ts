// npm run -s sim:objects -- A..B [--homes] [--files]

import { fileTally } from "./attachments.ts";
import { liveInHomes, tally } from "./home-life.ts";
import { liveWithObjects } from "./life.ts";

const [first = 1, last = first] = (process.argv[2] ?? "1..100").split("..").map(Number);
const hasFiles = process.argv.includes("--files");
const live = process.argv.includes("--homes") ? liveInHomes : liveWithObjects;
let [failed, acknowledged] = [0, 0];
for (let seed = first; seed <= last; seed++) {
  try {
    acknowledged += await live(seed, hasFiles);
  } catch (error) {
    failed += 1;
    console.log(`seed ${seed} FAILED: ${error instanceof Error ? error.message : error}`);
  }
  if (seed % 500 === 0 && seed < last) console.log(`up to seed ${seed}: ${failed} failed`);
}
console.log(`${last - first + 1} seeds, ${failed} failed, ${acknowledged} acknowledged changes`);
if (live === liveInHomes) console.log(JSON.stringify(tally));
if (hasFiles) console.log(JSON.stringify(fileTally));
process.exitCode = failed > 0 ? 1 : 0;
