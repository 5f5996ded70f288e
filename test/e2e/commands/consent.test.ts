import { expect, test } from "vitest";
import { ROWS, rowOf, scenariosOf } from "./all-rows.ts";
import { COMMANDS } from "./program.ts";

test("each command has a row, and each row a command", () => {
  expect([...COMMANDS.keys()].filter((command) => !rowOf(command))).toEqual([]);
  expect(Object.keys(ROWS).filter((command) => !COMMANDS.has(command))).toEqual([]);
});

test("each command that takes --yes has a scenario that needs it", () => {
  const asking = [...COMMANDS].filter(([, { options }]) => options.some(({ long }) => long === "--yes"));
  expect(asking.map(([command]) => command).filter((command) => typeof rowOf(command)?.removes !== "object")).toEqual(
    [],
  );
});

test.each(scenariosOf("removes"))("without a terminal, `%s` needs consent: %s", async (_command, _name, prepare) => {
  const { run, isIntact, consent = ["--yes"] } = await prepare();
  const refused = await run();
  expect(await isIntact(), refused.err).toBe(true);
  expect(refused.code, refused.err).not.toBe(0);
  expect(refused.err).toContain(consent[0]);
  const done = await run(...consent);
  expect(done.code, done.err).toBe(0);
  expect(await isIntact()).toBe(false);
});
