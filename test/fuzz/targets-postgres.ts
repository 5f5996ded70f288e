import { statementsIn } from "../../src/api/postgres/dialect/tokens.ts";
import { translate } from "../../src/api/postgres/translate.ts";
import { decode } from "../../src/api/postgres/types.ts";
import type { TableStatus } from "../../src/db/sql/api.ts";
import { utf8 } from "../../src/kernel/bytes.ts";
import type { Rng } from "../../src/kernel/rng.ts";
import { pick } from "./mutate.ts";
import { claim, type Target, unlessRefused } from "./target.ts";

const SHOP: TableStatus = {
  table: "shop",
  version: 1,
  declaration: { bucket: "shop", columns: [{ name: "qty", type: "integer", path: ["qty"] }], indexes: [] },
  state: "ready",
  done: 0,
  total: 0,
  behind: 0,
  problem: null,
};

const STATEMENTS = [
  "SELECT qty::int AS n, 'a::b' FROM public.shop s WHERE qty * 2 > $1 AND key ILIKE $2 || '%' ORDER BY 1 LIMIT $3",
  "WITH RECURSIVE c(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c WHERE n < $1) SELECT sum(n) FILTER (WHERE n > 2) FROM c",
  "SELECT CASE qty WHEN $1 THEN E'\\n' ELSE $$x$$ END, trim(both 'a' from key) FROM shop JOIN shop t USING (key) -- end",
  "SELECT c.oid::regclass::text, (ARRAY(SELECT 1))[1] FROM pg_catalog.pg_class c WHERE c.relname ~ '^(sh.*)$' AND 1 = ANY('{1,2}')",
  "SELECT t.n, coalesce($1, $2) FROM generate_series(1, 9) AS t(n) WHERE n = ANY($3::int[]) AND (n, 1) NOT IN (VALUES (1, 2));;",
  'SELECT [qty], `key`, "key" /* /* x */ */ FROM [shop] WHERE qty NOT BETWEEN 1.5e3 AND 0x1F OR key IS NOT DISTINCT FROM NULL',
];

/** Some words of two statements, in another order. */
function mixed(rng: Rng): Uint8Array {
  const words = [...pick(rng, STATEMENTS).split(/(?<=\W)/), ...pick(rng, STATEMENTS).split(/(?<=\W)/)];
  const from = rng.below(words.length);
  const some = words.slice(from, from + 1 + rng.below(20));
  return utf8(`${pick(rng, STATEMENTS).slice(0, rng.below(100))} ${some.join("")}`);
}

function parseSql(input: Uint8Array): boolean {
  const read = unlessRefused(() =>
    [...statementsIn(Buffer.from(input).toString("utf8"))].map((tokens) => translate(tokens, [SHOP])),
  );
  for (const { sql, params, more } of read ?? []) {
    // What comes out is read by SQLite's library: nothing of Postgres' own may be left that begins a text.
    claim(unlessRefused(() => [...statementsIn(sql)]) !== undefined, "ends inside of a text");
    claim(params.length <= 9_999_999 && more.every((rows) => Array.isArray(JSON.parse(rows))), "has no lists");
  }
  return read !== undefined;
}

const LISTS = ["{a,b}", '{"a b",NULL,"c\\"d"}', "{}", "{1,2.5,-3}"];

export const POSTGRES_TARGETS: readonly Target[] = [
  { name: "postgres-sql", seeds: () => STATEMENTS.map(utf8), structured: mixed, parse: parseSql },
  {
    name: "postgres-list",
    seeds: () => LISTS.map(utf8),
    parse(input) {
      const list = unlessRefused(() => ({
        json: decode(Buffer.from(input), 0, false, { kind: "text", isList: true }, { digits: 0 }),
      }));
      if (list) claim(Array.isArray(JSON.parse(String(list.json))), "is no list");
      return list !== undefined;
    },
  },
];
