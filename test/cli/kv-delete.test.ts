import { expect, test } from "vitest";
import { Operator } from "./apply/kit.ts";

test("`kv del` refuses a key that only matches records as a pattern, and deletes such a key if it exists", async () => {
  const operator = await Operator.start();
  await operator.must("kv put b a/1 v");
  for (const key of ["a/", "a/*"])
    expect(await operator.run("kv", "del", "b", key)).toMatchObject({
      code: 2,
      err: expect.stringMatching(/--prefix/),
    });
  for (const line of ["kv put b a/ v", "kv del b a/", "kv del b none/", "kv del b --prefix none"])
    await operator.must(line);
  expect(JSON.parse(await operator.must("kv ls b --json")).items).toMatchObject([{ key: "a/1" }]);
});
