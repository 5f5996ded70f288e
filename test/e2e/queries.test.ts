import { afterAll, beforeAll, expect, test } from "vitest";
import { connect } from "../../src/client/index.ts";
import { live, query } from "../../src/client/query.ts";
import { json, RealCluster } from "./cluster.ts";

// Tables of real nodes in two regions.

let cluster: RealCluster;

beforeAll(async () => {
  cluster = await RealCluster.make(["eu", "us"]);
  await cluster.startAll();
});
afterAll(() => cluster.stopAll());

async function must(answer: Promise<Response>): Promise<Response> {
  const response = await answer;
  if (!response.ok) throw new Error(`${response.status}: ${await response.text()}`);
  return response;
}

const LARGE = "9007199254740993";
/** Fewer are not worth a process. */
const MANY = 5_000;
/** A busy machine takes its time: this is for what hangs. */
const PATIENCE = { timeout: 60_000 };
const LINES = { "content-type": "application/x-ndjson" };

test("a table has the records that were there, whatever they are, with all digits of their numbers", async () => {
  const { url } = cluster.node("eu");
  const put = (path: string, text: string) => must(fetch(`${url}/v1/kv/things/${path}`, json("PUT", JSON.parse(text))));
  const lines = Array.from({ length: MANY }, (_, n) =>
    JSON.stringify({ bucket: "things", key: `p${n}`, value: { n } }),
  );
  await must(fetch(`${url}/v1/import`, { method: "POST", headers: LINES, body: `${lines.join("\n")}\n` }));
  await put("soon-over?ttl=1h", '{"n":-1}');
  const headers = { "content-type": "application/json" };
  await must(fetch(`${url}/v1/kv/things/large`, { method: "PUT", headers, body: LARGE }));
  await must(fetch(`${url}/v1/ops/things/count`, json("POST", { ops: [{ op: "increment", by: 7 }] })));
  await cluster.network({ cut: [["eu", "us"]] });
  for (const [n, node] of cluster.nodes.entries())
    await must(fetch(`${node.url}/v1/kv/things/torn`, json("PUT", { n: MANY + n })));
  await cluster.network({});
  await cluster.converged();
  const columns = [
    { name: "n", type: "integer", path: ["n"] },
    { name: "whole", type: "integer", path: [] },
  ];
  await must(fetch(`${url}/v1/tables/things`, json("PUT", { bucket: "things", columns, indexes: [["n"]] })));
  for (const node of cluster.nodes) {
    const starling = connect({ nodes: [node.url] });
    const ask = (sql: string) => query(starling, sql).catch(() => []);
    await expect
      .poll(() => ask("SELECT count(*) AS n, sum(conflict) AS torn FROM things"), PATIENCE)
      .toEqual([{ n: MANY + 4, torn: 1 }]);
    expect(await ask("SELECT key, whole, whole + 1 AS more FROM things WHERE whole IS NOT NULL")).toEqual([
      { key: "count", whole: 7, more: 8 },
      { key: "large", whole: LARGE, more: "9007199254740994" },
    ]);
    expect(await ask(`SELECT n, expires > 0 AS ends FROM things WHERE n < 0 OR n >= ${MANY} ORDER BY n`)).toEqual([
      { n: -1, ends: 1 },
      { n: MANY + 1, ends: null },
    ]);
    for (const n of [2 ** 31 - 1, 2 ** 31, -(2 ** 31) - 1, 2 ** 53 - 1]) {
      const sql = (x: unknown) => `SELECT ${x} / 1000 AS s, ${x} || '' AS text, cast('3' AS text) < ${x} AS sorts`;
      expect(await query(starling, sql("?1"), [n])).toEqual(await ask(sql(n)));
    }
    await expect(query(starling, 'SELECT sum("whoel") FROM things')).rejects.toThrow("no such column: whoel");
    expect(
      await ask('SELECT "whole" AS "hole", "text" AS kind FROM things WHERE key = "count" ORDER BY "hole"'),
    ).toEqual([{ hole: 7, kind: "text" }]);
    // Else the slower way was taken.
    expect(cluster.log(node.name)).not.toContain("queries.copies-refused");
  }
});

test("a live query goes on at another node, and tells what it missed", async () => {
  const [eu, us] = cluster.nodes.map(({ url }) => url) as [string, string];
  const put = (url: string, key: string) => must(fetch(`${url}/v1/kv/shop/${key}`, json("PUT", { n: 1 })));
  await put(eu, "before");
  await must(fetch(`${eu}/v1/tables/shop`, json("PUT", { bucket: "shop", columns: [], indexes: [] })));
  for (const url of [eu, us])
    await expect
      .poll(() => query(connect({ nodes: [url] }), "SELECT key FROM shop").catch(() => null), PATIENCE)
      .toHaveLength(1);
  const told: string[][] = [];
  const stop = new AbortController();
  const listening = (async () => {
    const rows = live<{ key: string }>(connect({ nodes: [us, eu] }), "SELECT key FROM shop", [], {
      signal: stop.signal,
    });
    for await (const { changes } of rows) told.push(changes.map(({ change, row }) => `${change} ${row.key}`));
  })();
  await expect.poll(() => told, PATIENCE).toEqual([["insert before"]]);
  await put(eu, "arrives");
  await expect.poll(() => told.at(-1), PATIENCE).toEqual(["insert arrives"]);
  await cluster.kill("us");
  await put(eu, "missed");
  await expect.poll(() => told.slice(2).flat(), PATIENCE).toEqual(["insert missed"]);
  stop.abort();
  await listening;
});
