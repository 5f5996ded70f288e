// node .ci/clients.mjs COUNTS: compares docs/protocols/clients.md with what the tests of other systems' clients have just seen (dist/clients,
// written by test/e2e/client-record.ts), and writes COUNTS as count.reporter.mjs does. `node .ci/clients.mjs --write` writes the page.
// Newer releases of the same major version are no difference: Debian's packages are not pinned. Each test file writes a record of
// its own for each client; a client's line joins them, and stays as it is until all files that try the client have run.
import { existsSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { basename } from "node:path";

const PAGE = "docs/protocols/clients.md";
const RECORDS = "dist/clients";
const INTRO = `# Clients of other systems

This page lists the clients of other systems that are tested against Starling. The node needs no special settings except the gateway's port.
Each library for Redis runs the same script at Starling and at Valkey, and both must give the expected results.

The tables are generated from the test results, and CI fails if they are out of date. To update them, run
\`npx vitest run test/e2e test/runtime/env\`, then \`node .ci/clients.mjs --write\`.
`;

const records = existsSync(RECORDS)
  ? readdirSync(RECORDS).map((name) => JSON.parse(readFileSync(`${RECORDS}/${name}`, "utf8")))
  : [];
/** The test files that the gate has left out, as `triedIn` names them. */
const leftOut = (process.env.CI_LEFT_OUT?.split("\n").filter(Boolean) ?? []).map((path) => basename(path, ".test.ts"));
/** Why a client has no new line. */
const untried = [];
// No test writes the page's last sections, whose headings begin with "Results of".
const [tables, ...rest] = (existsSync(PAGE) ? readFileSync(PAGE, "utf8") : "").split(/(?=\n## Results of )/);
const before = linesIn(tables);
const now = new Map(
  [...new Set(records.map(keyOf))].map((key) => [key, lineOf(key)]).filter(([, line]) => line !== undefined),
);

if (process.argv[2] === "--write") {
  // Who runs the tests of one client leaves the others as they are.
  const all = new Map([...before, ...now]);
  writeFileSync(PAGE, pageOf(all) + rest.join(""));
  for (const why of untried) console.log(`${PAGE}: ${why}`);
  console.log(`${PAGE}: ${all.size} clients, ${now.size} of them from ${RECORDS}`);
} else report();

function keyOf({ of, name }) {
  return `${of} | ${name}`;
}

/** What all test files saw of a client. One that isn't installed here keeps its line. */
function lineOf(key) {
  const ofClient = records.filter((record) => keyOf(record) === key);
  const [{ name, triedIn, differs }] = ofClient;
  if (triedIn.some((file) => leftOut.includes(file))) return undefined;
  const version = ofClient.find((record) => record.version !== null)?.version;
  if (version === undefined) {
    untried.push(`${name} is not installed`);
    return before.get(key);
  }
  // In the order of the list: files end in any order.
  const seen = triedIn.map((file) => ofClient.find((record) => record.file === file));
  const missing = triedIn.filter((_, i) => !seen[i]?.works.length);
  if (missing.length > 0) {
    untried.push(`nothing of ${name} worked in ${missing.join(", ")}, or that did not run`);
    return undefined;
  }
  const all = (of) => [...new Set(seen.flatMap((record) => record[of]))].join(", ");
  return `| ${name} | ${version.replace(/^(\d+\.\d+).*/, "$1")} | ${all("works")} | ${all("lacks")} |${differs ? ` ${all("differs")} |` : ""}`;
}

function pageOf(lines) {
  let page = INTRO;
  let last = "";
  for (const [key, line] of [...lines].sort(([a], [b]) => (a.toLowerCase() < b.toLowerCase() ? -1 : 1))) {
    const [of] = key.split(" | ");
    const columns = ["client", "version", "works", "is refused", "differs"].slice(0, line.split("|").length - 2);
    if (of !== last) page += `\n## ${of}\n| ${columns.join(" | ")} |\n${"|---".repeat(columns.length)}|\n`;
    last = of;
    page += `${line}\n`;
  }
  return page;
}

function linesIn(page) {
  const lines = new Map();
  let of = "";
  for (const line of page.split("\n")) {
    if (line.startsWith("## ")) of = line.slice(3);
    else if (/^\| (?!client \|)/.test(line)) lines.set(keyOf({ of, name: line.split(" | ")[0].slice(2) }), line);
  }
  return lines;
}

function report() {
  // 1.4 and 1.5 are one major version, 0.27 and 0.31 are two. Chromium has a new one each month, and people have several of Node.js.
  const major = (line) =>
    line?.replace(/^(\| (?:Chromium|Node\.js)[^|]*\| )[\d.]+/, "$1").replace(/^(\|[^|]*\| )(0\.\d+|\d+)[\d.]*/, "$1$2");
  // Only a run that leaves out no file can tell that the page lists a client which no test tries.
  const compared = new Set([...(leftOut.length === 0 ? before.keys() : []), ...now.keys()]);
  const differing = [...compared].filter((key) => major(before.get(key)) !== major(now.get(key)));
  const failures = differing.map(
    (key) =>
      `${PAGE}: ${before.get(key) ?? "nothing"}, but the tests saw: ${now.get(key) ?? "nothing"} (node .ci/clients.mjs --write)`,
  );
  failures.push(...untried.map((why) => `${PAGE}: ${why}`));
  console.log(`ci: ${PAGE}: ${now.size} clients, ${differing.length} of them other than it says`);
  writeFileSync(process.argv[2], JSON.stringify({ passed: failures.length > 0 ? 0 : 1, failures }));
}
