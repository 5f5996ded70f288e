import { existsSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { ANSWER_MS, json, RealCluster, until } from "./cluster.ts";
import { starlingWith } from "./command.ts";

/** With their values, the changes fill several files. */
const RECORDS = 4_000;
const archive = mkdtempSync(join(tmpdir(), "starling-archive-"));
let cluster: RealCluster;

beforeAll(async () => {
  // Only this test asks for backups.
  cluster = await RealCluster.make(["ap", "eu", "us"], `[backup]\nto = "${archive}"\nevery = "24d"\n`);
  await cluster.startAll();
  await cluster.founded();
});

afterAll(async () => {
  await cluster.stopAll();
  rmSync(archive, { recursive: true, force: true });
});

function filesIn(folder: string): string[] {
  const path = join(archive, "e2e", folder);
  return existsSync(path) ? readdirSync(path).sort() : [];
}

async function backUp(
  node: string,
  unreachable?: string,
): Promise<{ state: string; backup: { name: string; before: string | null } }> {
  const { code, stdout, stderr } = await starlingWith(
    { STARLING_NODE: cluster.node(node).url },
    ["backup", "now", "--json"],
    ANSWER_MS,
  );
  expect([code, stderr]).toEqual(unreachable ? [1, expect.stringContaining(`what ${unreachable} wrote`)] : [0, ""]);
  return JSON.parse(stdout);
}

test("a node that is killed in the middle of a backup leaves the archive whole, and another node goes on", async () => {
  await until("the first backup is there", async () => filesIn("manifest").length === 1, ANSWER_MS);
  const lines = Array.from({ length: RECORDS }, (_, i) =>
    JSON.stringify({ bucket: "b", key: `k${i}`, value: `${i} `.repeat(800) }),
  );
  const headers = { "content-type": "application/x-ndjson" };
  await fetch(`${cluster.node("eu").url}/v1/import`, { method: "POST", headers, body: lines.slice(0, 100).join("\n") });
  const first = await backUp("eu");
  expect(first.backup.before).toBe(filesIn("manifest")[0]?.replace(".json.gz", ""));

  await fetch(`${cluster.node("eu").url}/v1/import`, { method: "POST", headers, body: lines.join("\n") });
  const before = filesIn("log").length;
  await fetch(`${cluster.node("eu").url}/v1/backup`, json("POST", {}));
  await until("it stores files", async () => filesIn("log").length > before, ANSWER_MS);
  await cluster.kill("eu");
  const next = await backUp("us", "eu");
  expect(next).toMatchObject({
    state: "done",
    backup: { before: filesIn("manifest").at(-2)?.replace(".json.gz", "") },
  });
});

test("health and metrics tell when the newest backup was made", async () => {
  const { url } = cluster.node("ap");
  const { checks } = (await (await fetch(`${url}/cluster/health`)).json()) as {
    checks: { name: string; ok: boolean }[];
  };
  expect(checks).toContainEqual(expect.objectContaining({ name: "backup", ok: true }));
  expect(await (await fetch(`${url}/metrics`)).text()).toMatch(/^starling_backup_last_seconds \d{10}/m);
});
