import { describe, expect, it } from "vitest";
import { type Content, dotKey, encodeRow, type Row } from "../../../crdt/index.ts";
import { LWW } from "../../../src/core/conflicts/policy.ts";
import type { RowChange } from "../../../src/db/sql/api.ts";
import { withStrictNames } from "../../../src/db/sql/quoted-names.ts";
import { differences, nameRows } from "../../../src/db/sql/result-diff.ts";
import { storedRow, tableRow } from "../../../src/db/sql/rows.ts";
import { readStatement } from "../../../src/db/sql/statement.ts";
import { utf8 } from "../../../src/kernel/bytes.ts";
import { parseActorId } from "../../../src/kernel/ids.ts";

describe("a word in double quotes", () => {
  const strict = (sql: string): string => withStrictNames(readStatement(sql, []), ["title", "cents"]).sql;

  it.each([
    'SELECT "price" FROM t',
    'SELECT title, "price" FROM t',
    'SELECT sum("price") AS n FROM t',
    'SELECT 1 FROM t WHERE cents BETWEEN 1 AND 2 AND "price" > 3',
    'SELECT 1 FROM t WHERE ("price" = 1 OR cents = 2)',
    'SELECT 1 FROM t ORDER BY cents, "price"',
    'SELECT 1 FROM (SELECT cents, "price" FROM t)',
    'SELECT cents * "price" AS n FROM t',
    'SELECT "titel" AS name, coalesce("cnets", 0) FROM t',
  ])("is a name in %s", (sql) => expect(strict(sql)).toBe(sql.replaceAll('"', "`")));

  it.each([
    'SELECT 1 FROM t WHERE title = "titel" OR "tea" = title',
    'SELECT 1 FROM t WHERE title IN ("tea", "milk") AND title BETWEEN "a" AND "b"',
    'SELECT "sum" AS kind, "no" || title, coalesce(title, "none"), upper("tea"), "two words" FROM t',
    'SELECT CASE title WHEN "tea" THEN "hot" ELSE "cold" END FROM t',
    'VALUES ("tea", "milk"), ("rum", "gin")',
  ])("may be a text in %s", (sql) => expect(strict(sql)).toBe(sql));
});

describe("a statement", () => {
  it("has its parameters numbered, whatever way they are written, and none in texts and comments", () => {
    const { sql, bare, words } = readStatement(
      "SELECT '?', \"a?\" /* ? */ FROM Shop WHERE a = ? AND b = $1 -- ?\n AND ?3;",
      [1, 2, 3],
    );
    expect(sql.replaceAll(/\s+/g, " ")).toBe("SELECT '?', \"a?\" FROM Shop WHERE a = ?1 AND b = ?1 AND ?3");
    expect(bare).toContain("a = NULL AND b = NULL");
    expect(words.has("shop")).toBe(true);
  });

  it("is given the digits of integers that SQLite's library would round", () => {
    const { sql, params } = readStatement("SELECT ?, $2", [2n ** 60n, 1]);
    expect([sql, params]).toEqual(["SELECT (+cast(?1 AS integer)), ?2", [String(2n ** 60n), 1]]);
  });

  it.each([
    ["ATTACH 'x' AS y", "bad-sql"],
    ["PRAGMA query_only = 0", "bad-sql"],
    ["VACUUM INTO 'x'", "bad-sql"],
    ["SELECT 1; DROP TABLE a", "bad-sql"],
    ["SELECT file FROM pragma_database_list", "bad-sql"],
    ["SELECT :name", "bad-params"],
    ["SELECT ?", "bad-params"],
    [`SELECT '${"a".repeat(70_000)}'`, "bad-sql"],
  ])("%.40s is refused", (sql, slug) => {
    expect(() => readStatement(sql, [])).toThrow(expect.objectContaining({ slug }));
  });
});

describe("a record as it is stored", () => {
  const register = (text: string): Content => ({
    kind: "register",
    contentType: "application/json",
    bytes: utf8(text),
  });
  const stamp = { hlc: { ms: 5, counter: 0 }, author: "ann", suspect: false, reason: "because" };
  const rowOf = (...cells: readonly (readonly [path: string, content: Content])[]): Row => ({
    cells: new Map(
      cells.map(([path, content], i) => {
        const dot = { actor: parseActorId("n1@1.aaaaaaaa"), seq: i + 1 };
        return [dotKey(dot), { dot, path: path.split("/").filter(Boolean), content, stamp }];
      }),
    ),
    stubs: new Map(),
  });
  const column = (name: string, ...path: string[]) => ({ name, type: "text" as const, path });
  const declaration = { bucket: "b", columns: [column("a", "a"), column("c", "b", "c"), column("all")], indexes: [] };
  const counter: Content = { kind: "counter", base: 0, plus: 3n, minus: 1n, cancelled: { plus: 0n, minus: 0n } };

  it.each([
    ["a register", rowOf(["", register("12345678901234567")])],
    ["a flat map", rowOf(["a", register('"é"')], ["b", register('{"c":1}')])],
    ["maps in maps", rowOf(["a", register("1")], ["b/c", register("2")])],
    ["a counter", rowOf(["", counter])],
    ["a map with a counter", rowOf(["a", counter], ["b", register("{}")])],
  ])("shows what the replica does of %s", (_, row) => {
    const stored = { bucket: "b", key: "k", slot: 0, conflict: false, body: encodeRow(row) };
    expect(storedRow(declaration, stored)).toEqual(tableRow(declaration, "k", { row }, LWW));
    expect(storedRow(declaration, { ...stored, conflict: true })).toBe("unclear");
    expect(storedRow(declaration, { ...stored, body: null })).toBe("unclear");
  });

  it.each([
    ["nothing", rowOf(["other", register("1")]), 1.5],
    ["nothing inside a JSON value", rowOf(["", register("{}")]), 1.5],
    ["0", rowOf(["a", register("0")]), 0],
    ["null", rowOf(["a", register("null")]), null],
    ["another type", rowOf(["a", register('"x"')]), null],
    ["bytes", rowOf(["a", { kind: "register", contentType: "image/png", bytes: utf8("1") }]), null],
  ])("has a column's default only if there is nothing at the path: %s", (_, row, value) => {
    const table = { ...declaration, columns: [{ name: "a", type: "real" as const, path: ["a"], defaultJson: "1.5" }] };
    const stored = { bucket: "b", key: "k", slot: 0, conflict: false, body: encodeRow(row) };
    const rows = [storedRow(table, stored), tableRow(table, "k", { row }, LWW)];
    expect(rows).toMatchObject([{ values: [value] }, { values: [value] }]);
  });

  it("that ends is for the replica", () => {
    const row = rowOf(["", register("1")], ["", { kind: "expiry", atMs: 9, own: 1, seen: [] }]);
    expect(storedRow(declaration, { bucket: "b", key: "k", slot: 0, conflict: false, body: encodeRow(row) })).toBe(
      "unclear",
    );
  });
});

describe("what differs between two results", () => {
  const columns = [
    { name: "key", type: "text" as const },
    { name: "n", type: "integer" as const },
  ];
  const rowsOf = (text: string): (readonly [string, number])[] =>
    text.split(" ").flatMap((one) => (one === "" ? [] : [[one.slice(0, 1), Number(one.slice(1))] as const]));
  const apply = (rows: readonly string[], changes: readonly RowChange[]): string[] => {
    const left = rows.filter((row) => !changes.some(({ id }) => id === JSON.stringify([row.slice(0, 1)])));
    for (const one of changes) if ("at" in one) left.splice(one.at, 0, one.values.join(""));
    return left;
  };

  it.each([
    ["a1 b1 c1", "c1 x1 a1 b2", 3],
    ["a1 b1 c1", "a1 x1 c1 b1", 2],
    ["a1 b1", "", 2],
    ["", "a1 b1", 2],
    ["a1 b1", "a1 b1", 0],
    ["a1 b1 c1 d1", "d1 c1 b1 a1", 3],
  ])("makes of %s %s, in %i changes", (before, after, count) => {
    const [was, is] = [before, after].map((text) => nameRows(columns, rowsOf(text), (name) => name));
    const changes = differences(was ?? [], is ?? []);
    expect(changes.length).toBe(count);
    expect(apply(before.split(" ").filter(Boolean), changes)).toEqual(after.split(" ").filter(Boolean));
  });

  it("rows of one name are told apart", () => {
    const named = nameRows([{ name: "n", type: null }], [[1], [1], [2]], (name) => name);
    expect(named.map(({ id }) => id)).toEqual(["[1]", "[1].1", "[2]"]);
  });
});
