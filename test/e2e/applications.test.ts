import { execFile, spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer, request } from "node:http";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { gzipSync } from "node:zlib";
import { build } from "rolldown";
import { afterAll, beforeAll, expect, test } from "vitest";
import { type ServedIssuer, serveTrialIssuer } from "../../src/cli/demo/trial-issuer.ts";
import { freePorts, RealCluster } from "./cluster.ts";
import { starlingWith } from "./command.ts";

// Runs the examples of the README, docs/start/first-application.md and docs/build/declaration.md as a reader would, each page as one
// program. Also runs the Python program of docs/build/http.md.

const ROOT = fileURLToPath(new URL("../..", import.meta.url));
const read = (path: string): string => readFileSync(join(ROOT, path), "utf8");
const CLIENT = {
  "starlingdb/app": join(ROOT, "src/client/app/index.ts"),
  "starlingdb/client/query": join(ROOT, "src/client/query.ts"),
  "starlingdb/client/react": join(ROOT, "src/client/react.ts"),
  "starlingdb/client": join(ROOT, "src/client/index.ts"),
};

let cluster: RealCluster;
let trial: ServedIssuer;
let folder = "";

beforeAll(async () => {
  mkdirSync(join(ROOT, "dist"), { recursive: true });
  // Inside the checkout, where its packages are found.
  folder = mkdtempSync(join(ROOT, "dist/applications-"));
  // The page's reader has `npm start`, which asks for no token.
  cluster = await RealCluster.make(["eu", "us"], { secured: false });
  await cluster.startAll();
  await cluster.founded();
  trial = await serveTrialIssuer(0, "applications");
});
afterAll(async () => {
  await cluster.stopAll();
  await trial.close();
  rmSync(folder, { recursive: true, force: true });
});

/** Writes the page's first example as its declaration, and the others as one program, with this test's addresses. */
function writeProject(name: string, page: string, end = ""): { config: string; source: string } {
  const local = page
    .replaceAll("http://127.0.0.1:7001", cluster.node("eu").url)
    .replaceAll("http://127.0.0.1:7011", cluster.node("us").url)
    .replaceAll("https://login.example.com/", trial.issuer.url);
  const [declaration = "", ...pieces] = [...local.matchAll(/^```[jt]sx?\n(.*?)^```$/gms)].map(([, code = ""]) => code);
  mkdirSync(join(folder, name));
  const [config, source] = [join(folder, name, "starling.config.ts"), join(folder, name, "program.tsx")];
  writeFileSync(config, declaration);
  writeFileSync(source, [...pieces, end].join("\n"));
  return { config, source };
}

function typeErrors(): string {
  const settings = {
    extends: "../../tsconfig.json",
    compilerOptions: {
      composite: false,
      noEmit: true,
      rootDir: "../..",
      types: ["node"],
      lib: ["es2023", "dom", "dom.iterable", "dom.asynciterable"],
      jsx: "react-jsx",
      paths: Object.fromEntries(Object.entries(CLIENT).map(([name, path]) => [name, [path]])),
    },
    files: [],
    include: ["*/program.tsx"],
    references: [],
  };
  writeFileSync(join(folder, "tsconfig.json"), JSON.stringify(settings));
  const tsc = join(ROOT, "node_modules/typescript/bin/tsc");
  return spawnSync(process.execPath, [tsc, "-p", folder], { encoding: "utf8" }).stdout;
}

/** Returns the path of the bundle. */
async function bundle(input: string): Promise<string> {
  const file = input.replace(/\.tsx?$/, ".mjs");
  await build({
    cwd: ROOT,
    input,
    platform: "node",
    external: [/^react/, "zod"],
    resolve: { alias: CLIENT },
    output: { file, format: "esm" },
  });
  return file;
}

test("the examples of the README, the tutorial and the declaration's guide compile, and print what their comments say", async () => {
  const render = `import { renderToString } from "react-dom/server";\nconsole.log(renderToString(<Shelf />)); // <p>One moment …</p>\n`;
  // The guide's later examples are fragments.
  const [guide = ""] = read("docs/build/declaration.md").split("## Rename a field");
  const projects = [
    writeProject("tutorial", read("docs/start/first-application.md"), render),
    writeProject("guide", guide),
    // The README's program has its declaration in the same file.
    writeProject("readme", `\`\`\`ts\nexport default {};\n\`\`\`\n${read("README.md")}`),
  ];
  expect(typeErrors()).toBe("");
  for (const { config, source } of projects) {
    const applied = await starlingWith(
      { STARLING_NODE: cluster.node("eu").url },
      ["apply", await bundle(config)],
      60_000,
    );
    expect(applied).toMatchObject({ code: 0 });
    const { stdout, stderr } = await promisify(execFile)(process.execPath, [await bundle(source)], { timeout: 60_000 });
    const promised = [...readFileSync(source, "utf8").matchAll(/console\.log\(.*\); \/\/ (.*)$/gm)].map(
      ([, line]) => line,
    );
    expect({ stderr, printed: stdout.trimEnd().split("\n") }).toEqual({ stderr: "", printed: promised });
  }
});

test("the client's bundle has not grown by accident", async () => {
  const { CLIENT_MINIFY } = await import(join(ROOT, "bin/client-minify.mjs"));
  const { output } = await build({
    cwd: ROOT,
    input: CLIENT["starlingdb/client"],
    platform: "browser",
    write: false,
    output: { format: "esm", comments: false, minify: CLIENT_MINIFY },
  });
  const sizeBytes = gzipSync(output[0].code).length;
  console.log(`starlingdb/client: ${sizeBytes} bytes`);
  // This guards against accidents, such as a large import. When the client outgrows it, set it to the
  // new size plus a tenth. Never shorten code to save bytes.
  expect(sizeBytes).toBeLessThanOrEqual(22_000);
});

/** Runs the Python program of docs/build/http.md in a bucket of its own, and compares its output with the page. */
async function checkPythonExample(firstNode: string, bucket: string): Promise<void> {
  const page = read("docs/build/http.md");
  const [, code = "", output] = /^```python\n(.*?)^```$.*?^```text\n(.*?)^```$/ms.exec(page) ?? [];
  const program = code
    .replace("http://127.0.0.1:7001", firstNode)
    .replace("http://127.0.0.1:7011", cluster.node("us").url)
    .replaceAll(/\bshop\b/g, bucket);
  const env = { ...process.env, no_proxy: "*" };
  const { stdout, stderr } = await promisify(execFile)("python3", ["-c", program], { env, timeout: 60_000 });
  expect({ stdout, stderr }).toEqual({ stdout: output, stderr: "" });
}

test("the Python example prints what its page shows", async () => {
  await checkPythonExample(cluster.node("eu").url, "python");
});

test("the Python example prints the same if its first node is down", async () => {
  const [port] = await freePorts(1);
  await checkPythonExample(`http://127.0.0.1:${port}`, "python-down");
});

test.each([
  ["the response to its batch is lost", "python-lost", 1],
  ["a node refuses its batch with level-not-met before it writes", "python-unmet", 2],
])("the Python example counts a sale once if %s", async (_, bucket, batchesAtProxy) => {
  let lost = 0;
  const proxy = createServer((incoming, outgoing) => {
    const { method, headers, url = "" } = incoming;
    if (bucket === "python-unmet" && url.startsWith("/v1/batch")) {
      lost++;
      incoming.resume();
      outgoing.writeHead(504, { "starling-node": "eu" }).end('{"type":"level-not-met","status":504}');
      return;
    }
    const forwarded = request(cluster.node("eu").url + url, { method, headers }, (response) => {
      if (url.startsWith("/v1/batch")) {
        lost++;
        response.resume();
        outgoing.destroy();
      } else response.pipe(outgoing.writeHead(response.statusCode ?? 502, response.headers));
    });
    incoming.pipe(forwarded.on("error", () => outgoing.destroy()));
  });
  const [port] = await freePorts(1);
  await new Promise<void>((resolve) => proxy.listen(port, "127.0.0.1", resolve));
  try {
    await checkPythonExample(`http://127.0.0.1:${port}`, bucket);
    // The example sends its batch twice, and avoids a node only after a broken connection.
    expect(lost).toBe(batchesAtProxy);
  } finally {
    proxy.close();
    proxy.closeAllConnections();
  }
});
