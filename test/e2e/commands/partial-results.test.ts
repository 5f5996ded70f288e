import { expect, test } from "vitest";
import { rowOf, scenariosOf } from "./all-rows.ts";
import { COMMANDS } from "./program.ts";

test("each command says whether it can do only a part of its job", () => {
  expect([...COMMANDS.keys()].filter((command) => rowOf(command)?.does === undefined)).toEqual([]);
});

test.each(scenariosOf("does"))("`%s` says in its exit code and its JSON: %s", async (_command, _name, run) => {
  const { code, out, err } = await run();
  expect(code, err).not.toBe(0);
  const result = JSON.parse(out.trim().split("\n").at(-1) || "{}") as { incomplete?: string[] };
  expect(result.incomplete, `${out}${err}`).toEqual(expect.arrayContaining([expect.any(String)]));
});
