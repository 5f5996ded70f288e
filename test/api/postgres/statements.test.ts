import { Client } from "pg";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { Shop, WHOLE } from "./shop.ts";

// What node-postgres gets from the listener, with SQLite behind it. Rows are what PostgreSQL 15 answers to the same statements.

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

const ask = async (text: string, values: unknown[] = [], name?: string): Promise<unknown[][]> =>
  (await client.query({ text, values, rowMode: "array", ...(name !== undefined && { name }) })).rows;
const names = async (text: string, values: unknown[] = []): Promise<string> =>
  (await ask(`SELECT name FROM shop WHERE ${text}`, values)).flat().join(" ");

it("fold ignores case and accents", async () => {
  expect(await names("fold(name) LIKE '%' || fold($1) || '%'", ["BÜN"])).toBe("Bun");
});

it("EXPLAIN QUERY PLAN shows SQLite's plan, and other forms of EXPLAIN name it", async () => {
  const plan = "EXPLAIN QUERY PLAN SELECT name::text FROM shop WHERE key =";
  for (const rows of [await ask(`${plan} 'p1'`), await ask(`${plan} $1`, ["p1"], "plan")])
    expect(rows.map((row) => row[2])).toEqual(["SEARCH shop USING PRIMARY KEY (key=?)"]);
  await expect(ask("EXPLAIN ANALYZE SELECT 1")).rejects.toThrow("EXPLAIN QUERY PLAN");
});

describe("a parameter is what its place asks for", () => {
  it.each([
    ["price > $1", [4], "cake dip"],
    ["hot = $1", [true], "Bun cake"],
    ["$1 = hot", ["f"], "ale dip"],
    ["hot IS NOT DISTINCT FROM $1", [true], "Bun cake"],
    ["qty * 2 > $1", [10], "Bun cake dip"],
    ["price * qty > $1 AND qty < $2", [10, 100], "Bun cake"],
    ["coalesce(price, 0) >= $1", [3], "Bun cake dip"],
    ["coalesce(price, $2) >= $1", [7, 100], "dip egg"],
    ["qty + 0 IN ($1, $2)", [4, 6], "ale Bun"],
    ["qty + 0 BETWEEN $1 AND $2", [5, 20], "Bun cake"],
    ["qty = $1", [WHOLE], "dip"],
    ["qty % $1 = 0 AND qty < 100", [3], "Bun cake"],
    ["lower(name) = $1", ["bun"], "Bun"],
    ["($1::text IS NULL OR country = $1)", ["NO"], "ale Bun"],
    ["price > $1 OR qty > $1 * 100000", [7], "dip"],
    ["CASE country WHEN $1 THEN price ELSE $2 END > $3", ["NO", 9, 3], "Bun cake dip egg"],
    ["price = (SELECT max(price) FROM shop WHERE qty < $1)", [20], "cake"],
    ["country IN (SELECT country FROM shop GROUP BY 1 HAVING count(*) > $1) AND hot", [1], "Bun cake"],
    ["key IN (WITH x AS (SELECT key, qty * 2 AS d FROM shop) SELECT key FROM x WHERE d < $1)", [13], "ale Bun"],
    ["json_extract(tags, '$.n') > $1", [3], "Bun"],
    ["json_extract(tags, '$.c') = $1", ["red"], "ale"],
    ["tags->>'n' = $1", ["3"], "ale"],
    ["country = ANY($1)", [["NO", "D,K", 'a"b', null]], "ale Bun"],
    ["qty = ANY($1::int8[])", [[4, 6]], "ale Bun"],
    ["country <> ALL($1)", [["NO", "SE"]], "egg"],
  ])("%s", async (text, values, expected) => expect(await names(text, values)).toBe(expected));

  it("LIMIT and OFFSET, which NULL leaves out", async () => {
    const text = "SELECT name FROM shop ORDER BY key LIMIT $1 OFFSET $2";
    expect(await ask(text, [2, 1])).toEqual([["Bun"], ["cake"]]);
    expect(await ask(text, [null, 3])).toEqual([["dip"], ["egg"]]);
  });

  it("a recursive query ends where its parameter says", async () => {
    const text = "WITH RECURSIVE c(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c WHERE n < $1) SELECT sum(n) FROM c";
    expect(await ask(text, [5])).toEqual([["15"]]);
  });

  it("what can't be that is refused", async () => {
    await expect(names("price > $1", ["much"])).rejects.toThrow('"much" is not a number');
    await expect(names("hot = $1", ["maybe"])).rejects.toThrow('"maybe" is not a boolean');
    await expect(names("name = $1 AND qty + 1 = $1", ["5"])).rejects.toThrow(
      "$1 is used both as a text and as a number",
    );
  });
});

describe("what Postgres writes otherwise", () => {
  it.each([
    ["qty + 0 > '5' AND hot = 't'", "Bun cake"],
    ["name ILIKE 'B%' OR name NOT ILIKE '%e%'", "Bun dip"],
    ["name LIKE 'c\\ake'", "cake"],
    ["country = ANY('{NO}') OR country = ANY(ARRAY['DK']::text[])", "ale Bun egg"],
    ["name ~ '^(c.*)$'", "cake"],
    ["(tags->>'n')::float8 > 3.5", "Bun"],
    ["key = ANY(SELECT 'p' || n FROM generate_series(2, 3) n)", "Bun cake"],
    ["EXISTS (SELECT 1 FROM (SELECT '[\"ale\"]' AS value) WHERE name = ANY(value))", "ale"],
  ])("%s", async (text, expected) => expect(await names(text)).toBe(expected));

  it("::type makes what Postgres makes of it", async () => {
    expect(
      await ask(
        "SELECT price::int, price::text, hot::text, 'yes'::bool, 3.7::int8, 2.5::float8::int, '9007199254740993'::int8 FROM shop LIMIT 2",
      ),
    ).toEqual([
      [2, "2.5", "false", true, "4", 2, String(WHOLE)],
      [4, "4", "true", true, "4", 2, String(WHOLE)],
    ]);
    const message = 'invalid input syntax for type integer: "ale"';
    await expect(ask("SELECT name::int FROM shop")).rejects.toMatchObject({ code: "22P02", message });
  });

  it("nothing changes inside of texts, names in quotes and comments", async () => {
    const text = `SELECT 'x::int ANY(y) ILIKE public.it''s -- $1' AS "a::int", E'b\\n::', $x$'::int$x$ /* /* :: */ ILIKE */, "name"
      FROM shop WHERE key = 'p1' -- ILIKE`;
    expect((await client.query(text)).rows[0]).toMatchObject({
      "a::int": "x::int ANY(y) ILIKE public.it's -- $1",
      name: "ale",
    });
    expect((await ask(text))[0]?.slice(1)).toEqual(["b\n::", "'::int", "ale"]);
  });

  it.each([
    ['SELECT sum("prices") FROM shop', "no such column: prices"],
    ["SELECT DISTINCT ON (country) name FROM shop", "DISTINCT ON"],
    ["SELECT '2024-01-01'::date", "::date"],
    ["SELECT interval '1 day'", "INTERVAL"],
    ["SELECT extract(year FROM name) FROM shop", "EXTRACT"],
    ["SELECT name FROM shop FETCH FIRST 2 ROWS ONLY", "FETCH FIRST"],
    ["SELECT name FROM shop, LATERAL (SELECT 1) x", "LATERAL"],
    ["SELECT name FROM shop FOR UPDATE", "FOR UPDATE"],
    ["SELECT ARRAY[1, 2]", "ARRAY"],
    ["SELECT tags[1] FROM shop", "x[1]"],
    ["SELECT price ^ 2 FROM shop", "The operator ^"],
    ["SELECT name FROM shop WHERE name ~ 'a|b'", "This use of ~"],
    ["SELECT name FROM shop WHERE qty > ANY($1)", "> ANY"],
    ["SELECT date_trunc('day', name) FROM shop", "date_trunc"],
    ["SELECT unnest(tags) FROM shop", "unnest"],
    ["DECLARE c CURSOR FOR SELECT 1", "DECLARE"],
    ["SET client_encoding = 'LATIN1'", "client_encoding"],
  ])("refused by name: %s", async (text, name) => expect(ask(text)).rejects.toThrow(name));
});

describe("a statement that is kept", () => {
  it("has the same types in all of its runs", async () => {
    const text = "SELECT avg(price) AS a, json_extract(tags, '$.n') AS n FROM shop WHERE key = $1";
    const types = async (key: string): Promise<unknown> => {
      const { fields, rows } = await client.query({ name: "kept", text, values: [key] });
      return [fields.map(({ dataTypeID }) => dataTypeID), rows[0]];
    };
    expect(await types("p2")).toEqual([[701, 25], { a: 4, n: "4.5" }]);
    expect(await types("p1")).toEqual([[701, 25], { a: 2.5, n: "3" }]);
  });

  it("ends with an error where a value isn't what was described", async () => {
    const text =
      "SELECT CASE WHEN $1 THEN qty ELSE cast(json_extract(tags, '$.c') AS blob) END AS x FROM shop WHERE key = 'p1'";
    expect(await ask(text, [true], "other")).toEqual([["4"]]);
    await expect(ask(text, [false], "other")).rejects.toMatchObject({ code: "42804" });
  });
});

describe("transactions", () => {
  it("after an error only ROLLBACK is heard, also back to a savepoint", async () => {
    for (const text of ["BEGIN", "SAVEPOINT a", "SAVEPOINT b"]) await client.query(text);
    await expect(client.query("SELECT * FROM nowhere")).rejects.toMatchObject({ code: "42P01" });
    await expect(client.query("SELECT 1")).rejects.toMatchObject({ code: "25P02" });
    await client.query("ROLLBACK TO SAVEPOINT a");
    expect(await ask("SELECT 1 AS n")).toEqual([["1"]]);
    await expect(client.query("RELEASE SAVEPOINT b")).rejects.toMatchObject({ code: "3B001" });
    expect((await client.query("COMMIT")).command).toBe("ROLLBACK");
    await expect(client.query("SAVEPOINT a")).rejects.toMatchObject({ code: "25P01" });
  });
});

it.each([7, 3_000_000_001])("a whole parameter that stands for a float divides as one: %i", async (n) => {
  const sql = "SELECT $1 / 2 FROM shop LIMIT 1";
  const float8 = Object.assign([701], { getTypeParser: () => Number });
  expect((await client.query({ text: sql, values: [n], types: float8, rowMode: "array" })).rows).toEqual([[n / 2]]);
});
