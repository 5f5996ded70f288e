import { describe, expect, it } from "vitest";
import { connect, type Options } from "../../../src/client/index.ts";
import { live, query } from "../../../src/client/query.ts";
import { ofNode } from "../../client/recording.ts";
import { clientAt } from "../../cluster/placement/records-kit.ts";
import { withTables } from "../../cluster/placement/tables-kit.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { setHome } from "../../sim/homes.ts";

/** The queries of each phase. The full size is `SESSION_QUERIES=1000`. */
const QUERIES = Number(process.env.SESSION_QUERIES ?? 24);
const SQL = { sql: "SELECT * FROM t" };
const HOME = { buckets: ["b"], regions: { eu: 2, us: 1 }, shards: 2 };

type Session = { readonly "starling-session"?: string };

async function write(
  c: SimCluster,
  node: string,
  path: string,
  value: number,
  session: Session = {},
): Promise<Session> {
  const { status, headers } = await clientAt(c, node)(`PUT /v1/kv/${path}?w=node`, value, session);
  expect(status).toBeLessThan(300);
  return { "starling-session": headers.get("starling-session") ?? "" };
}

describe.each(["without a home", "in a home"])("a query %s", (where) => {
  const place = async (c: SimCluster): Promise<void> => (where === "in a home" ? setHome(c, "eu", HOME) : undefined);

  it(
    "sees the preceding write of its session at any node, also while another region is cut off",
    () =>
      withTables(1, { eu: 3, us: 1 }, async (kit, c) => {
        await place(c);
        await kit.declare();
        let session: Session = {};
        let value = 0;
        const seenAmong = async (nodes: readonly string[]): Promise<number> => {
          let seen = 0;
          for (let i = 0; i < QUERIES; i++) {
            const [writer = "", reader = ""] = [i, Math.floor(i / nodes.length)].map((n) => nodes[n % nodes.length]);
            const key = `k${i % 7}`;
            session = await write(c, writer, `b/${key}`, ++value, session);
            if ((await kit.ask(reader, SQL.sql, session))[key] === value) seen += 1;
          }
          return seen;
        };
        expect(await seenAmong(c.names)).toBe(QUERIES);
        c.cutRegion("us");
        expect(await seenAmong(["eu1", "eu2", "eu3"])).toBe(QUERIES);
        for (const node of ["eu1", "eu2", "eu3"]) {
          session = await write(c, "eu1", "b/live", ++value, session);
          const watched = await kit.watch(node, SQL.sql, session);
          await c.until(() => watched.history.length > 0, 1_000, "the snapshot has arrived");
          expect(watched.history[0]?.live).toBe(value);
        }
      }),
    600_000,
  );

  it("doesn't wait for a table's change after a write to another bucket, and refuses a session that can't be met", () =>
    withTables(2, { eu: 2, us: 1 }, async (kit, c) => {
      await place(c);
      await kit.declare();
      const elsewhere = await write(c, "eu1", "other/k", 1);
      for (const node of c.names) expect(await kit.ask(node, SQL.sql, elsewhere)).toEqual({});

      c.cutRegion("us");
      await c.kernel.sleep(10_000);
      const session = await write(c, "us1", "b/k", 1);
      expect(await kit.ask("us1", SQL.sql, session)).toEqual({ k: 1 });
      const ask = (parameters: string, headers = session) =>
        clientAt(c, "eu1")(`POST /v1/query${parameters}`, SQL, headers);
      for (const parameters of ["", "?live", "?r=session&timeoutMs=0"])
        expect(await ask(parameters)).toMatchObject({ status: 504, json: { type: "session-not-met" } });
      expect((await ask("?r=node")).json.rows).toEqual([]);
      expect((await ask("?r=quorum")).json.type).toBe("bad-level");
      expect((await ask("?r=session", {})).json.type).toBe("no-session");
      expect((await ask("", { "starling-session": "x" })).json.type).toBe("bad-session");
      const waiting = ask("?timeoutMs=30000");
      c.heal();
      expect((await waiting).json.rows).toEqual([["k", "1"]]);
    }));
});

it("the client's queries accept older rows only with evenIfOlder", async () => {
  const paths: string[] = [];
  const send: NonNullable<Options["fetch"]> = async (url, init) => {
    const path = String(url).slice("http://eu".length);
    paths.push(path);
    expect(new Headers(init?.headers).get("starling-session")).toBe("s");
    if (!path.includes("r=node")) return ofNode(Response.json({ type: "session-not-met" }, { status: 504 }));
    const result = JSON.stringify({ columns: [], rows: [] });
    return ofNode(new Response(path.includes("live") ? `event: snapshot\ndata: ${result}\n\n` : result));
  };
  const options = { nodes: ["http://eu"], session: "s", fetch: send };
  const [strict, lenient] = [connect(options), connect({ ...options, evenIfOlder: true })];
  await expect(query(strict, "SELECT")).rejects.toMatchObject({ slug: "session-not-met" });
  await expect(query(lenient, "SELECT", [], { evenIfOlder: false })).rejects.toMatchObject({ status: 504 });
  paths.length = 0;
  expect(await query(strict, "SELECT", [], { evenIfOlder: true })).toEqual([]);
  expect(paths).toEqual(["/v1/query?timeoutMs=200", "/v1/query?r=node"]);
  expect(await query(lenient, "SELECT")).toEqual([]);
  const results = live(lenient, "SELECT");
  expect((await results.next()).value).toEqual({ rows: [], changes: [] });
  await results.return();
});
