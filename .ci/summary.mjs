// node .ci/summary.mjs FOLDER PART…: prints the most expensive files, what was left out, what failed, and `N passed, N failed` over all
// parts of a run, and sets the exit code. FOLDER/PART is what count.reporter.mjs wrote, and FOLDER/PART.status the exit code of the part.
// A part, a test file or a test that did not run is a failure, with two exceptions that are listed: the files in CI_LEFT_OUT, and tests
// that need another project's data.
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";

const PRINTED_FILES = 25;
const IS_FULL_RUN = process.env.TEST_ALL === "1";
/** How the note of a skipped test begins if the test needs data that isn't part of this repository. */
const NEEDS_DATA = "needs external data:";
/** What the gate leaves out besides whole files. */
const ONLY_IN_FULL_RUN = [
  "more seeds, fuzzer inputs and planted bugs",
  "the simulator's long seed, and the fuzzer's check of heap growth",
  "the memory campaign's runs with all loads",
  "the package's build by `prepack`, and its installation from git",
  "the manual's site, with its links and its search",
];

const [folder, ...names] = process.argv.slice(2);
const parts = names.map(partNamed);
const files = parts.flatMap((part) => part.files);
const leftOut = process.env.CI_LEFT_OUT?.split("\n").filter(Boolean) ?? [];
const skipped = skippedInAllParts();
const withoutData = skipped.filter(({ note }) => note?.startsWith(NEEDS_DATA));
const failures = [
  ...parts.flatMap((part) => part.failures),
  ...missingFiles(),
  ...byFile(skipped.filter((test) => !withoutData.includes(test))).map(
    (tests) => `${tests.length} tests did not run, such as ${tests[0].name}`,
  ),
];

const table = timesTable();
mkdirSync("dist", { recursive: true });
writeFileSync("dist/cpu-times.tsv", `${table.join("\n")}\n`);
console.log("ci: the most expensive files (dist/cpu-times.tsv has all):");
for (const row of table.slice(0, 1 + PRINTED_FILES)) console.log(`ci: ${row}`);
if (!IS_FULL_RUN) {
  console.log("ci: `.ci/run --all` also runs what this run left out:");
  for (const what of [...leftOut, ...ONLY_IN_FULL_RUN]) console.log(`ci: left out: ${what}`);
}
for (const tests of byFile(withoutData))
  console.log(`ci: skipped: ${tests.length} tests of ${fileOf(tests[0])}: ${tests[0].note}`);
if (process.env.TEST_SEED) console.log(`ci: TEST_SEED=${process.env.TEST_SEED} has replaced the default seed`);
for (const failure of failures) console.log(`ci: failed: ${failure.slice(0, 1000)}`);
const passed = parts.reduce((sum, part) => sum + part.passed, 0);
console.log(
  `${passed} passed, ${failures.length} failed${withoutData.length > 0 ? `, ${withoutData.length} skipped` : ""}`,
);
process.exitCode = failures.length > 0 ? 1 : 0;

/** A heading, and a row for each file with the sum of all parts that ran it. CPU time includes the file's child processes. */
function timesTable() {
  const sums = new Map();
  for (const { path, ms, cpuMs } of files) {
    const sum = sums.get(path) ?? { cpuMs: 0, ms: 0 };
    sums.set(path, { cpuMs: sum.cpuMs + cpuMs, ms: sum.ms + ms });
  }
  const rows = [...sums]
    .sort(([, a], [, b]) => b.cpuMs - a.cpuMs)
    .map(([path, { cpuMs, ms }]) => `${path}\t${(cpuMs / 1000).toFixed(1)}\t${(ms / 1000).toFixed(1)}`);
  return ["file\tCPU seconds\twall seconds", ...rows];
}

function partNamed(name) {
  const path = join(folder, name);
  const part = { name, passed: 0, failures: [], ran: [], skipped: [], files: [] };
  if (!existsSync(path) || !existsSync(`${path}.status`))
    return { ...part, failures: [`the part ${name} did not run`] };
  Object.assign(part, JSON.parse(readFileSync(path, "utf8")));
  const status = Number(readFileSync(`${path}.status`, "utf8"));
  if (part.failures.length === 0 && (status !== 0 || part.passed === 0))
    part.failures.push(`the part ${name} ended with ${status}, and ${part.passed} of its tests passed`);
  return part;
}

function missingFiles() {
  const missing = readdirSync("test", { recursive: true })
    .map((path) => `test/${path}`)
    .filter((path) => path.endsWith(".test.ts") && !path.includes("/node_modules/") && !leftOut.includes(path))
    .filter((path) => !files.some((file) => file.path === path));
  return missing.length === 0 ? [] : [`${missing.length} test files did not run: ${missing.sort().join(", ")}`];
}

/** Some tests need a newer Node, so it is enough that one part has run a test. */
function skippedInAllParts() {
  const ran = new Set(parts.flatMap((part) => part.ran));
  const byName = new Map(parts.flatMap((part) => part.skipped).map((test) => [test.name, test]));
  return [...byName.values()].filter(({ name }) => !ran.has(name));
}

function fileOf({ name }) {
  return name.split(" > ")[0];
}

function byFile(tests) {
  return [...new Set(tests.map(fileOf))].map((file) => tests.filter((test) => fileOf(test) === file));
}
