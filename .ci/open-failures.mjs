// node .ci/open-failures.mjs [FILE]: fails if the list of open failures has an entry, because an entry blocks a release.
// `npm run hunt` adds the entries (test/hunt/open-failures.ts). This script needs no packages and no build.
import { readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";

const list = process.argv[2] ?? fileURLToPath(new URL("../test/hunt/open-failures.jsonl", import.meta.url));
// Any line counts, so that a damaged entry can't pass.
const entries = readFileSync(list, "utf8")
  .split("\n")
  .filter((line) => line.trim() !== "");

for (const entry of entries) console.log(entry);
if (entries.length === 0) console.log("No failure is open.");
else {
  console.log(`Open failures block the release: ${entries.length} in ${list}.`);
  console.log("Remove an entry when its cause is known and a written scenario covers it.");
  process.exitCode = 1;
}
