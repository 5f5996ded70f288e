import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { RealCluster, type RealNode, until } from "./cluster.ts";
import { starlingWith } from "./command.ts";

let cluster: RealCluster;
let node: RealNode;
let file = "";
let before = "";

beforeAll(async () => {
  cluster = await RealCluster.make(["eu"], '[limits]\nvalue_bytes = "1KiB"\n');
  node = await cluster.start("eu");
  file = join(cluster.dir, "eu.toml");
  before = readFileSync(file, "utf8");
});
afterAll(() => cluster.stopAll());

const write = async (bytes: number, headers: Record<string, string> = {}): Promise<number> => {
  const put = { method: "PUT", body: "x".repeat(bytes), headers: { "content-type": "text/plain", ...headers } };
  return (await fetch(`${node.url}/v1/kv/b/k`, put)).status;
};
const reload = (...more: string[]) => starlingWith({ STARLING_NODE: node.url }, ["reload", ...more], 30_000);

test("a running node takes over its changed file, by command and by SIGHUP; a wrong value changes nothing", async () => {
  const origin = { origin: "https://app.example.com" };
  expect([await write(2_000), await write(10, origin)]).toEqual([413, 403]);
  const changed = before
    .replace('"1KiB"', '"4KiB"')
    .replace("[gossip]", 'allowed_origins = ["https://app.example.com"]\n[gossip]')
    .replace('region = "eu"\ndata', 'region = "eu"\nzone = "b"\ndata');
  writeFileSync(file, changed);
  const { code, stdout } = await reload("--json");
  expect([code, JSON.parse(stdout)]).toEqual([
    1,
    {
      node: "eu",
      changed: [
        { name: "client.allowed_origins", before: "", after: "https://app.example.com" },
        { name: "limits.value_bytes", before: "1KiB", after: "4KiB" },
      ],
      waiting: [{ name: "node.zone", before: "", after: "b" }],
      incomplete: [expect.stringContaining("node.zone keeps its old value")],
    },
  ]);
  expect([await write(2_000), await write(10, origin)]).toEqual([204, 204]);

  writeFileSync(file, changed.replace('"4KiB"', '"8KiB"').replace('zone = "b"', 'colour = "red"'));
  const refused = await reload();
  expect([refused.code, refused.stderr]).toEqual([4, expect.stringContaining("there is no setting node.colour")]);
  cluster.signal("eu", "SIGHUP");
  await until("the log says why", async () => cluster.log("eu").includes("node.not-reloaded"), 10_000);
  expect(await write(5_000)).toBe(413);

  writeFileSync(file, changed.replace('"4KiB"', '"8KiB"'));
  cluster.signal("eu", "SIGHUP");
  await until("the new limit holds", async () => (await write(5_000)) === 204, 10_000);
  const audit = await (await fetch(`${node.url}/v1/audit`)).text();
  expect(audit).toContain('"what":"settings.reload","by":"SIGHUP","changed":["limits.value_bytes: 4KiB → 8KiB"]');
});

test("the texts of an application are set from a file, and printed as they came; a wrong file is named", async () => {
  await cluster.founded();
  const run = (...args: string[]) => starlingWith({ STARLING_NODE: node.url }, ["config", "text", ...args], 30_000);
  const path = join(cluster.dir, "access.yaml");
  const text = "# Who may enter\nadmins: [ada]\n";
  writeFileSync(path, text);
  expect(await run("set", "access", path, "--if-version", "0", "--reason", "a shop")).toMatchObject({ code: 0 });
  expect(await run("get", "access")).toMatchObject({ code: 0, stdout: text });
  writeFileSync(path, "admins: [ada\nnext: 1\n");
  expect(await run("set", "access", path)).toMatchObject({
    code: 4,
    stderr: expect.stringContaining("line 2, column 1"),
  });
  expect((await run("history", "access")).stdout).toMatch(/access\t\d+\tyaml\t.*a shop/);
  expect(await run("rm", "access")).toMatchObject({ code: 0 });
  expect(await run("get", "access")).toMatchObject({ code: 3 });
});
