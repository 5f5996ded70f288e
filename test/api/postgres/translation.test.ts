import { expect, it } from "vitest";
import { statementsIn } from "../../../src/api/postgres/dialect/tokens.ts";
import { translate } from "../../../src/api/postgres/translate.ts";

const translated = (sql: string): string => [...statementsIn(sql)].map((tokens) => translate(tokens, []).sql).join();

it.each(["SELECT 1 FROM f[g(1) AS t(n)", "SELECT (ARRAY[1)"])("a bracket that isn't closed is refused: %s", (sql) => {
  expect(() => translated(sql)).toThrow("a [ is not closed");
});

it.each(['SELECT * FROM (VALUES (1)) AS "a""b"(n)', 'SELECT * FROM generate_series(1, 2) AS "a""b"'])(
  "a name keeps its quote: %s",
  (sql) => {
    const names = [...statementsIn(translated(sql))].flat().filter(({ kind }) => kind === "quoted");
    expect(new Set(names.map(({ value }) => value).filter((name) => name !== "n"))).toEqual(new Set(['a"b']));
  },
);
