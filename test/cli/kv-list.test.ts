import { expect, test } from "vitest";
import { Operator } from "./apply/kit.ts";

test("`kv ls` lists in both directions from a start key", async () => {
  const operator = await Operator.start();
  for (const key of ["a", "b", "c", "d"]) await operator.must(`kv put demo ${key} 1`);
  const keys = async (options: string): Promise<string[]> =>
    JSON.parse(await operator.must(`kv ls demo --json ${options}`)).items.map(({ key }: { key: string }) => key);
  expect(await keys("--reverse --after d --limit 2")).toEqual(["c", "b"]);
  expect(await keys("--after b")).toEqual(["c", "d"]);
});
