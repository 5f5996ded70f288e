// node .ci/coverage.mjs SUMMARY: prints which share of each folder's lines the tests ran, from the summary that vitest wrote.
import { readFileSync } from "node:fs";
import { relative } from "node:path";

const [path = ""] = process.argv.slice(2);
const folders = new Map();
for (const [file, { lines }] of Object.entries(JSON.parse(readFileSync(path, "utf8")))) {
  const parts = relative(process.cwd(), file)
    .replace(/^dist\//, "")
    .split("/")
    .slice(0, -1);
  if (!/^(?:crdt|gossip|src)$/.test(parts[0] ?? "") || lines.total === 0) continue;
  const folder = parts.slice(0, parts[0] === "src" ? 3 : 2).join("/");
  const sum = folders.get(folder) ?? { covered: 0, total: 0 };
  folders.set(folder, { covered: sum.covered + lines.covered, total: sum.total + lines.total });
}
console.log("ci: lines that tests ran (end-to-end tests and long simulations aren't counted):");
for (const [folder, { covered, total }] of [...folders].sort(([a], [b]) => (a < b ? -1 : 1)))
  console.log(`ci: ${String(Math.round((100 * covered) / total)).padStart(5)} %  ${folder}`);
const totalOf = (name) => [...folders.values()].reduce((sum, lines) => sum + lines[name], 0);
console.log(
  `ci: ${((100 * totalOf("covered")) / totalOf("total")).toFixed(1).padStart(5)} %  of all ${totalOf("total")} lines`,
);
