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

test("`kv del --segment` deletes a tenant's keys only with consent", async () => {
  const operator = await Operator.start();
  for (const key of ["tenant/acme", "ticket/acme/1", "ticket/acme2/1"]) await operator.must(`kv put b ${key} v`);
  const acme = "kv del b --segment 2 --name acme";
  for (const line of [acme, "kv del b --segment 2 --yes", "kv del b --prefix t --name acme --yes"])
    expect((await operator.run(...line.split(" "))).code, line).not.toBe(0);
  expect(await operator.must(`${acme} --dry-run`)).toContain("2 records would be deleted");
  expect(await operator.must(`${acme} --yes`)).toContain("2 records deleted");
  expect(JSON.parse(await operator.must("kv ls b --json")).items).toMatchObject([{ key: "ticket/acme2/1" }]);
});
