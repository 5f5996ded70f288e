import { spawnSync } from "node:child_process";
import { existsSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { makeNode } from "../api/http/harness.ts";
import { finderOf } from "../api/http/traffic/operations.ts";
import { ROOT, readTree, type Source } from "../tidy/tree.ts";
import { callOf, PRELUDE } from "./openapi/calls.ts";
import { examplesIn } from "./openapi/examples.ts";

// Compiles the manual's requests with types that are generated from /openapi.json (docs/build/http.md, Generate a client).

const MODULES = join(ROOT, "test/e2e/openapi/node_modules");

const pageOf = (path: string, commands: readonly string[]): Source => ({
  path,
  text: ["```sh", ...commands.map((command) => `curl ${command.replace(" /", " localhost:7001/")}`), "```"].join("\n"),
});

/** The manual does these with the CLI. Each leaves out optional members. */
const USUAL = pageOf("usual", [
  `-X PUT /v1/roles/till --json '{"grants":[{"verb":"write","bucketPrefix":"shop"}]}'`,
  `-X PUT /v1/issuers/shop --json '{"url":"https://a.test","audiences":["shop"],"roles":["reader"]}'`,
  `-X PUT /v1/limits/ci --json '{"reads":100}'`,
  `-X PUT /cluster/homes/eu --json '{"buckets":["eu-"],"regions":{"eu":1},"shards":1}'`,
  `-X POST /v1/query --json '{"sql":"SELECT 1"}'`,
  `-X PUT /v1/tables/carts --json '{"bucket":"carts","columns":[{"name":"total","type":"integer","path":["total"]}]}'`,
]);

/** The compiler must refuse each of these. */
const WRONG = pageOf("wrong", [
  "-X GET /v1/nothing",
  "-X GET /v1/changes",
  "-X GET /v1/kv/b/k?colour=red",
  "-X GET /v1/kv/b?limit=many",
  "-X GET /v1/kv/b/k -H 'Colour: red'",
  `-X POST /v1/ops/b/k -d '{"ops":[]}'`,
  `-X POST /v1/ops/b/k --json '{"ops":[{"op":"square"}]}'`,
  `-X POST /v1/query --json '{"sql":"SELECT 1","colour":"red"}'`,
  `-X POST /v1/query --json '{}'`,
]);

/** The compiler's messages, by the index of the call. An error elsewhere has an index that no call has. */
function compile(document: string, calls: readonly string[]): Map<number, string> {
  const cwd = mkdtempSync(join(tmpdir(), "starling-openapi-"));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  const run = (script: string, args: string) =>
    spawnSync(process.execPath, [join(MODULES, script), ...args.split(" ")], { cwd, encoding: "utf8" });
  symlinkSync(MODULES, join(cwd, "node_modules"), "junction");
  writeFileSync(join(cwd, "openapi.json"), document);
  writeFileSync(join(cwd, "calls.mts"), [PRELUDE, ...calls].join("\n"));
  // Not `.d.ts`, which --skipLibCheck would leave unchecked.
  const generated = run("openapi-typescript/bin/cli.js", "openapi.json -o starling.ts");
  expect(generated.status, generated.stderr).toBe(0);
  const flags = "--noEmit --strict --skipLibCheck --target es2022 --module nodenext --pretty false";
  const { stdout } = run("typescript/bin/tsc", `${flags} calls.mts`);
  const firstLine = PRELUDE.split("\n").length + 1;
  const messages = stdout.split(/\n(?=\S)/).filter(Boolean);
  return new Map(messages.map((text) => [Number(/^calls\.mts\((\d+)/.exec(text)?.[1] ?? 0) - firstLine, text]));
}

test("a client that openapi-typescript generates compiles the manual's example requests", async ({ skip }) => {
  skip(!existsSync(MODULES), "needs: npm ci --prefix test/e2e/openapi");
  const document = await (await makeNode().call("GET", "/openapi.json")).text();
  const find = finderOf(JSON.parse(document));
  const manual = readTree().filter(({ path }) => /^(?:README|docs\/.*)\.md$/.test(path));
  const examples = [...manual, USUAL, WRONG].flatMap(examplesIn).map(({ request, ...place }) => ({
    ...place,
    ...(typeof request === "string" ? { why: request } : callOf(request, find)),
  }));
  const calls = examples.filter((example) => "code" in example);
  const errors = compile(
    document,
    calls.map(({ code }) => code),
  );

  const refused = [...errors].map(([index, message]) => ({ ...calls[index], message }));
  const wrong = refused.filter(({ page }) => page === WRONG.path);
  expect(refused.filter((one) => !wrong.includes(one))).toEqual([]);
  expect(wrong.map(({ line }) => line)).toEqual(examplesIn(WRONG).map(({ line }) => line));
  expect(calls.filter(({ page }) => page.endsWith(".md")).length).toBeGreaterThan(70);
  expect(examples.flatMap((one) => ("why" in one ? `${one.page}: ${one.why}` : []))).toMatchInlineSnapshot(`
    [
      "docs/build/http.md: the body is not JSON: {"ops":[…]}",
      "docs/build/http.md: a program computes the request of urlopen()",
      "docs/build/users.md: not the main API: http://127.0.0.1:7010/token",
      "docs/build/writes.md: a program computes the request of fetch()",
      "docs/protocols/key-server.md: not the main API: http://127.0.0.1:11371/pks/forget",
      "docs/protocols/services.md: not the main API: http://127.0.0.1:8500/v1/agent/service/register",
      "docs/protocols/services.md: not the main API: http://127.0.0.1:8500/v1/agent/check/pass/service:web-1",
      "docs/protocols/services.md: not the main API: http://127.0.0.1:8500/v1/health/service/web",
      "docs/start/coming-from.md: not the main API: http://HOST:5984/DB/_all_docs",
    ]
  `);
});
