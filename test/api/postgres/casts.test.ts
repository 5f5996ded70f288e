import { afterAll, beforeAll, expect, it } from "vitest";
import { Shop } from "./shop.ts";
import { WireClient } from "./wire-client.ts";

// Types, values and errors are what PostgreSQL 15 answers to the same statements, over the same rows.

let shop: Shop;
let client: WireClient;

beforeAll(async () => {
  shop = await Shop.open();
  client = await WireClient.open(shop.queries);
});
afterAll(async () => {
  await shop?.close();
});

it.each([
  ["count(*)::int FROM shop", 23, "5", "00000005"],
  ["CAST(count(*) AS integer) FROM shop", 23, "5", "00000005"],
  ["count(*)::smallint FROM shop", 21, "5", "0005"],
  ["count(*)::pg_catalog.int8 FROM shop", 20, "5", "0000000000000005"],
  ["(-7)::int2", 21, "-7", "fff9"],
  ["NULL::int", 23, null, null],
  ["NULL::bool", 16, null, null],
  ["NULL::uuid", 2950, null, null],
  ["NULL::numeric(4,1)::text", 25, null, null],
  ["NULL::json", 114, null, null],
  ["4000000000::oid", 26, "4000000000", "ee6b2800"],
  ["2.5::int", 23, "3", "00000003"],
  ["CAST(2.7 AS int)", 23, "3", "00000003"],
  ["price::int FROM shop WHERE key = 'p1'", 23, "2", "00000002"],
  ["avg(qty - 2)::int FROM shop WHERE qty IN (4, 6)", 23, "3", "00000003"],
  ["avg(n)::int FROM (VALUES (2), (3)) t(n)", 23, "3", "00000003"],
  ["' +012 '::int", 23, "12", "0000000c"],
  ["true::int", 23, "1", "00000001"],
  ["(tags->>'n')::int FROM shop WHERE key = 'p1'", 23, "3", "00000003"],
  ["'9007199254740993'::bigint", 20, "9007199254740993", "0020000000000001"],
  ["'-9223372036854775808'::bigint", 20, "-9223372036854775808", "8000000000000000"],
  ["2147483647::int", 23, "2147483647", "7fffffff"],
  ["0.1::real", 700, "0.1", "3dcccccd"],
  ["CAST('1.5e3' AS double precision)", 701, "1500", "4097700000000000"],
  ["1.1::float(10)", 700, "1.1", "3f8ccccd"],
  ["'.5'::float", 701, "0.5", "3fe0000000000000"],
  ["price::numeric(10,2) FROM shop WHERE key = 'p1'", 1700, "2.50", "000200000000000200021388"],
  ["qty::numeric FROM shop WHERE key = 'p4'", 1700, "9007199254740993", "0004000300000000232f07c8156203e1"],
  ["2.675::decimal(5,2)", 1700, "2.68", "000200000000000200021a90"],
  ["(-0.00001234)::numeric", 1700, "-0.00001234", "0001fffe4000000804d2"],
  ["(-0.001)::numeric(3,2)", 1700, "0.00", "0000000000000002"],
  ["120000::numeric", 1700, "120000", "0001000100000000000c"],
  ["1e22::numeric", 1700, "10000000000000000000000", "00010005000000000064"],
  ["2.5::numeric(4)", 1700, "3", "00010000000000000003"],
  ["2.5::numeric(10,2)::text", 25, "2.50", "322e3530"],
  ["0.1::numeric + 0.2", 1700, "0.3", "0001ffff000000010bb8"],
  ["1.25::numeric(3,2) * 1.5", 1700, "1.875", "00020000000000030001222e"],
  ["round(avg(price)::numeric, 2) FROM shop", 1700, "5.13", "000200000000000200050514"],
  ["sum(price::numeric(6,2)) FROM shop", 1700, "20.50", "000200000000000200141388"],
  ["'abcdef'::varchar(3)", 1043, "abc", "616263"],
  ["CAST(12 AS character varying)", 1043, "12", "3132"],
  ["'ab'::char(4)", 1042, "ab  ", "61622020"],
  ["'abc'::char", 1042, "a", "61"],
  ["'abc'::\"char\"", 18, "a", "61"],
  ["'abc'::name", 19, "abc", "616263"],
  ["CAST(hot AS text) FROM shop WHERE key = 'p1'", 25, "false", "66616c7365"],
  [
    "'{A0EEBC999C0B4EF8BB6D6BB9BD380A11}'::uuid",
    2950,
    "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11",
    "a0eebc999c0b4ef8bb6d6bb9bd380a11",
  ],
  ["'[1]'::json", 114, "[1]", "5b315d"],
  ["'[1]'::jsonb", 3802, "[1]", "015b315d"],
  ["'of'::boolean", 16, "f", "00"],
  ["count(*)::int + 1 FROM shop", 23, "6", "00000006"],
  ["1::int2 + 1::int2", 21, "2", "0002"],
  ["1::int + qty FROM shop WHERE key = 'p1'", 20, "5", "0000000000000005"],
  ["1::real / 4", 701, "0.25", "3fd0000000000000"],
  ["-(1::int)", 23, "-1", "ffffffff"],
  ["7::int / 2", 23, "3", "00000003"],
  ["coalesce(max(qty::int), 0) FROM shop WHERE false", 23, "0", "00000000"],
  ["sum(1::int)", 20, "1", "0000000000000001"],
  ["CASE WHEN true THEN 1::int2 ELSE NULL END", 21, "1", "0001"],
  ["(SELECT count(*)::int FROM shop)", 23, "5", "00000005"],
  ["n FROM (SELECT 1::int2 AS n) t", 21, "1", "0001"],
  ["* FROM (WITH t(n) AS (SELECT 1::int) SELECT n FROM t) u", 23, "1", "00000001"],
  ["1::int2 UNION SELECT 1::int4", 23, "1", "00000001"],
  ["1::int UNION SELECT qty - 3 FROM shop WHERE key = 'p1'", 20, "1", "0000000000000001"],
  ["* FROM (VALUES (1::int2), (2::int)) t(n) LIMIT 1", 23, "1", "00000001"],
  ["*, qty::int FROM shop JOIN secret USING (key, qty) WHERE key = 'p1'", 23, "4", "00000004"],
  ["row_number() OVER ()::int", 23, "1", "00000001"],
  ["(tags->>'n')::numeric(4,1)::int::text::float4::int2 FROM shop WHERE key = 'p2'", 21, "5", "0005"],
  ["count(*)::int::text::int FROM shop", 23, "5", "00000005"],
  [
    "count(*)::int FROM shop GROUP BY (price::numeric(4,1) * 2)::int ORDER BY (price::numeric(4,1) * 2)::int LIMIT 1",
    23,
    "1",
    "00000001",
  ],
])("%s has the type %i, as text and in binary format", async (select, oid, text, hex) => {
  const simple = await client.simple(`SELECT ${select}`);
  expect([simple.state, simple.oid, simple.value?.toString() ?? null]).toEqual([undefined, oid, text]);
  const described = await client.described(`SELECT ${select}`);
  expect([described.state, described.oid, described.value?.toString("hex") ?? null]).toEqual([undefined, oid, hex]);
});

it.each([
  ["2147483648::int", "22003"],
  ["CAST(40000 AS smallint)", "22003"],
  ["count(*) FROM shop WHERE qty::int > 0", "22003"],
  ["2147483647::int + 1", "22003"],
  ["'9223372036854775808'::bigint", "22003"],
  ["1e19::bigint", "22003"],
  ["1e39::real", "22003"],
  ["'1e999'::float8", "22003"],
  ["100::numeric(4,2)", "22003"],
  ["99.999::numeric(4,2)", "22003"],
  ["'2.5'::int", "22P02"],
  ["(tags->>'n')::int FROM shop WHERE key = 'p2'", "22P02"],
  ["CAST(name AS integer) FROM shop", "22P02"],
  ["'true'::int", "22P02"],
  ["''::int", "22P02"],
  ["'12 kg'::numeric", "22P02"],
  ["'it''s'::float8", "22P02"],
  ["'5'::bool", "22P02"],
  ["'abc'::uuid", "22P02"],
  ["'{a:1}'::jsonb", "22P02"],
])("%s is the error %s", async (select, state) => {
  expect((await client.simple(`SELECT ${select}`)).state).toBe(state);
  expect((await client.described(`SELECT ${select}`)).state).toBe(state);
});

it.each([
  ["count(*)::int", "count"],
  ["CAST(max(qty) AS text)", "max"],
  ["1::int", "int4"],
  ["1::int::text", "text"],
])("the column of %s is called %s", async (select, name) => {
  expect((await client.simple(`SELECT ${select} FROM shop`)).name).toBe(name);
});

it.each([
  ["int2", 21, "fff9"],
  ["int", 23, "00000007"],
  ["real", 700, "3dcccccd"],
  ["numeric", 1700, "000200000000000100021388"],
  ["uuid", 2950, "a0eebc999c0b4ef8bb6d6bb9bd380a11"],
  ["jsonb", 3802, "015b315d"],
])("a parameter that is cast to %s is described and read as that", async (type, oid, hex) => {
  const value = Buffer.from(hex, "hex");
  expect(await client.described(`SELECT $1::${type}`, [value])).toMatchObject({ paramOids: [oid], oid, value });
});

it("a parameter that doesn't fit its cast is refused", async () => {
  expect((await client.described("SELECT $1::int", ["2.5"])).state).toBe("22P02");
  expect((await client.described("SELECT $1::int2", ["40000"])).state).toBe("22003");
});

it("a long operand with random() has a value of its own in each row", async () => {
  const text = "SELECT count(DISTINCT (random() % 1000)::int::int2::int) > 1 FROM generate_series(1, 50) n";
  expect(String((await client.simple(text)).value)).toBe("t");
});
