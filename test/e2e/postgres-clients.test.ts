import { execFile } from "node:child_process";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import pg from "pg";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { ClientRecord, versionOf } from "./client-record.ts";
import { ANSWER_MS, freePorts, json, RealCluster, until } from "./cluster.ts";
import { missing } from "./faults.ts";

// Clients of Postgres as people have them, without special settings, at a real node.

const ROWS = [
  { name: "ale", price: 2.5, qty: 4, hot: false, country: "NO" },
  { name: "Bun", price: 4, qty: 6, hot: true, country: "NO" },
  { name: "cake", price: 6, qty: 18, hot: true, country: "SE" },
  { name: "dip", price: 8, qty: 20, hot: false, country: "SE" },
  { name: "egg", country: "DK" },
];
const TYPES = { name: "text", price: "real", qty: "integer", hot: "boolean", country: "text" };

let cluster: RealCluster;
let port = 0;

beforeAll(async () => {
  cluster = await RealCluster.make(["eu"], { secured: false });
  [port = 0] = await freePorts(1);
  const { url } = await cluster.start("eu", { STARLING_POSTGRES_BIND: `127.0.0.1:${port}` });
  const put = async (path: string, body: unknown): Promise<boolean> => (await fetch(url + path, json("PUT", body))).ok;
  for (const [i, row] of ROWS.entries())
    await until("a record is written", () => put(`/v1/kv/shop/p${i + 1}`, row), ANSWER_MS);
  const columns = Object.entries(TYPES).map(([name, type]) => ({ name, type, path: [name] }));
  // One of them has a name that SQL keeps for itself.
  for (const table of ["shop", "order"])
    await until(
      "a table is declared",
      () => put(`/v1/tables/${table}`, { bucket: "shop", columns, indexes: [] }),
      ANSWER_MS,
    );
  const isBuilt = async (): Promise<boolean> => {
    const { tables } = (await (await fetch(`${url}/v1/tables`)).json()) as { tables: { state: string }[] };
    return tables.length === 2 && tables.every(({ state }) => state === "ready");
  };
  await until("the tables are built", isBuilt, ANSWER_MS);
});
afterAll(() => cluster?.stopAll());

/** What each check is called in docs/protocols/clients.md. */
const CHECKS = {
  tables: "lists tables",
  columns: "lists columns",
  keys: "knows the primary key",
  types: "types of columns",
  parameters: "parameters",
  averages: "prepared statements",
  lists: "`= ANY` with a list",
  savepoints: "savepoints",
  parts: "results in parts",
  completes: "Tab completes names",
  sent: "numbers, booleans and UUIDs as parameters",
  dates: "dates as parameters",
};
type Check = keyof typeof CHECKS;

const EXPECTED: Readonly<Record<Check, unknown>> = {
  tables: ["order", "shop"],
  columns: expect.arrayContaining([expect.stringMatching(/^price (?:double.precision|float8|float64)$/i)]),
  keys: ["key"],
  types: ["dip", 8, "20", false],
  parameters: ["Bun", "cake"],
  // The first is a whole number, the second isn't.
  averages: [7, 3.25],
  lists: ["ale", "Bun"],
  savepoints: [1],
  parts: 5,
  completes: "shop",
  sent: ["3", "2.5", "True", "a", "-12345.678", "00000000-0000-0000-0000-000000000005", "None"],
  dates: null,
};

interface Got {
  readonly version: string;
  readonly got: Readonly<Partial<Record<Check, unknown>>>;
}

interface Kind {
  readonly name: string;
  /** Programs and files, with the package that has them: Debian's, but for postgres.js. */
  readonly needs: Readonly<Record<string, string>>;
  readonly checks: readonly Check[];
  /** Refused by name, with what is said. */
  readonly lacks?: Readonly<Partial<Record<Check, string>>>;
  ask(): Promise<Got>;
}

const run = promisify(execFile);
const program = (name: string): string => fileURLToPath(new URL(`postgres/${name}`, import.meta.url));

const PACKAGES = "/usr/lib/python3/dist-packages";
const BASIC = ["tables", "types", "parameters", "averages", "lists", "savepoints"] as const;

/** Debian's own Python finds Debian's packages. */
const python = (
  client: string,
  name: string,
  debian: string,
  checks: readonly Check[],
  lacks: Kind["lacks"] = {},
): Kind => ({
  name,
  needs: { "/usr/bin/python3": "python3", ...(client !== "psql" && { [`${PACKAGES}/${client}`]: debian }) },
  checks,
  lacks,
  ask: async () => JSON.parse((await run("/usr/bin/python3", [program("ask.py"), client, String(port)])).stdout) as Got,
});

const JDBC = "/usr/share/java/postgresql.jar";

const CLIENTS: readonly Kind[] = [
  {
    ...python("psql", "psql", "", ["tables", "columns", "keys", "types", "savepoints", "completes"]),
    needs: { "/usr/bin/python3": "python3", psql: "postgresql-client" },
  },
  {
    name: "JDBC (pgjdbc)",
    needs: { [JDBC]: "libpostgresql-jdbc-java", javac: "default-jdk-headless" },
    checks: [...BASIC, "columns", "keys", "parts"],
    ask: async () => JSON.parse((await run("java", ["-cp", JDBC, program("Ask.java"), String(port)])).stdout) as Got,
  },
  python("psycopg2", "psycopg2", "python3-psycopg2", BASIC, { parts: "DECLARE" }),
  python("psycopg", "psycopg 3", "python3-psycopg", [...BASIC, "parts", "sent"], { dates: "send it as a text" }),
  python("asyncpg", "asyncpg", "python3-asyncpg", [...BASIC, "parts"]),
  python("sqlalchemy", "SQLAlchemy", "python3-sqlalchemy", [
    "tables",
    "columns",
    "keys",
    "types",
    "parameters",
    "savepoints",
  ]),
  python("pandas", "pandas", "python3-pandas", ["tables", "columns", "parameters"]),
  { name: "node-postgres", needs: {}, checks: BASIC, ask: nodePostgres },
  {
    name: "postgres.js",
    // A client that is tried, and nothing that we build on: .ci/run installs it.
    needs: {
      [fileURLToPath(new URL("../../node_modules/postgres", import.meta.url))]: "npm install --no-save postgres",
    },
    checks: [...BASIC, "parts"],
    ask: async () => JSON.parse((await run(process.execPath, [program("ask.mjs"), String(port)])).stdout) as Got,
  },
];

for (const { name, needs, checks, lacks = {}, ask } of CLIENTS) {
  const lacking = missing(...Object.keys(needs));
  if (lacking) console.warn(`${name} is skipped: ${lacking} missing (packages: ${Object.values(needs).join(", ")})`);
  const record = new ClientRecord({ of: "Postgres", name });
  describe.skipIf(lacking !== "")(name, () => {
    let got: Got["got"] = {};
    beforeAll(async () => {
      ({ version: record.version, got } = await ask());
    });
    it.each(checks)("%s", (check) => {
      expect(got[check]).toEqual(EXPECTED[check]);
      record.works(CHECKS[check]);
    });
    it.each(Object.entries(lacks))("%s: refused by name", (check, said) => {
      expect(got[check as Check]).toEqual({ error: expect.stringContaining(said) });
      record.lacks(CHECKS[check as Check]);
    });
  });
}

const ALL_TABLES = "SELECT table_name FROM information_schema.tables WHERE table_schema = 'public' ORDER BY 1";
const COUNTRIES = [...Array<string>(8).fill("SE"), "NO"];

async function nodePostgres(): Promise<Got> {
  const client = new pg.Client({ host: "127.0.0.1", port, user: "me" });
  await client.connect();
  const ask = async (text: string, values: unknown[] = []): Promise<unknown[]> =>
    (await client.query({ text, values, name: text.slice(0, 60), rowMode: "array" })).rows.map((row: unknown[]) =>
      row.length > 1 ? row : row[0],
    );
  try {
    const [types] = await ask("SELECT name, price, qty, hot FROM shop WHERE key = 'p4'");
    const wanted = "hot = $1 AND qty * 2 > $2 AND coalesce(price, 0) >= $3 ORDER BY key LIMIT $4";
    const parameters = await ask(`SELECT name FROM shop WHERE ${wanted}`, [true, 10, 3, 5]);
    const averages: unknown[] = [];
    for (const country of COUNTRIES)
      averages.push(...(await ask("SELECT avg(price) FROM shop WHERE country = $1", [country])));
    const lists = await ask("SELECT name FROM shop WHERE country = ANY($1) ORDER BY key", [["NO"]]);
    for (const text of ["BEGIN", "SAVEPOINT a"]) await client.query(text);
    await expect(client.query("SELECT * FROM nowhere")).rejects.toThrow("no such table");
    await client.query("ROLLBACK TO a");
    const savepoints = (await ask("SELECT 1")).map(Number);
    await client.query("COMMIT");
    const got = { tables: await ask(ALL_TABLES), types, parameters, averages: averages.slice(-2), lists, savepoints };
    return { version: versionOf("pg"), got };
  } finally {
    await client.end();
  }
}
