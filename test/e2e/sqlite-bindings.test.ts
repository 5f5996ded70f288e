import { execFileSync, spawnSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, dirname, join } from "node:path";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";
import { freePorts, json, MAIN, RealCluster, until } from "./cluster.ts";
import { type DevCluster, freeBase, startDev } from "./dev-cluster.ts";

// A node works with each of the two bindings of SQLite.

const folder = mkdtempSync(join(tmpdir(), "starling-versions-"));
afterAll(() => {
  vi.unstubAllEnvs();
  rmSync(folder, { recursive: true, force: true });
});

/** Its file, in a checkout and in the package. */
const NO_BINARY = `const { dlopen } = process;
process.dlopen = (module, file, ...more) => {
  if (/node_sqlite3|native.linux/.test(file)) throw new Error("no binary for this machine");
  return dlopen.call(process, module, file, ...more);
};`;

/** No process that starts from here on can load sqlite3's binary. */
function withoutBinary(): void {
  const preloaded = join(folder, "no-binary.cjs");
  writeFileSync(preloaded, NO_BINARY);
  vi.stubEnv("NODE_OPTIONS", `--require ${preloaded}`);
}

interface Answer {
  readonly status: number;
  readonly rows?: readonly unknown[];
  readonly type?: string;
}

async function ask(url: string, sql: string): Promise<Answer> {
  const response = await fetch(`${url}/v1/query`, json("POST", { sql }));
  return { status: response.status, ...((await response.json()) as object) };
}

async function declareShop(url: string): Promise<void> {
  for (const [key, qty] of [["pears", 3] as const, ["plums", 4] as const])
    expect((await fetch(`${url}/v1/kv/shop/${key}`, json("PUT", { qty }))).status).toBe(204);
  const table = { bucket: "shop", columns: [{ name: "qty", type: "integer", path: ["qty"] }], indexes: [] };
  expect((await fetch(`${url}/v1/tables/shop`, json("PUT", table))).ok).toBe(true);
}

const SUM = "SELECT count(*) AS n, sum(qty) AS all_of_them FROM shop";
const hasSum = (url: string) => (): Promise<boolean> =>
  ask(url, SUM).then(({ rows }) => JSON.stringify(rows) === "[[2,7]]");

const hasPsql = spawnSync("psql", ["--version"]).status === 0;

function itServes(): void {
  let cluster: RealCluster;
  let port = 0;
  beforeAll(async () => {
    cluster = await RealCluster.make(["eu"], { secured: false });
    [port = 0] = await freePorts(1);
    await cluster.startAll({ STARLING_POSTGRES_BIND: `127.0.0.1:${port}` });
    await declareShop(cluster.node("eu").url);
  });
  afterAll(() => cluster.stopAll());

  test("a node answers GET and SQL with what was PUT", async () => {
    const { url } = cluster.node("eu");
    expect(await (await fetch(`${url}/v1/kv/shop/pears`)).json()).toEqual({ qty: 3 });
    await until("SQL answers", hasSum(url), 60_000);
  });

  test.skipIf(!hasPsql)("a node answers psql (skipped without it)", async () => {
    await until("SQL answers", hasSum(cluster.node("eu").url), 60_000);
    const args = ["-X", "-A", "-t", "-h", "127.0.0.1", "-p", String(port), "-U", "any", "-d", "any", "-c", SUM];
    expect(execFileSync("psql", args, { encoding: "utf8" })).toBe("2|7\n");
  });
}

describe("with the binary of sqlite3", itServes);

describe("without that binary", () => {
  beforeAll(withoutBinary);
  itServes();

  describe("npm start", () => {
    let dev: DevCluster;
    beforeAll(async () => {
      // npm runs what PATH has.
      vi.stubEnv("PATH", [dirname(process.execPath), process.env.PATH].join(delimiter));
      const args = ["start", "--silent", "--", "--data", join(folder, "data"), "--ports", String(await freeBase())];
      dev = await startDev("npm", args);
    });
    afterAll(async () => {
      dev.child.kill("SIGTERM");
      await dev.ended;
    });

    test("runs the tour, and SQL answers in each region", async () => {
      const [eu = ""] = dev.urls;
      const tour = [MAIN, "tour", "--limit", "400", "--json", "--node", eu];
      expect(JSON.parse(execFileSync(process.execPath, tour, { encoding: "utf8" }))).toMatchObject({ ok: true });
      await declareShop(eu);
      for (const url of dev.urls) await until("SQL answers", hasSum(url), 60_000);
    });

    test("bounds what a statement takes, and others go on", async () => {
      const [eu = ""] = dev.urls;
      const endless = "WITH RECURSIVE a(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM a) SELECT";
      const bounded = Promise.all([
        ask(eu, `${endless} count(*) FROM a`),
        ask(eu, `${endless} printf('%.*c', 1000, 'a') FROM a`),
        ask(eu, "SELECT 1; ATTACH 'x' AS x"),
      ]);
      expect(await hasSum(eu)()).toBe(true);
      expect((await bounded).map(({ type = "" }) => type.split(/[/:]/).at(-1))).toEqual([
        "query-too-long",
        "too-many-rows",
        "bad-sql",
      ]);
      expect(await hasSum(eu)()).toBe(true);
    });
  });
});
