import { existsSync, readFileSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import { describe, expect, it } from "vitest";
import { LINE_TYPES, TYPE_NAMES } from "../crdt/type-names.ts";
import { POLICIES, POLICY_NAMES } from "../src/core/conflicts/policy-names.ts";
import { SETTING_NAMES } from "../src/runtime/config/settings.ts";
import { KINDS } from "./sim/workload.ts";
import { brokenCitations, INTERNALS, missingFiles } from "./tidy/citations.ts";
import { uncalledMethods } from "./tidy/database-methods.ts";
import { BORROWED, LONELY, LONG_FUNCTIONS, UNTESTED_METRICS } from "./tidy/exceptions.ts";
import { inCycles, layerOf, wrongImports } from "./tidy/layers.ts";
import { deadLinks, linksOf } from "./tidy/links.ts";
import { PACKAGES } from "./tidy/packages.ts";
import { codeOnly, importsOf, matchesGlob, packageOf, ROOT, readTree, type Source } from "./tidy/tree.ts";
import { QUICK_BY_FOLDER } from "./tiers.ts";

const tree = readTree();
const byPath = new Map(tree.map((file) => [file.path, file]));
// The template is a project with its own packages and tests. test/e2e/new-project.test.ts checks it.
const code = tree.filter(({ path }) => /^(?!template\/).*\.tsx?$/.test(path) && !path.endsWith(".d.ts"));
const targetsOf = new Map(code.map((file) => [file.path, importsOf(file).map(({ target }) => target)]));
const product = code.filter(({ path }) => /^(?:src|crdt|gossip)\//.test(path) && !path.endsWith(".test-kit.ts"));

type Rules = Readonly<Record<string, Readonly<Record<string, unknown>> | undefined>>;
const biome = JSON.parse(byPath.get("biome.json")?.text ?? "") as {
  linter: { rules: Rules };
  overrides: { includes: string[]; linter: { rules: Rules } }[];
};

const isPure = (path: string): boolean => /^(?:src\/(?:kernel|core)\/|crdt|gossip\/(?!drivers\/))/.test(path);

/** `path:line: the line` of all lines that match. */
function linesWith(files: readonly Source[], pattern: RegExp): string[] {
  return files.flatMap(({ path, text }) =>
    text.split("\n").flatMap((line, i) => (pattern.test(line) ? [`${path}:${i + 1}: ${line.trim()}`] : [])),
  );
}

const withCodeOnly = (files: readonly Source[]): Source[] =>
  files.map(({ path, text }) => ({ path, text: codeOnly(text) }));

/** The list of exceptions must be exactly what is found: neither more nor less. */
function expectOnly(found: readonly string[], exceptions: Readonly<Record<string, unknown>>): void {
  expect([...new Set(found)].sort()).toEqual(Object.keys(exceptions).sort());
}

describe("imports point one way", () => {
  it("each file of the product is in a layer, and imports only from that layer and those below", () => {
    expect(product.filter(({ path }) => layerOf(path) < 0).map(({ path }) => path)).toEqual([]);
    expect(wrongImports(product)).toEqual([]);
  });

  it("the database names no type of HTTP", () => {
    const db = withCodeOnly(product.filter(({ path }) => path.startsWith("src/db/")));
    expect(linesWith(db, /\b(?:(?:Http|Buffered)?(?:Request|Response)|Header(?:s|View|Map))\b/)).toEqual([]);
  });

  it("only src/node opens the database and access control", () => {
    const opens = /(?<!function )\bopenDatabase\b|\bnew Access\(/;
    const server = withCodeOnly(product.filter(({ path }) => !path.startsWith("src/client/")));
    expect(server.filter(({ text }) => opens.test(text)).map(({ path }) => path)).toEqual([
      "src/node/protocol-parts.ts",
    ]);
  });

  it("src has eleven groups, the kernel and the wiring", () => {
    const folders = new Set(product.flatMap(({ path }) => /^src\/([^/]+)\//.exec(path)?.[1] ?? []));
    expect(folders.size).toBeLessThanOrEqual(13);
  });

  it("each relative import names a file that is there", () => {
    const missing = code.flatMap((file) =>
      importsOf(file)
        .filter(({ target }) => /\.(?:ts|js|mjs|json)$/.test(target) && !target.startsWith("node:"))
        .filter(({ target }) => !byPath.has(target) && !/^(?:cities\.json$|undici\/)/.test(target))
        .map(({ target }) => `${file.path} → ${target}`),
    );
    expect(missing).toEqual([]);
  });

  it("no file of the product leads back to itself through its imports", () => {
    expect(inCycles(product)).toEqual([]);
  });

  it.each([
    ["a cycle of two files", "crdt/dot.ts", "crdt/set.ts", inCycles],
    ["a cycle of types alone", "src/replica/api.ts", "src/replica/replica.ts", inCycles],
    ["an import of a higher layer", "src/replica/replica.ts", "src/api/http/app.ts", wrongImports],
    ["an import of the HTTP API by a gateway", "src/api/hkp/uploads.ts", "src/api/http/app.ts", wrongImports],
    ["an import of the replica by a handler", "src/api/http/records/kv.ts", "src/replica/api.ts", wrongImports],
    [
      "an import of the placement by a handler",
      "src/api/http/buckets/drop.ts",
      "src/cluster/placement/placement.ts",
      wrongImports,
    ],
    ["an import of the chunks by S3", "src/api/s3/object-store.ts", "src/replica/chunks/chunks.ts", wrongImports],
    ["an import against the order in src/db", "src/db/router/router.ts", "src/db/records/read.ts", wrongImports],
    ["an import past the entry of src/db", "src/api/hkp/uploads.ts", "src/db/rows/rows.ts", wrongImports],
    ["an import of a driver", "src/replica/replica.ts", "src/storage/sqlite/store.ts", wrongImports],
    ["an import of the real environment", "src/node/node.ts", "src/runtime/env/real/env.ts", wrongImports],
    ["an import of a test", "src/node/node.ts", "test/sim/cluster.ts", wrongImports],
    ["an import of the server by the client", "src/client/index.ts", "src/kernel/bytes.ts", wrongImports],
  ])("%s is found where it is planted", (_, path, target, find) => {
    const planted = `import type { Planted } from "${relative(dirname(path), target).replace(/^(?!\.)/, "./")}";\n`;
    const text = planted + byPath.get(path)?.text;
    expect(find(product.map((file) => (file.path === path ? { path, text } : file)))).not.toEqual([]);
  });
});

// The types and the linter hold these walls (test/tidy/walls.test.ts); a text search is the net below them.
describe("pure folders are pure", () => {
  const pure = withCodeOnly(code.filter(({ path }) => isPure(path)));

  it("no clock, timer, chance, promise or process is named in them", () => {
    const impure =
      /(?<![\w.#])(?:Date|performance|set(?:Timeout|Interval|Immediate)|queueMicrotask|process|Buffer|crypto|fetch|console|globalThis|global|require|async|await|Promise|Intl)\b(?!\s*\??:)|\bMath\.random|\.localeCompare|\bnew Function|\beval\(/;
    expect(linesWith(pure, impure)).toEqual([]);
  });

  it("they import nothing but files of ours; test kits may import the test library", () => {
    const foreign = code
      .filter(({ path }) => isPure(path))
      .flatMap((file) =>
        importsOf(file)
          .filter(({ target }) => !byPath.has(target))
          .filter(({ target }) => !(file.path.endsWith(".test-kit.ts") && /^(?:vitest|fast-check)$/.test(target)))
          // Commands are described in zod, for the HTTP layer says the same of its bodies.
          .filter(({ target }) => !(file.path.startsWith("src/core/metadata/") && target === "zod"))
          .map(({ target }) => `${file.path}: ${target}`),
      );
    expect(foreign).toEqual([]);
  });

  it("no wall is lifted by a comment", () => {
    const lifting =
      /biome-ignore.*(?:noRestrictedGlobals|noRestrictedImports|noJsRestrictedProperties|noImportCycles|noFloatingPromises)|biome-ignore-(?:all|start)|@ts-(?:ignore|nocheck)/;
    expect(linesWith(product, lifting)).toEqual([]);
  });
});

describe("time comes from the Env", () => {
  const machines =
    biome.overrides.find(({ linter }) => linter.rules.style?.noRestrictedGlobals === "off")?.includes ?? [];

  it("only the files that biome.json lists ask what time it is now (a Date of a given time is no clock)", () => {
    const others = product.filter(({ path }) => !machines.some((glob) => matchesGlob(path, glob)));
    expect(machines).toContain("src/runtime/env/real/**");
    expect(others.length).toBeGreaterThan(100);
    expect(
      linesWith(withCodeOnly(others), /new Date\b(?!\()|new Date\(\s*\)|(?<!new )(?<![\w.])Date\(|\bnextTick\b/),
    ).toEqual([]);
  });
});

describe("what differs between operating systems is in one module", () => {
  const others = product.filter(({ path }) => path !== "src/platform.ts");

  it("no other file asks which system this is, or imports a rename", () => {
    const asks = /\bprocess\.platform\b|\bO_D?SYNC\b/;
    expect(linesWith(withCodeOnly(others), asks)).toEqual([]);
    const imports = /\b(?:(?:platform|type)(?=\s*[,}])[^;]*"node:(?:os|process)"|rename(?:Sync)?\b[^;"]*"node:fs)/;
    expect(others.filter(({ text }) => imports.test(text)).map(({ path }) => path)).toEqual([]);
  });

  // A directory can only be opened for reading, so this finds each sync of one.
  it("no other file syncs what it has opened for reading", () => {
    const syncs =
      /(?<!#)\bopen(?:Sync)?\([^,\n]*(?:, "r")?\);(?:(?!\n\}|\bopen(?:Sync)?\()[\s\S])*?(?:\.(?:data)?sync\(|\bf(?:data)?sync)/;
    const found = product.filter(({ text }) => text.includes('"node:fs') && syncs.test(text));
    expect(found.map(({ path }) => path)).toEqual(["src/platform.ts"]);
  });
});

describe("what a reader relies on", () => {
  it("messages round their durations, because the rest of a deadline is no whole number", () => {
    expect(
      linesWith(
        product.filter(({ path }) => path.startsWith("src/")),
        /(?:within|after|took|for|than) \$\{[\w.]*Ms\} ms/,
      ),
    ).toEqual([]);
  });

  it("a function fits a screen: the linter counts to 70, and who asked it not to is listed", () => {
    expect(biome.linter.rules.complexity?.noExcessiveLinesPerFunction).toMatchObject({
      level: "error",
      options: { maxLines: 70 },
    });
    expectOnly(
      product.filter(({ text }) => /biome-ignore.*noExcessiveLinesPerFunction/.test(text)).map(({ path }) => path),
      LONG_FUNCTIONS,
    );
  });

  it("no source file is there that nothing leads to", () => {
    const entries = product.filter(({ path }) =>
      /^(?:src\/main|src\/testing\/index|crdt\/index|gossip\/index|gossip\/drivers\/pool|src\/client\/(?:app\/|offline\/(?:\w+\/|test-kit\/)?)?(?:index|react|preload|sign-out|lock)|src\/api\/console\/main)\.tsx?$/.test(
        path,
      ),
    );
    const alone = product.filter(({ path }) => path in LONELY);
    const tests = code.filter(({ path }) =>
      /\.(?:test|child|reporter|setup)\.ts$|\.config\.ts$|^bench\/[^/]*\.ts$|^test\/mutants\/(?:run|finders)\.ts$|^test\/(?:sim|sim\/five-rules|sim\/folds|fuzz|gate|hunt|core\/raft|api\/s3|api\/redis|db\/schemas|db\/unique|e2e\/memory-campaign)\/main\.ts$|^examples\/\w+\/main\.tsx?$/.test(
        path,
      ),
    );
    const without = (led: ReadonlySet<string>, files: readonly Source[]): string[] =>
      files.map(({ path }) => path).filter((path) => !led.has(path));
    expect(without(reach([...entries, ...alone]), product)).toEqual([]);
    expect(without(reach([...entries, ...alone, ...tests]), code)).toEqual([]);
    expect(without(reach(entries), alone), "no longer lonely").toEqual(Object.keys(LONELY).sort());
  });

  it("the product calls each method of the database, and a planted method is found", () => {
    // Other parts have a method of this name.
    const plant = (text: string): string => text.replace("export class Records {\n", "$&  undo(): void {}\n");
    expect(uncalledMethods(product.map(({ path, text }) => ({ path, text: plant(text) })))).toEqual(["records.undo"]);
  });

  it("no folder or file is a drawer for everything", () => {
    const drawers = /(?:^|\/)(?:utils?|helpers?|common|managers?|misc|shared|lib)(?:\/|\.ts$)/;
    expect(code.map(({ path }) => path).filter((path) => drawers.test(path))).toEqual([]);
  });
});

describe("what comments and pages cite is there", () => {
  it("each page, heading and invariant that is cited exists", () => {
    expect(brokenCitations(tree)).toEqual([]);
  });

  const internals = ["design", "data", "storage", "replication", "placement", "requests"].map(
    (name) => `docs/internals/${name}.md`,
  );
  it.each([...internals, "ARCHITECTURE.md", "CONTRIBUTING.md"])("each file that %s names exists", (path) => {
    expect(missingFiles(byPath.get(path) as Source)).toEqual([]);
  });

  it("a wrong page, heading or invariant is found", () => {
    const planted = (text: string): string[] =>
      brokenCitations([...tree.filter(({ path }) => path.endsWith(".md")), { path: "src/a.ts", text }]);
    const unknown = `I${99}`;
    expect(planted("/** Kept (no-such.md). */")).toEqual(["src/a.ts: no-such.md"]);
    expect(planted(`// Kept (${INTERNALS}, No\n// such part).`)).toEqual([`src/a.ts: ${INTERNALS}, No such part`]);
    expect(planted(`f(); // ${unknown}`)).toEqual([`src/a.ts: ${unknown}`]);
    const page = `docs/${"no-such"}.md`;
    expect(planted(`fail("see ${page}");`)).toEqual([`src/a.ts: ${page}`]);
  });
});

describe("a newcomer can enter the manual", () => {
  it("the README names the test command", () => {
    const { text } = byPath.get("README.md") as Source;
    expect(text).toMatch(/^npm test\b/m);
  });

  it("each link, picture and anchor of each page leads somewhere", () => {
    expect(deadLinks(tree)).toEqual([]);
  });

  it.each([
    ["a page", "[a](no-such.md)", "no-such.md"],
    ["an anchor of another page", "[a](README.md#no-such)", "README.md#no-such"],
    ["an anchor of the same page", "# One\n[a](#one) [b](#one-1)", "#one-1"],
    ["a heading that is only code", "```\n# one\n```\n[a](#one)", "#one"],
    ["a picture", "![a](no-such.png)", "no-such.png"],
    ["a file that is no page", '[a](LICENSE) [b](examples/no-such.yaml "B")', "examples/no-such.yaml"],
    ["a reference", "[a]: no-such/", "no-such/"],
    ["a picture in HTML", '<img src="no-such.svg">', "no-such.svg"],
    ["a place outside the repository", "[a](..)", ".."],
  ])("a dead link to %s is found", (_, text, link) => {
    const dead = deadLinks([byPath.get("README.md") as Source, { path: "a.md", text }]);
    expect(dead.filter((line) => line.startsWith("a.md"))).toEqual([`a.md: ${link}`]);
  });

  it("the index lists each page", () => {
    const index = byPath.get("docs/README.md") as Source;
    const known = [index.path, ...linksOf(index).map(({ file }) => file)];
    expect(tree.map(({ path }) => path).filter((path) => /^docs\/.*\.md$/.test(path) && !known.includes(path))).toEqual(
      [],
    );
  });
});

describe("lists that are written several times name the same", () => {
  /** The entries that a file lacks which can't import their table, each with the file's path. */
  const lacks = (path: string, entries: readonly string[]): string[] =>
    entries.filter((entry) => !byPath.get(path)?.text.includes(entry)).map((entry) => `${path}: ${entry.trim()}`);

  it("the lock file, the chart, the changelog and the install commands have the version of package.json", () => {
    const read = (path: string): string => readFileSync(join(ROOT, path), "utf8");
    const { version } = JSON.parse(read("package.json")) as { version: string };
    expect(JSON.parse(read("package-lock.json")).version).toBe(version);
    expect(read("examples/kubernetes/chart/Chart.yaml")).toContain(`\nappVersion: ${version}\n`);
    expect(read("CHANGELOG.md")).toContain(`\n## ${version}`);
    const texts = [...tree.map(({ text }) => text), read("examples/systemd/starling.service")];
    const tarballs = texts.flatMap((text) => text.match(/starlingdb-[\d.]+tgz/g) ?? []);
    expect([...new Set(tarballs)]).toEqual([`starlingdb-${version}.tgz`]);
  });

  it("the console and the manual say what each policy shows", () => {
    const lines = POLICY_NAMES.map((name) => `["${name}", "${POLICIES[name].shows}"]`);
    const names = POLICY_NAMES.map((name) => `\`${name}\``);
    expect([
      ...lacks("src/api/console/screens/policies.tsx", lines),
      ...lacks("docs/concepts/conflicts.md", names),
    ]).toEqual([]);
  });

  it("the client, the manual and the simulator know each type of data", () => {
    const members = LINE_TYPES.map((name) => `\n  readonly ${name}: `);
    const rows = LINE_TYPES.map((name) => `\n| ${name} |`);
    // Counters with bounds are simulated in stock.ts.
    const unsimulated = TYPE_NAMES.filter((name) => name !== "bounded" && !KINDS.includes(name));
    expect([
      ...lacks("src/client/types.ts", members),
      ...lacks("docs/concepts/types.md", rows),
      ...unsimulated.map((name) => `test/sim/workload.ts: ${name}`),
    ]).toEqual([]);
  });

  it("some test names each metric", () => {
    const tables = product.filter(({ path }) => path.startsWith("src/api/metrics/"));
    const names = tables.flatMap(({ text }) => text.match(/(?<=^ {2}starling_)\w+?(?=(?:_total)?:)/gm) ?? []);
    const tests = code.filter(({ path }) => /^test\/(?!tidy)/.test(path));
    expect(names.filter((name) => !tests.some(({ text }) => text.includes(name))).sort()).toEqual(UNTESTED_METRICS);
  });

  it("each setting is read somewhere", () => {
    const readers = product.filter(({ path }) => path !== "src/runtime/config/settings.ts");
    const isRead = (name: string): boolean => readers.some(({ text }) => text.includes(`"${name}"`));
    expect(SETTING_NAMES.filter((name) => !isRead(name))).toEqual([]);
  });
});

describe("`npm test` tries each folder of the product", () => {
  /** With the programs that they start. */
  const testsOf = (names: readonly string[]): Source[] => {
    const pattern = new RegExp(`^test/(?:${names.join("|").replaceAll("*", "[^/]*")})\\.(?:test|child)\\.ts$`);
    return code.filter(({ path }) => pattern.test(path));
  };
  const foldersOf = (paths: Iterable<string>): string[] => [...new Set([...paths].map((path) => dirname(path)))];
  const folders = foldersOf(product.map(({ path }) => path));

  it("tiers.ts names tests for each group, and for each folder of a group that has no files of its own", () => {
    const needed = folders.flatMap((folder) => {
      const [top = "", group, part] = folder.split("/");
      if (top !== "src") return [top];
      if (group === undefined) return [];
      return folders.includes(`src/${group}`) ? [`src/${group}`] : [`src/${group}/${part}`];
    });
    expect([...new Set(needed)].filter((folder) => !QUICK_BY_FOLDER[folder]?.length)).toEqual([]);
  });

  it("each of those names finds a file, and the tests of a folder load code of it", () => {
    const names = Object.values(QUICK_BY_FOLDER).flat().flatMap(withoutBraces);
    expect(names.filter((name) => testsOf([name]).length === 0)).toEqual([]);
    const strangers = Object.entries(QUICK_BY_FOLDER).filter(([folder, own]) => {
      const loaded = reach(testsOf(own.flatMap(withoutBraces)));
      return ![...loaded].some((path) => path.startsWith(`${folder}/`));
    });
    expect(strangers.map(([folder]) => folder)).toEqual([]);
  });

  it("they load code of each folder at any depth, but for what needs a browser", () => {
    const loaded = foldersOf(reach(testsOf(Object.values(QUICK_BY_FOLDER).flat().flatMap(withoutBraces))));
    expect(folders.filter((folder) => !loaded.includes(folder))).toEqual(["src/api/console/screens"]);
  });
});

describe("tests say what they do", () => {
  const tests = code.filter(({ path }) => /\.test(?:-kit)?\.ts$/.test(path));

  it("none is run alone", () => {
    expect(linesWith(withCodeOnly(tests), /\b(?:it|test|describe)(?:\.\w+)*\.only\b|\b[fx](?:it|describe)\(/)).toEqual(
      [],
    );
  });

  it("none is skipped without a line that says what is missing: printed, a note, or in its name", () => {
    const skips = /\.(?:skip|skipIf|runIf|todo)\b/;
    const printed = /console\.(?:warn|log|error)\(/;
    const note = /(?<!\b(?:it|test|describe)\.)\bskip\([^)]*["`]/;
    const name = /\.(?:skipIf|runIf)\(.*["`].*skipped (?:when|where|unless|without)/;
    const silent = tests.filter(
      ({ text }) => skips.test(codeOnly(text)) && ![printed, note, name].some((reason) => reason.test(text)),
    );
    expect(silent.map(({ path }) => path)).toEqual([]);
  });
});

describe("dependencies are few and chosen", () => {
  const manifest = JSON.parse(byPath.get("package.json")?.text ?? "{}") as Record<string, Record<string, string>>;
  const wanted = [...Object.keys(manifest.dependencies ?? {}), ...Object.keys(manifest.devDependencies ?? {})].sort();

  it("tidy/packages.ts has an entry for each, and for nothing else", () => {
    expect(Object.keys(PACKAGES).sort()).toEqual(wanted);
  });

  it("the lock file has a checksum for each, and names no host (npm run lock)", () => {
    const text = readFileSync(join(ROOT, "package-lock.json"), "utf8");
    const { "": root, ...locked } = JSON.parse(text).packages as Record<string, Record<string, unknown>>;
    expect(root?.devDependencies).toEqual(manifest.devDependencies);
    expect(Object.keys(locked).filter((folder) => !locked[folder]?.integrity)).toEqual([]);
    expect(text.match(/.*(?::\/\/|"resolved").*/g)).toBeNull();
  });

  it("each may be used, changed and passed on by anybody", () => {
    const licences = ["MIT", "ISC", "BSD-3-Clause", "Apache-2.0", "MIT OR Apache-2.0", "MPL-2.0", "CC-BY-4.0"];
    const fileOf = (name: string): string => join(ROOT, "node_modules", name, "package.json");
    // A new one comes with the next `npm test`, which CI begins with.
    const missing = wanted.filter((name) => !existsSync(fileOf(name)));
    if (missing.length > 0) console.warn(`not installed, so their licences aren't checked: ${missing.join(", ")}`);
    const licenceOf = (name: string): unknown => JSON.parse(readFileSync(fileOf(name), "utf8")).license;
    const installed = wanted.filter((name) => !missing.includes(name));
    expect(installed.filter((name) => !licences.includes(String(licenceOf(name))))).toEqual([]);
  });

  it("each is imported only where its entry says, and nothing else is imported", () => {
    const astray = code.flatMap((file) =>
      importsOf(file)
        .filter(({ target }) => !byPath.has(target))
        .map(({ target }) => packageOf(target))
        // An application imports ours as everybody does.
        .filter((name) => name !== null && name !== "starlingdb" && !isAtHome(file.path, PACKAGES[name]?.where))
        .map((name) => `${name} in ${file.path}`),
    );
    expectOnly(astray, BORROWED);
  });

  it("each is used where its entry says", () => {
    const idle = Object.entries(PACKAGES).filter(
      ([name, { where }]) =>
        where.length > 0 && !code.some(({ path, text }) => isAtHome(path, where) && text.includes(`"${name}`)),
    );
    expect(idle.map(([name]) => name)).toEqual([]);
  });
});

describe("nothing private is told", () => {
  it("no path of somebody's machine stands in a file", () => {
    // Where this copy of the repository lies is such a path, too.
    const here = ROOT.replace(/\/[^/]*$/, "").length > 1 ? [ROOT] : [];
    const machine = new RegExp(`(?<![\\w.:/-])/(?:${["home", "root", "Users", "work", "farm"].join("|")})/[\\w.]`);
    expect(linesWith(tree, machine)).toEqual([]);
    expect(tree.filter(({ text }) => here.some((path) => text.includes(path))).map(({ path }) => path)).toEqual([]);
  });

  it("no package comes from a registry that only we can reach", () => {
    const registries = /\bregistry"?\s*[=:]\s*["']?https?:\/\/(?!registry\.npmjs\.org)|_authToken|"resolved":/;
    expect(linesWith(tree, registries).filter((line) => !line.startsWith("test/tidy"))).toEqual([]);
  });
});

/** All files that the imports of these lead to, themselves included. */
function reach(entries: readonly Source[]): Set<string> {
  const seen = new Set(entries.map(({ path }) => path));
  const open = [...entries];
  for (let file = open.pop(); file; file = open.pop())
    for (const target of targetsOf.get(file.path) ?? []) {
      const next = byPath.get(target);
      if (!next || seen.has(target)) continue;
      seen.add(target);
      open.push(next);
    }
  return seen;
}

/** `a/{b,c}` is `a/b` and `a/c`. */
function withoutBraces(glob: string): string[] {
  const [, before, choices] = /^(.*)\{(.*)\}$/.exec(glob) ?? [];
  return choices?.split(",").map((choice) => `${before}${choice}`) ?? [glob];
}

/** The places of the last column: paths, and "test kits". Empty for tools, and for peers of other packages. */
function isAtHome(path: string, places: readonly string[] | undefined): boolean {
  return (places ?? []).some((place) =>
    place === "test kits" ? path.endsWith(".test-kit.ts") : path === place || path.startsWith(`${place}/`),
  );
}
