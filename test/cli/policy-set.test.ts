import { expect, test } from "vitest";
import { newestState } from "../sim/homes.ts";
import { Operator } from "./apply/kit.ts";

const policyOf = ({ cluster }: Operator): unknown => newestState(cluster).policies.get("carts")?.policy;

test("policy set refuses to drop an option that doesn't fit the new policy", async () => {
  const operator = await Operator.start();
  await operator.must("policy set carts region-order --regions eu,us --settle --w quorum");
  const { version } = operator;
  for (const [line, advice] of [
    ["lww", "--regions none"],
    ["siblings --regions none", "--no-settle"],
    ["default", "--w none"],
    ["region-order --regions none", "needs the order"],
  ])
    await expect(operator.must(`policy set carts ${line}`)).rejects.toThrow(advice);
  expect(operator.version).toBe(version);
  const { err } = await operator.run(..."policy set carts siblings --regions none --no-settle".split(" "));
  expect(err).not.toContain("region none");
  expect(policyOf(operator)).toEqual({ show: "siblings", w: "quorum" });
  await operator.must("policy set carts default --w none");
  expect(policyOf(operator)).toBeNull();
});

test("the first policy of a prefix takes no option from the bucket's policy", async () => {
  const operator = await Operator.start();
  await operator.must("policy set carts union --settle --w quorum");
  expect(JSON.parse(await operator.must("policy set carts max --prefix a/ --json")).policy).toEqual({ show: "max" });
});

test("--if-version refuses a policy that has another version", async () => {
  const operator = await Operator.start();
  const { version } = JSON.parse(await operator.must("policy set carts union --w quorum --json"));
  await expect(operator.must("policy set carts max --if-version 0")).rejects.toThrow("version-mismatch");
  await operator.must(`policy set carts max --if-version ${version}`);
  expect(policyOf(operator)).toEqual({ show: "max", w: "quorum" });
});

test("a caller who can't read a policy replaces it only by naming all options", async () => {
  const operator = await Operator.start();
  await operator.must("role set designer policy:carts");
  operator.token = JSON.parse(await operator.must("token create --role designer --json")).secret;
  await operator.must("policy set carts union --w quorum");
  await expect(operator.must("policy set carts max")).rejects.toThrow("could not be read");
  await operator.must("policy set carts max --w 2 --r none --no-settle");
  expect(policyOf(operator)).toEqual({ show: "max", w: "2" });
});
