import { execFileSync, spawnSync } from "node:child_process";
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, statSync, utimesSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll, beforeAll, describe, expect, test } from "vitest";

// The builds of a checkout: what `npm start` installs and builds, which build runs, and the stack traces of the bundle.

const ROOT = fileURLToPath(new URL("../..", import.meta.url));
const folder = mkdtempSync(join(tmpdir(), "starling-builds-"));
afterAll(() => rmSync(folder, { recursive: true, force: true }));

function write(path: string, text: string): string {
  const file = join(folder, path);
  mkdirSync(dirname(file), { recursive: true });
  writeFileSync(file, text);
  return file;
}

test("bin/starling.mjs runs the newest build", () => {
  const bin = write("checkout/bin/starling.mjs", readFileSync(join(ROOT, "bin/starling.mjs"), "utf8"));
  write("checkout/package.json", readFileSync(join(ROOT, "package.json"), "utf8"));
  const mainOf = (build: string): string => write(`checkout/dist/${build}/main.js`, `console.log("${build}")`);
  // The compiler leaves main.js alone if only other files have changed.
  utimesSync(mainOf("src"), 0, 0);
  const stamps = {
    src: write("checkout/dist/src/tsconfig.tsbuildinfo", ""),
    bundle: mainOf("bundle"),
    package: mainOf("package"),
  };
  for (const newest of Object.keys(stamps)) {
    for (const [build, stamp] of Object.entries(stamps)) utimesSync(stamp, 0, build === newest ? 2 : 1);
    expect(execFileSync(process.execPath, [bin], { encoding: "utf8" })).toBe(`${newest}\n`);
  }
});

test.each([
  [[], false],
  [["--package"], true],
])("the set-up with %j installs the compiler: %s", (flags, hasCompiler) => {
  for (const name of ["bin", "package.json", "package-lock.json"])
    cpSync(join(ROOT, name), join(folder, "clone", name), { recursive: true });
  const npm = write("npm.js", "console.log(process.argv.join(' ')); process.exit(1)");
  const { stdout } = spawnSync(process.execPath, [join(folder, "clone/bin/setup.mjs"), ...flags], {
    encoding: "utf8",
    env: { ...process.env, npm_execpath: npm },
  });
  const installs = ["rolldown", "typescript", "@types/node", "vitest"].map((name) => stdout.includes(` ${name}@`));
  expect(installs).toEqual([true, hasCompiler, hasCompiler, false]);
});

test("the command refuses a Node.js before 26", () => {
  const older = write("older.cjs", 'Object.defineProperty(process.versions, "node", { value: "24.15.0" });');
  const args = ["--require", older, join(ROOT, "bin/starling.mjs"), "version"];
  expect(spawnSync(process.execPath, args, { encoding: "utf8" })).toMatchObject({
    status: 1,
    stdout: "",
    stderr: expect.stringContaining("Node.js 24.15.0 is too old"),
  });
});

describe("the bundle", () => {
  const update = (): unknown => execFileSync(process.execPath, [join(ROOT, "bin/program.mjs")]);
  beforeAll(() => void update(), 120_000);

  /** Runs a file of the bundle, after a script that makes one of Node's functions throw. */
  function crash(fault: string, file: string, ...args: string[]): { stdout: string; stderr: string } {
    const flags = ["--require", write("fault.cjs", fault)];
    const { status, stdout, stderr } = spawnSync(
      process.execPath,
      [...flags, join(ROOT, "dist/bundle", file), ...args],
      {
        encoding: "utf8",
        timeout: 60_000,
      },
    );
    expect(status).toBe(1);
    expect(stdout + stderr).not.toMatch(/dist\/bundle\/[\w.-]+\.js:\d/);
    return { stdout, stderr };
  }

  /** Matches a stack frame at the line of a source file that has this code. */
  function frameAt(path: string, code: string): RegExp {
    const lines = readFileSync(join(ROOT, path), "utf8").split("\n");
    return new RegExp(`[ (]${path}:${lines.findIndex((line) => line.includes(code)) + 1}\\b`);
  }

  const refusingListeners = (event: string): string => `const { on } = process;
    process.on = function (event, listener) {
      if (event === "${event}") throw new Error("planted");
      return on.call(this, event, listener);
    };`;

  test("is not built again if no source has changed", () => {
    const { ino } = statSync(join(ROOT, "dist/bundle/main.js"));
    update();
    expect(statSync(join(ROOT, "dist/bundle/main.js")).ino).toBe(ino);
  });

  test("names source lines in a node's log", () => {
    const { stdout } = crash(
      refusingListeners("SIGTERM"),
      "main.js",
      ...["node", "--log.format", "json", "--node.data_dir", join(folder, "data")],
    );
    const line = stdout.split("\n").find((logged) => logged.includes("node.broken")) ?? "";
    expect(JSON.parse(line).error.stack).toMatch(frameAt("src/main.ts", "process.on(signal,"));
  });

  test("names source lines when a command fails unexpectedly", () => {
    const fault = 'process.stdout.write = () => { throw new Error("planted"); };';
    const { stderr } = crash(fault, "main.js", "version");
    expect(stderr).toMatch(frameAt("src/cli/version-command.ts", "out.result("));
  });

  test.each(["src/db/sql/sqlite/queries.worker.ts", "src/db/sql/sqlite/copies.worker.ts"])(
    "names source lines when the process %s crashes",
    (path) => {
      const { stderr } = crash(refusingListeners("message"), path.replace(/^.*\/(.*)ts$/, "$1js"));
      expect(stderr).toMatch(frameAt(path, 'process.on("message"'));
    },
  );

  test("names source lines when a worker thread crashes", () => {
    const fault = `const { parentPort } = require("node:worker_threads");
      if (parentPort) parentPort.on = () => { throw new Error("planted"); };`;
    const { stderr } = crash(fault, "node-sqlite-alone.worker.js");
    expect(stderr).toMatch(frameAt("src/storage/sqlite/node-sqlite.worker.ts", 'port.on("message"'));
  });
});
