import { Client } from "pg";
import { afterAll, beforeAll, expect, it } from "vitest";
import { Shop } from "./shop.ts";

// Questions about Postgres' own tables, in the manner of clients that can't be installed here. test/e2e/postgres-clients.test.ts
// has those that can.

let shop: Shop;
let client: Client;

beforeAll(async () => {
  shop = await Shop.open();
  client = new Client({ host: "127.0.0.1", port: await shop.serve(), user: "me" });
  await client.connect();
});
afterAll(async () => {
  await client?.end();
  await shop?.close();
});

it("Npgsql: types by number, and lists behind what they are lists of", async () => {
  const { rows } = await client.query(`
    SELECT ns.nspname, t.oid, t.typname, t.kind, t.typnotnull, t.element
    FROM (
      SELECT typ.oid, typ.typnamespace, typ.typname, typ.typnotnull,
        CASE WHEN proc.proname = 'array_recv' THEN 'a' ELSE typ.typtype END AS kind, -- lists are base types, too
        CASE WHEN proc.proname = 'array_recv' THEN typ.typelem
             WHEN typ.typtype = 'r' THEN rngsubtype
             WHEN typ.typtype = 'm' THEN (SELECT rngtypid FROM pg_range WHERE rngmultitypid = typ.oid) END AS element
      FROM pg_type AS typ
      LEFT JOIN pg_class AS cls ON (cls.oid = typ.typrelid)
      LEFT JOIN pg_proc AS proc ON proc.oid = typ.typreceive
      LEFT JOIN pg_range ON (pg_range.rngtypid = typ.oid)
    ) AS t
    JOIN pg_namespace AS ns ON (ns.oid = typnamespace)
    WHERE kind IN ('b', 'a') ORDER BY CASE WHEN kind = 'b' THEN 0 ELSE 1 END;`);
  const found = (name: string): unknown => rows.find(({ typname }) => typname === name);
  const same = { nspname: "pg_catalog", typnotnull: false };
  expect(found("float8")).toEqual({ ...same, oid: "701", typname: "float8", kind: "b", element: null });
  expect(found("_text")).toEqual({ ...same, oid: "1009", typname: "_text", kind: "a", element: "25" });
  const last =
    "SELECT pg_type.oid, enumlabel FROM pg_enum JOIN pg_type ON pg_type.oid = enumtypid ORDER BY oid, enumsortorder";
  expect((await client.query(last)).rows).toEqual([]);
});

it("Grafana: tables on the way that the settings tell, with names as SQL needs them", async () => {
  const { rows } = await client.query(`
    SELECT quote_ident(table_name) AS "table" FROM information_schema.tables
    WHERE quote_ident(table_schema) NOT IN ('information_schema', 'pg_catalog') AND quote_ident(table_schema) IN (
      SELECT CASE WHEN trim(s[i]) = '"$user"' THEN user ELSE trim(s[i]) END
      FROM generate_series(1, array_upper(string_to_array(current_setting('search_path'), ','), 1)) AS i,
        string_to_array(current_setting('search_path'), ',') s)`);
  expect(rows).toEqual([{ table: "shop" }, { table: "secret" }]);
  expect((await client.query(`SELECT quote_ident('Ab"c') AS q`)).rows).toEqual([{ q: '"Ab""c"' }]);
});

it("Grafana: the columns of a table, whose name may have a schema", async () => {
  const count = async (table: string): Promise<number | null> => {
    const parts = `parse_ident('${table}')`;
    const text = `SELECT column_name FROM information_schema.columns WHERE CASE array_length(${parts}, 1)
      WHEN 2 THEN table_schema = (${parts})[1] AND table_name = (${parts})[2] ELSE table_name = (${parts})[1] END`;
    return (await client.query(text)).rowCount;
  };
  for (const table of ["shop", "public.SHOP", '"public" . "shop"']) expect(await count(table)).toBe(9);
  for (const table of ["other.shop", '"public.shop"']) expect(await count(table)).toBe(0);
  await expect(count("shop.")).rejects.toThrow("not a valid identifier");
});

it("psycopg 3: a type by its name, beside columns that are called alike", async () => {
  const text = "SELECT oid, oid::regtype::text AS name FROM pg_type WHERE oid = to_regtype($1)";
  expect((await client.query(text, ["float8"])).rows).toEqual([{ oid: "701", name: "float8" }]);
  const tables = "SELECT oid::regclass AS name FROM pg_class WHERE oid = 'public.shop'::regclass";
  expect((await client.query(tables)).rows).toEqual([{ name: "shop" }]);
});

it("columns of many tables are no statement that is too long", async () => {
  const text = "SELECT count(*) AS n FROM information_schema.columns JOIN pg_attribute ON attname = column_name";
  expect((await client.query(text)).rows).toEqual([{ n: "36" }]);
});
