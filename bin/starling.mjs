#!/usr/bin/env node
import { existsSync, readFileSync, statSync } from "node:fs";
import { isatty } from "node:tty";

const at = (path) => new URL(`../${path}`, import.meta.url);

// npm only warns about `engines`, and an older Node would start and then misjudge the free disk space.
const [oldest] = /\d+/.exec(JSON.parse(readFileSync(at("package.json"), "utf8")).engines.node);
if (Number.parseInt(process.versions.node, 10) < Number(oldest)) {
  console.error(
    `starling: Node.js ${process.versions.node} is too old: Starling needs ${oldest} or later (https://nodejs.org)`,
  );
  process.exit(1);
}

// SIGHUP asks a node to reload its settings, and must not end one that is still loading. Once the program has its own
// listener (src/cli/node/hang-ups.ts), this one does nothing. The signal also comes when the terminal is closed.
if (process.argv[2] === "node") {
  const hasTerminal = () => [0, 1, 2].some((file) => isatty(file));
  const hadTerminal = hasTerminal();
  process.on("SIGHUP", () => {
    if (process.listenerCount("SIGHUP") === 1 && hadTerminal && !hasTerminal()) process.kill(process.pid, "SIGKILL");
  });
}

// The package has one build. A checkout may have three, and the newest one runs. The compiler rewrites only the files that have
// changed, so the time of its build is that of its own record.
const [newest] = [
  { main: "dist/src/main.js", stamp: "dist/src/tsconfig.tsbuildinfo" },
  { main: "dist/bundle/main.js" },
  { main: "dist/package/main.js" },
]
  .filter(({ main }) => existsSync(at(main)))
  .map(({ main, stamp = main }) => ({ main, builtMs: statSync(at(stamp), { throwIfNoEntry: false })?.mtimeMs ?? 0 }))
  .sort((a, b) => b.builtMs - a.builtMs);
if (newest) await import(at(newest.main).href);
else {
  console.error(
    existsSync(at("bin/setup.mjs"))
      ? "starling: not built yet. Run `npm start` (or `node bin/setup.mjs`) in the repository first."
      : "starling: this package was made without its program. Install it again without --ignore-scripts, or as the file that `npm pack` makes.",
  );
  process.exitCode = 1;
}
