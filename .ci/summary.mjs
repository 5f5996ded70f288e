// node .ci/summary.mjs FOLDER PART…: prints the most expensive files, what failed, and `N passed, N failed` over all parts of a run, and exits
// as it should. FOLDER/PART is what count.reporter.mjs wrote, and FOLDER/PART.status how the part's command ended. What did not run is a
// failure: a part, a test file of the repository, or a test that each part has skipped.
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";

const PRINTED_FILES = 25;

const [folder, ...names] = process.argv.slice(2);
const parts = names.map(partNamed);
const files = parts.flatMap((part) => part.files);
const failures = [...parts.flatMap((part) => part.failures), ...filesLeftOut(), ...testsLeftOut()];

const table = timesTable();
mkdirSync("dist", { recursive: true });
writeFileSync("dist/cpu-times.tsv", `${table.join("\n")}\n`);
console.log("ci: the most expensive files (dist/cpu-times.tsv has all):");
for (const row of table.slice(0, 1 + PRINTED_FILES)) console.log(`ci: ${row}`);
console.log(`ci: TEST_SEED=${parts[0].seed} repeats the random cases of this run`);
for (const failure of failures) console.log(`ci: failed: ${failure.slice(0, 1000)}`);
console.log(`${parts.reduce((sum, { passed }) => sum + passed, 0)} passed, ${failures.length} failed`);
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

function filesLeftOut() {
  const all = readdirSync("test", { recursive: true }).filter((path) => path.endsWith(".test.ts"));
  const missing = all.map((path) => `test/${path}`).filter((path) => !files.some((file) => file.path === path));
  return missing.length === 0 ? [] : [`${missing.length} test files did not run: ${missing.sort().join(", ")}`];
}

/** One line for each file. Some tests need a newer Node, so it is enough that one part has run a test. */
function testsLeftOut() {
  const ran = new Set(parts.flatMap((part) => part.ran));
  const skipped = [...new Set(parts.flatMap((part) => part.skipped))].filter((name) => !ran.has(name));
  const fileOf = (name) => name.split(" > ")[0];
  return [...new Set(skipped.map(fileOf))].map((file) => {
    const own = skipped.filter((name) => fileOf(name) === file);
    return `${own.length} tests did not run, such as ${own[0]}`;
  });
}
