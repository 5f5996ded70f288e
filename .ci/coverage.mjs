// node .ci/coverage.mjs FOLDER: prints which share of each source folder's lines the tests ran, from the counts that
// coverage-recorder.mjs wrote to FOLDER. It lists the lines that didn't run in FOLDER/not-run.txt.
import { execFileSync } from "node:child_process";
import { existsSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { pathToFileURL } from "node:url";
import { mergeScriptCovs } from "@bcoe/v8-coverage";
import { convert } from "ast-v8-to-istanbul";
import istanbul from "istanbul-lib-coverage";
import { parseAst } from "vite";

const [folder = ""] = process.argv.slice(2);

/** The sum of all processes' counts, by the URL of the compiled file. */
function recordedCounts() {
  const byUrl = new Map();
  for (const name of readdirSync(folder).filter((file) => file.endsWith(".jsonl"))) {
    // What follows the last line break is empty, or was cut off by a kill.
    const lines = readFileSync(join(folder, name), "utf8").split("\n").slice(0, -1);
    for (const script of lines.flatMap((line) => JSON.parse(line))) {
      const earlier = byUrl.get(script.url);
      byUrl.set(script.url, earlier === undefined ? script : mergeScriptCovs([earlier, script]));
    }
  }
  return byUrl;
}

/** How often each line of a source file ran. As in Istanbul, a line counts if a statement begins on it. */
async function countsByLine(source, recorded) {
  const compiled = resolve("dist", source.replace(/\.tsx?$/, ".js"));
  if (!existsSync(compiled)) throw new Error(`${source} is not built`);
  const url = pathToFileURL(compiled).href;
  const code = readFileSync(compiled, "utf8");
  const sourceMap = JSON.parse(readFileSync(`${compiled}.map`, "utf8"));
  sourceMap.sources = [pathToFileURL(source).href];
  const coverage = recorded.get(url) ?? { url, functions: [] };
  const files = Object.values(await convert({ ast: parseAst(code), code, sourceMap, coverage, wrapperLength: 0 }));
  return files.flatMap((file) => Object.entries(istanbul.createFileCoverage(file).getLineCoverage()));
}

const sources = execFileSync("git", ["ls-files", "crdt", "gossip", "src"], { encoding: "utf8" })
  .split("\n")
  .filter((path) => /(?<!\.d|\.test-kit)\.tsx?$/.test(path));
const recorded = recordedCounts();
const all = { run: 0, total: 0 };
const folders = new Map();
const notRun = [];
for (const source of sources) {
  const counts = await countsByLine(source, recorded);
  if (counts.length === 0) continue;
  const missed = counts.filter(([, count]) => count === 0).map(([line]) => line);
  if (missed.length > 0) notRun.push(`${missed.length}\t${source}\t${missed.join(" ")}\n`);
  const name = source
    .split("/")
    .slice(0, -1)
    .slice(0, source.startsWith("src/") ? 3 : 2)
    .join("/");
  if (!folders.has(name)) folders.set(name, { run: 0, total: 0 });
  for (const sum of [all, folders.get(name)]) {
    sum.run += counts.length - missed.length;
    sum.total += counts.length;
  }
}

const row = (name, { run, total }) =>
  `${((100 * run) / total).toFixed(1).padStart(5)} % of ${String(total).padStart(6)} lines  ${name}`;
for (const name of [...folders.keys()].sort()) console.log(row(name, folders.get(name)));
console.log(row("in total", all));
writeFileSync(
  join(folder, "not-run.txt"),
  notRun.sort((a, b) => Number.parseInt(b, 10) - Number.parseInt(a, 10)).join(""),
);
console.log(`The lines that didn't run are listed in ${join(folder, "not-run.txt")}`);
