import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { createHash } from "node:crypto";
import { once } from "node:events";
import { cpSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { fileURLToPath } from "node:url";
import { publint } from "publint";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { IS_FULL_RUN } from "../seed.ts";
import { deadLinks } from "../tidy/links.ts";
import { readTree } from "../tidy/tree.ts";
import { freePorts, until } from "./cluster.ts";
import { freeBase, startDev } from "./dev-cluster.ts";
import { packInto } from "./tarball.ts";

// What somebody has who installs Starling in an empty folder, far from any checkout.

const ROOT = fileURLToPath(new URL("../..", import.meta.url));
const { version } = JSON.parse(readFileSync(join(ROOT, "package.json"), "utf8")) as { version: string };
const away = mkdtempSync(join(tmpdir(), "starling-package-"));
const started: ChildProcess[] = [];
let tarball = "";

/** What `starlingdb/…` can name by the manual of 0.2.0. */
const RELEASED_EXPORTS = [
  ...["package.json", "gossip", "gossip/machine"],
  ...["client", "client/preload", "client/query", "client/react", "client/offline"],
  ...["react", "select", "sign-out", "sqlite", "storage", "test-kit"].map((name) => `client/offline/${name}`),
];

interface Component {
  readonly name: string;
  readonly version?: string;
  readonly hashes?: readonly { content: string }[];
  readonly components?: readonly Component[];
}

function run(cwd: string, command: string, ...args: string[]): string {
  return execFileSync(command, args, { cwd, encoding: "utf8", stdio: ["ignore", "pipe", "pipe"] });
}

/** An empty folder in which this was installed. */
function installed(name: string, ...args: string[]): string {
  const app = join(away, name);
  mkdirSync(app);
  run(app, "npm", "install", ...args);
  return app;
}

const starlingOf = (app: string): string => join(app, "node_modules/.bin/starling");

const packageOf = (app: string): string => join(app, "node_modules/starlingdb");

function filesOf(app: string): string[] {
  const folder = packageOf(app);
  const files = readdirSync(folder, { recursive: true, encoding: "utf8" });
  return files.filter((file) => statSync(join(folder, file)).isFile()).sort();
}

/** The Lua engine is a file of its own, which only a script loads. */
async function expectScript(redisUrl: string): Promise<void> {
  const { hostname, port } = new URL(redisUrl);
  const socket = connect(Number(port), hostname).setEncoding("utf8");
  const words = ["EVAL", "return redis.call('incrby', KEYS[1], 6 * 7)", "1", "hits"];
  socket.write(`*${words.length}\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join("")}`);
  expect(await once(socket, "data").finally(() => socket.destroy())).toEqual([":42\r\n"]);
}

/** The compiler for declarations runs in a thread, which is a file of its own. */
function expectApply(app: string, url: string): void {
  const declaration = [
    'import { defineApp } from "starlingdb/app";',
    'const rights: string[] = ["read:demo"];',
    "export default defineApp({ buckets: { demo: {} }, roles: { visitor: rights } });",
  ];
  writeFileSync(join(app, "roles.ts"), declaration.join("\n"));
  run(app, starlingOf(app), "apply", "roles.ts", "--node", url);
  const { roles } = JSON.parse(run(app, starlingOf(app), "config", "export", "--json", "--node", url));
  expect(roles).toMatchObject({ visitor: ["read:demo"] });
}

/** A cluster takes a write in one region and has it in another, runs a script, applies a declaration, and ends as its
 *  user asks. */
async function expectCluster(app: string, more: (url: string) => void = () => {}): Promise<void> {
  const ports = String(await freeBase());
  const dev = await startDev(starlingOf(app), ["dev", "--data", join(app, "data"), "--ports", ports], app);
  started.push(dev.child);
  const [eu = "", , ap = ""] = dev.urls;
  const put = await fetch(`${eu}/v1/kv/demo/greeting`, { method: "PUT", body: "hello from eu" });
  expect(put.status).toBe(204);
  const read = async (): Promise<string> => (await fetch(`${ap}/v1/kv/demo/greeting`)).text();
  await until("read at ap", async () => (await read()) === "hello from eu", 60_000);
  await expectScript(dev.redisUrls[0] ?? "");
  more(eu);
  expectApply(app, eu);
  dev.child.kill("SIGINT");
  expect(await dev.ended).toBe(0);
}

beforeAll(() => {
  tarball = packInto(away);
}, 300_000);

afterAll(() => {
  for (const child of started) child.kill("SIGKILL");
  rmSync(away, { recursive: true, force: true });
});

describe("the package", () => {
  let app = "";
  // Nothing is asked of a registry, and no script runs.
  beforeAll(() => {
    app = installed("app", "--offline", "--ignore-scripts", tarball);
  });

  it("is one package, without tests, and with the notices of what is in it", () => {
    expect(readdirSync(join(app, "node_modules")).filter((name) => !name.startsWith("."))).toEqual(["starlingdb"]);
    console.log(`the package: ${statSync(tarball).size} bytes`);
    // The template has the test of a new project.
    const files = filesOf(app);
    const own = files.filter((file) => !file.startsWith("template/"));
    expect(own.filter((file) => /(?:^|\/)(?:test|bench)\/|\.test|\.map$/.test(file))).toEqual([]);
    expect(files).toContain("dist/package/lines/main.js.json");
    const folder = packageOf(app);
    // A path of the machine that packed it would work nowhere else.
    const told = files.filter((file) => readFileSync(join(folder, file)).includes(ROOT));
    expect(told).toEqual([]);
    const notices = readFileSync(join(folder, "dist/package/NOTICES.txt"), "utf8");
    for (const work of ["GeoNames", "llhttp", "\nsqlite3 ", "\nzod ", "\nhono ", "\n@aws-sdk/nested-clients "])
      expect(notices).toContain(work);
  });

  it("is accepted by publint, without warnings", async () => {
    const pack = { tarball: new Uint8Array(readFileSync(tarball)).buffer };
    expect((await publint({ pack, level: "warning" })).messages).toEqual([]);
  });

  it("resolves each path that a release has exported, for import and for require", () => {
    const names = RELEASED_EXPORTS.map((name) => `starlingdb/${name}`);
    const script = `for (const name of ${JSON.stringify(names)}) console.log(import.meta.resolve(name))`;
    const imported = run(app, process.execPath, "--input-type=module", "--eval", script).trim().split("\n");
    const required = names.map((name) => createRequire(join(app, "program.cjs")).resolve(name));
    expect(imported.map((url) => fileURLToPath(url))).toEqual(required);
  });

  it("has the manual, whose only dead links lead to source code", () => {
    const dead = deadLinks(readTree(packageOf(app)), packageOf(app));
    expect(filesOf(app)).toEqual(expect.arrayContaining(["README.md", "CHANGELOG.md", "SECURITY.md"]));
    expect(dead.filter((link) => /^(?:README|CHANGELOG|SECURITY)\.md: /.test(link))).toEqual([]);
    const toSource = /: (?:\.\.\/)+(?:src|crdt|gossip|bin|test|bench|site)\//;
    expect(dead.filter((link) => link.startsWith("docs/") && !toSource.test(link))).toEqual([]);
  });

  it("has an SBOM with each package of the notices, and the hash of each compiled file", () => {
    const read = (file: string): Buffer => readFileSync(join(packageOf(app), "dist/package", file));
    const { components } = JSON.parse(String(read("sbom.cdx.json"))) as { components: Component[] };
    const noticed = String(read("NOTICES.txt")).match(/(?<=^-{80}\n\n)\S+ \d\S*/gm) ?? [];
    // Only the pages have these two.
    expect(noticed.join()).toMatch(/@codemirror\/view .*preact /);
    expect(components.map(({ name, version }) => `${name} ${version}`)).toEqual(expect.arrayContaining(noticed));
    const parts = components.flatMap((component) => component.components ?? []);
    const compiled = filesOf(app).flatMap((file) => /^dist\/package\/(.*\.(?:wasm|node))$/.exec(file)?.[1] ?? []);
    expect(compiled).toContain("redis_lua.wasm");
    for (const file of compiled) {
      const hash = createHash("sha256").update(read(file)).digest("hex");
      expect(parts.find(({ name }) => name === file)?.hashes?.[0]?.content, file).toBe(hash);
    }
  });

  it("says its version: package.json's, and the commit that it was built from", () => {
    const commit = run(ROOT, "git", "log", "-1", "--abbrev=7", "--format=%h").trim();
    for (const ask of ["--version", "version"]) {
      const said = run(app, starlingOf(app), ask);
      expect(said.replace(/\+\d{8}\./, "+DAY.").replace(".changed", "")).toBe(`${version}+DAY.${commit}\n`);
    }
  });

  it("runs a cluster in which the tour holds its claims", { timeout: 300_000 }, async () => {
    await expectCluster(app, (url) => {
      const { ok } = JSON.parse(run(app, starlingOf(app), "tour", "--limit", "400", "--json", "--node", url));
      expect(ok).toBe(true);
    });
  });

  it("has types for all that it exports", () => {
    const program = [
      'import { type Counter, connect } from "starlingdb/client";',
      'import { joinPool, type PoolOptions } from "starlingdb/gossip";',
      'import { PROFILES, Swim } from "starlingdb/gossip/machine";',
      'const options: PoolOptions = { name: "a", profile: PROFILES.lan };',
      "// @ts-expect-error: a name is a string",
      "const wrong: PoolOptions = { name: 1 };",
      'const shop = connect({ nodes: [] }).bucket<{ sold: Counter }>("shop");',
      "// @ts-expect-error: a counter is edited, not set",
      'void shop.at("sold").set;',
      "console.log([typeof shop, typeof joinPool, typeof Swim, typeof options, typeof wrong].join());",
    ];
    writeFileSync(join(app, "program.mts"), program.join("\n"));
    const types = ["--types", "node", "--typeRoots", join(ROOT, "node_modules/@types")];
    const rules = ["--strict", "--module", "nodenext", "--target", "es2023"];
    run(app, process.execPath, join(ROOT, "node_modules/typescript/bin/tsc"), ...rules, ...types, "program.mts");
    expect(run(app, process.execPath, "program.mjs")).toBe("object,function,function,object,object\n");
  });

  it("has the entries for devices and servers, with their types, and with the errors of the client", () => {
    const program = [
      'import { connect, StarlingError as OnlineError } from "starlingdb/client";',
      'import { StarlingError } from "starlingdb/client/offline";',
      'import { select } from "starlingdb/client/offline/select";',
      'import { removeCopies } from "starlingdb/client/offline/sign-out";',
      'import { openSqlite } from "starlingdb/client/offline/sqlite";',
      'import { storageOn } from "starlingdb/client/offline/storage";',
      'import { checkStorage } from "starlingdb/client/offline/test-kit";',
      'import { preload } from "starlingdb/client/preload";',
      "// @ts-expect-error: a path is no database",
      'const errors = [openSqlite("copies.db"), removeCopies({ person: "" })].map((one) => one.catch((error) => error));',
      'const late = preload(connect({ nodes: [] }).bucket("shop"), "", { signal: AbortSignal.abort() });',
      "const isOnline = await late.catch((error) => error instanceof OnlineError);",
      "const areOffline = (await Promise.all(errors)).every((error) => error instanceof StarlingError);",
      "console.log([isOnline, areOffline, typeof select, typeof storageOn, typeof checkStorage].join());",
    ];
    writeFileSync(join(app, "device.mts"), program.join("\n"));
    const rules = ["--strict", "--module", "nodenext", "--target", "es2023"];
    run(app, process.execPath, join(ROOT, "node_modules/typescript/bin/tsc"), ...rules, "device.mts");
    expect(run(app, process.execPath, "device.mjs")).toBe("true,true,function,function,function\n");
  });

  it("runs the example of gossip/README.md as the page says", async () => {
    const [, example = ""] = /```js\n([\s\S]*?)```/.exec(readFileSync(join(ROOT, "gossip/README.md"), "utf8")) ?? [];
    writeFileSync(join(app, "member.mjs"), example);
    const [a = "", b = "", c = ""] = (await freePorts(3)).map((port) => `127.0.0.1:${port}`);
    const first = new Member(app, "a", a);
    await first.prints(`a listens on ${a}`);
    const second = new Member(app, "b", b, a);
    await first.prints("b is here, a worker");
    const third = new Member(app, "c", c, a);
    await first.prints("c is here, a worker");
    await second.prints("c is here, a worker");
    second.process.kill("SIGINT");
    await first.prints("member-left: b");
    await expect.poll(() => second.process.exitCode, { timeout: 10_000 }).toBe(0);
    third.process.kill("SIGKILL");
    await first.prints("member-suspect: c");
    await first.prints("c is dead, says a");
  });
});

class Member {
  readonly process: ChildProcess;
  printed = "";

  constructor(cwd: string, ...args: string[]) {
    this.process = spawn(process.execPath, ["member.mjs", ...args], { cwd, stdio: ["ignore", "pipe", "pipe"] });
    for (const stream of [this.process.stdout, this.process.stderr])
      stream?.on("data", (bytes: Buffer) => {
        this.printed += bytes.toString();
      });
    started.push(this.process);
  }

  async prints(line: string): Promise<void> {
    await expect.poll(() => this.printed.split("\n"), { timeout: 20_000 }).toContain(line);
  }
}

// npm installs all development packages in its clone, and builds there. That takes too long for the gate.
if (IS_FULL_RUN)
  it("a git URL gives the same package, which runs", { timeout: 900_000 }, async () => {
    const repository = join(away, "repository");
    // What is here now, committed or not.
    const apart = new Set(["node_modules", "dist", ".git", ".starling", "coverage"]);
    cpSync(ROOT, repository, { recursive: true, filter: (path) => !apart.has(basename(path)) });
    run(repository, "git", "init", "--quiet");
    run(repository, "git", "add", "--all");
    const author = ["-c", "user.name=test", "-c", "user.email=test@localhost"];
    run(repository, "git", ...author, "commit", "--quiet", "--message", "All of it");
    const app = installed("from-git", `git+file://${repository}`);
    expect(filesOf(app)).toEqual(filesOf(join(away, "app")));
    expect(run(app, starlingOf(app), "--version").split("+")[0]).toBe(version);
    await expectCluster(app);
  });
