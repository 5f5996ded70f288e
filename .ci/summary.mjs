// node .ci/summary.mjs FOLDER PART…: prints the slowest files, what failed, and `N passed, N failed` over all parts of a run, and exits
// as it should. FOLDER/PART is what count.reporter.mjs wrote, and FOLDER/PART.status how the part's command ended. What did not run is a
// failure: a part, a test file of the repository, or a test that each part has skipped.
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";

const SLOWEST = 25;

const [folder, ...names] = process.argv.slice(2);
const parts = names.map(partNamed);
const files = parts.flatMap((part) => part.files.map((file) => ({ ...file, part: part.name })));
const failures = [...parts.flatMap((part) => part.failures), ...filesLeftOut(), ...testsLeftOut()];

console.log("ci: the slowest files:");
for (const { path, ms, part } of files.sort((a, b) => b.ms - a.ms).slice(0, SLOWEST))
  console.log(`ci: ${String(Math.round(ms / 1000)).padStart(5)} s  ${path} (${part})`);
for (const failure of failures) console.log(`ci: failed: ${failure.slice(0, 1000)}`);
console.log(`${parts.reduce((sum, { passed }) => sum + passed, 0)} passed, ${failures.length} failed`);
process.exitCode = failures.length > 0 ? 1 : 0;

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
