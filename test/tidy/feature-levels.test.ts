import { expect, it } from "vitest";
import { codeOnly, readTree } from "./tree.ts";

const TABLES = ["src/kernel/features.ts", "src/core/metadata/old-levels.ts"];

const LEVEL = String.raw`(?:[fF]eatureLevel(?:\(\))?(?: \?\? \d\))?|LEVEL_KNOWN|knownToAll)`;
const COMPARES = " (?:[<>]=?|[!=]==) ";
const NUMBER = String.raw`(?:\d|[A-Z_]+\b|levelWith\()`;

/** Ways to bypass the table. Two levels may be compared with each other, such as a command's with the cluster's. */
const BYPASSES = [
  new RegExp(`${LEVEL}${COMPARES}${NUMBER}`),
  new RegExp(String.raw`\b(?:\d|[A-Z_]+)${COMPARES}\(?[\w.#?]*${LEVEL}`),
  new RegExp(String.raw`${COMPARES}levelWith\(|levelWith\([^)]*\)${COMPARES}`),
  /\b[A-Z_]+_LEVEL(?:: number)? = \d/,
  /\bFEATURES[.[]/,
];

const bypassesTable = (line: string): boolean => BYPASSES.some((pattern) => pattern.test(line));

it("only the tables of features compare a feature level with a number", () => {
  const product = readTree().filter(
    ({ path }) =>
      /^(?:src|crdt|gossip)\/.*\.tsx?$/.test(path) && !path.endsWith(".test-kit.ts") && !TABLES.includes(path),
  );
  const found = product.flatMap(({ path, text }) =>
    codeOnly(text)
      .split("\n")
      .flatMap((line, i) => (bypassesTable(line) ? [`${path}:${i + 1}: ${line.trim()}`] : [])),
  );
  expect(product.length).toBeGreaterThan(1_000);
  expect(found).toEqual([]);
});

it("only the control plane's state machine has rules of the levels below the base level", () => {
  const users = readTree().filter(({ path, text }) => /^(?:src|crdt|gossip)\//.test(path) && /\bhadRule\(/.test(text));
  expect(users.length).toBeGreaterThan(0);
  expect(users.map(({ path }) => path).filter((path) => !path.startsWith("src/core/metadata/"))).toEqual([]);
});

it.each([
  "if (owners.featureLevel >= 2) send();",
  "const may = (plane.state?.featureLevel ?? 0) < HOMES;",
  "if (3 <= state.featureLevel) send();",
  'if (level >= levelWith("homes")) send();',
  "if (level >= FEATURES.homes) send();",
  "export const HOMES_LEVEL = 3;",
])("finds the bypass in `%s`", (line) => {
  expect(bypassesTable(line)).toBe(true);
});
