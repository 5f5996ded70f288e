// Renews package-lock.json, from which bin/setup.mjs installs. It leaves node_modules alone.
//   npm run lock               after a change of package.json: all other versions stay
//   npm run lock -- --newest   takes the newest versions that package.json allows
import { spawnSync } from "node:child_process";
import { copyFileSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { npmCommand } from "./prebuilds.mjs";

const LOCK = "package-lock.json";
/** Members that hold addresses. Without them the file is the same whichever registry or mirror was asked. */
const ADDRESSES = ["resolved", "funding", "deprecated"];

const root = join(dirname(fileURLToPath(import.meta.url)), "..");
// Beside a node_modules, npm would lock only the optional packages of this platform.
const work = mkdtempSync(join(tmpdir(), "starling-lock-"));
try {
  for (const name of process.argv.includes("--newest") ? ["package.json"] : ["package.json", LOCK])
    copyFileSync(join(root, name), join(work, name));
  const args = [
    "install",
    "--package-lock-only",
    "--save",
    "--ignore-scripts",
    "--no-audit",
    "--no-fund",
    "--loglevel=error",
  ];
  const { status } = spawnSync(...npmCommand(args), { cwd: work, stdio: "inherit" });
  if (status === 0) writeFileSync(join(root, LOCK), withoutAddresses(readFileSync(join(work, LOCK), "utf8")));
  process.exitCode = status ?? 1;
} finally {
  rmSync(work, { recursive: true, force: true });
}

function withoutAddresses(json) {
  const lock = JSON.parse(json);
  for (const entry of Object.values(lock.packages)) for (const name of ADDRESSES) delete entry[name];
  return `${JSON.stringify(lock, null, 2)}\n`;
}
