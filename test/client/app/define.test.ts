import { expect, expectTypeOf, test } from "vitest";
import { z } from "zod";
import type { RecordOf, TableConfiguration } from "../../../src/client/app/index.ts";
import { counter, defineApp, file, hold, map, mapOf, setOf, storedAs } from "../../../src/client/app/index.ts";
import { tableRequestSchema } from "../../../src/core/metadata/tables.ts";
import { V2 } from "./versions.ts";

test("a table has a column for each field, and one more for the old name of a renamed field", () => {
  const address = map({ zipCode: z.int().nullable() });
  const records = { ...V2.declaration.buckets.shop.records, "site/": map({ address, area: z.number() }) };
  const { tables } = defineApp({
    buckets: { shop: { records } },
    tables: { orders: { bucket: "shop", prefix: "order/red/" }, sites: { bucket: "shop", prefix: "site/" } },
  }).configuration();
  expect(tables?.orders?.columns).toEqual([
    { name: "title", type: "text", path: ["title"] },
    { name: "status", type: "text", path: ["status"], default: "open" },
    { name: "visits", type: "integer", path: ["visits"], default: 0 },
    { name: "urgent", type: "boolean", path: ["urgent"], default: false },
    { name: "tags", type: "json", path: ["tags"], default: [] },
    { name: "steps", type: "json", path: ["steps"], default: {} },
    { name: "photo", type: "json", path: ["photo"] },
    { name: "technician", type: "text", path: ["assignee"] },
    { name: "priority", type: "text", path: ["priority"], default: "normal" },
    { name: "assignee", type: "text", path: ["assignee"] },
  ]);
  expect(tables?.sites?.columns).toEqual([
    { name: "address_zip_code", type: "integer", path: ["address", "zipCode"] },
    { name: "area", type: "real", path: ["area"] },
  ]);
});

type Fields = Parameters<typeof map>[0];

function tableOf(fields: Fields): unknown {
  const buckets = { app: { records: { "a/": map(fields) } } };
  return defineApp({ buckets, tables: { t: { bucket: "app", prefix: "a/" } } }).configuration().tables?.t;
}

const counters = (count: number): Fields =>
  Object.fromEntries(Array.from({ length: count }, (_, i) => [`n${i}`, counter()]));

test.each<Fields>([
  V2.declaration.buckets.shop.records["order/"].fields,
  counters(32),
  { ["n".repeat(63)]: counter(), order: counter(), größe: counter(), "a-b": counter() },
  { a: map({ b: map({ c: map({ d: counter() }) }) }) },
  { code: storedAs("key", z.string()), second: storedAs("2nd", z.string()) },
  { x: storedAs("aB", counter()), y: storedAs("a_b", counter()) },
  { a: z.number().default(0.5), b: z.int().nullable().default(null), c: z.literal([1, "x"]).default(1) },
  { a: z.literal(1).default(1), b: z.enum(["x"]).nullable().default("x"), c: z.unknown().default("") },
])("nodes accept the derived columns (%#)", (fields) => {
  expect(tableRequestSchema.safeParse(tableOf(fields)).error).toBeUndefined();
});

test.each<[Fields, string]>([
  [{ key: z.string() }, '["a/"].key: this field\'s column would be "key", but every table has that column already'],
  [{ expires: z.int() }, "rename the field with storedAs, or give the table its columns"],
  [{ Conflict: z.int() }, '.Conflict: this field\'s column would be "conflict"'],
  [
    { "2fa": z.boolean() },
    '["2fa"]: this field\'s column would be "2fa", but a column\'s name must begin with a letter',
  ],
  [
    { a: map({ b: counter() }), aB: counter() },
    '.aB: this field\'s column would be "a_b", but that is the column of a.b',
  ],
  [{ ["n".repeat(64)]: counter() }, "a column's name can have 63 characters"],
  [{ a: map({ b: map({ c: map({ d: map({ e: counter() }) }) }) }) }, ".a.b.c.d.e: a column's path can have 4 names"],
  [counters(33), '["a/"]: a table can have 32 columns, but these fields and their old names need 33'],
  [{ ...counters(31), x: storedAs("y", counter()) }, "need 33"],
])("a field that can't be a column is refused with its place (%#)", (fields, message) => {
  expect(() => tableOf(fields)).toThrow(message);
});

test("a schema has the stored names, and requires only the fields without a default", () => {
  expect(V2.configuration().buckets?.shop?.schemas?.["order/"]).toMatchObject({
    required: ["title"],
    additionalProperties: false,
    properties: { assignee: { type: "string" }, title: { type: "string", maxLength: 20 } },
  });
});

test("a nested map lists its required fields, also if it has none", () => {
  const steps = mapOf(map({ text: storedAs("label", z.string()), note: z.string().optional(), tags: map({}) }));
  const step = { "x-starling-required": ["label"], properties: { tags: { "x-starling-required": [] } } };
  const records = { "a/": map({ steps }), "b/": steps };
  expect(defineApp({ buckets: { app: { records } } }).configuration().buckets?.app?.schemas).toMatchObject({
    "a/": { properties: { steps: { additionalProperties: step } } },
    "b/": { additionalProperties: step },
  });
});

test("an absent field reads as its constant default, and never as a coerced value, in the client and in a table", () => {
  const fields = {
    text: z.coerce.string().trim(),
    isOn: z.coerce.boolean(),
    count: z.coerce.number().default(1),
    note: z.preprocess((given) => given || undefined, z.string().default("none")),
    level: z.int().catch(3),
    tags: z.array(z.string()).prefault([]),
  };
  const app = defineApp({ buckets: { app: { records: { "a/": map(fields) } } } });
  const defaults = { count: 1, note: "none", level: 3, tags: [] };
  expect(app.buckets.app.codec.decode("a/1", {})).toEqual(defaults);
  const { columns } = tableOf(fields) as TableConfiguration;
  expect(Object.fromEntries(columns.map((column) => [column.name, column.default]))).toEqual(defaults);
  expect(app.configuration().buckets?.app?.schemas?.["a/"]).not.toHaveProperty("required");
  type Read = RecordOf<typeof app.buckets.app, "a/">;
  expectTypeOf<Read["text"]>().toEqualTypeOf<string | undefined>();
  expectTypeOf<Read["count"]>().toEqualTypeOf<number>();
});

/** A clock that doesn't advance between two calls. */
const now = (): number => 1_700_000_000;

test.each([
  z.int().default(now),
  z.int().prefault(now).optional(),
  z.int().catch(now),
  z.union([z.string(), z.lazy(() => z.int().default(now))]),
  z.preprocess((given) => given ?? now(), z.int()),
  z.int().default(0).transform(now).pipe(z.int()),
  z.int().prefault(0).overwrite(now),
])("a default that a function computes is refused, although it seems constant (%#)", (at) => {
  expect(() => defineApp({ buckets: { app: { records: { "a/": map({ at }) } } } })).toThrow(
    '["a/"].at: a default is supplied at each read',
  );
});

const ofOldZod = { "~standard": z.string()["~standard"], _zod: { version: { major: 4, minor: 6 } } };

test.each([
  [{ "a/": { title: z.string() } }, '["a/"]: to declare fields, wrap them in map'],
  [{ "a/": map({ n: counter as never }) }, '["a/"].n: this is a function'],
  [{ "a/": map({ at: z.date() }) }, '["a/"].at: a record holds JSON'],
  [{ "a/": ofOldZod }, '["a/"]: expected a schema of Zod 4.7 or later'],
  [{ "a/": map({ n: z.number().min(1).default(0) }) }, '["a/"].n: the default 0 is invalid'],
  [{ "a/": map({ v: z.object({ n: z.number().default(0) }) }) }, '["a/"].v: a default inside a JSON value'],
  [{ "a/": map({ v: z.array(z.string().regex(/^a$/i)) }) }, "write /^a$/i without the flags"],
  [{ "a/": map({ v: z.json() }) }, "can't be recursive"],
  [{ "a/": map({ a: z.string(), b: storedAs("a", z.string()) }) }, '["a/"].b: the field a has the stored name a, too'],
  [{ "a/": map({ h: hold() }) }, '["a/"].h: a hold is a record of its own'],
  [{ "a/": file({ maxSize: 1 } as never) }, '["a/"]: file takes types and maxBytes, but not maxSize'],
  [{ "a/": z.string().default("x") }, '["a/"]: only a field of map({ … }) can have a default'],
  [{ "a/{id}/": counter() }, "a prefix is plain text"],
  [{ "a/": counter(), "a/b/": counter() }, '["a/"]: the keys under "a/b/" would be declared twice'],
])("a mistake in a declaration is refused with its place (%#)", (records, message) => {
  expect(() => defineApp({ buckets: { app: { records: records as never } } }).configuration()).toThrow(message);
});

test("a table without columns needs declared records", () => {
  const app = defineApp({ ...V2.declaration, tables: { orders: { bucket: "shop", prefix: "orders/" } } });
  expect(() => app.configuration()).toThrow(
    'tables.orders: the bucket shop declares no records for the prefix "orders/"',
  );
});

const withRight = (right: string) => () =>
  defineApp({
    buckets: {
      shop: {
        records: { ...V2.declaration.buckets.shop.records, "members/": setOf(z.string()) },
        schemas: { "doc/": true },
      },
      cache: {},
    },
    roles: { member: ["read", right] },
  }).configuration();

test.each([
  ["write:shpo/order/", "no bucket shpo is declared"],
  ["write:sh", "no bucket sh is declared"],
  ["write:shpo*", "no bucket shpo is declared"],
  ["write:shpo", "no bucket shpo is declared"],
  ["write:shop/stocks/", '"stocks/" covers no key'],
  ["write:shop/stock", '"stock" covers no key'],
  ["write:shop/order/{sub in member/}/", 'no sets are declared under "member/"'],
  ["write:shop/order/{sub in note/}/", 'no sets are declared under "note/"'],
  ["update(titel=unchanged):shop/order/", "these records have no field with the stored name titel"],
  ["update(technician={sub}):shop/order/", "these records have no field with the stored name technician"],
])("the right %s names something undeclared", (right, message) => {
  expect(withRight(right)).toThrow(`roles.member[1]: ${message}`);
});

test.each([
  "write:sh*",
  "write:shop",
  "write:shop/",
  "write:shop/{sub}/",
  "write:shop/doc/{sub}",
  "write:cache/any/",
  "update(assignee={sub},steps.a.text=unchanged):shop/order/{sub in members/}/",
])("the right %s is accepted", (right) => {
  expect(withRight(right)().roles).toEqual({ member: ["read", right] });
});
