import { expect, test } from "vitest";
import { clientAt } from "../cluster/placement/records-kit.ts";
import { newestState } from "../sim/homes.ts";
import { Operator } from "./apply/kit.ts";

const MERGE_PATCH = { "content-type": "application/merge-patch+json" };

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
  await expect(operator.must("policy set carts max --w 2 --r none --no-settle")).rejects.toThrow("--field none");
  await operator.must("policy set carts max --w 2 --r none --no-settle --field none");
  expect(policyOf(operator)).toEqual({ show: "max", w: "2" });
});

test("--field changes the fields that it names, and listings show all of them", async () => {
  const operator = await Operator.start();
  await operator.must("policy set carts lww --field seen=max --field constructor=min --field a=b=union");
  await operator.must("policy set carts siblings --field seen=none --field tags=union");
  expect(policyOf(operator)).toEqual({
    show: "siblings",
    fields: { constructor: "min", "a=b": "union", tags: "union" },
  });
  expect(await operator.must("policy ls")).toContain("siblings [a=b=union, constructor=min, tags=union]");
  expect(await operator.must("policy history carts")).toContain("lww [a=b=union, constructor=min, seen=max]");
  const { version } = operator;
  for (const [line, advice] of [
    ["lww --field seen", "such as lastActivity=max"],
    ["lww --field seen=max --field seen=min", "twice"],
    ["lww --field seen=siblings", "fields.seen"],
    ["lww --field __proto__=max", "__proto__"],
    ["default --field seen=max", "--field none"],
  ])
    await expect(operator.must(`policy set carts ${line}`)).rejects.toThrow(advice);
  expect(operator.version).toBe(version);
  await operator.must("policy set carts lww --field none --field seen=min");
  expect(policyOf(operator)).toEqual({ show: "lww", fields: { seen: "min" } });
});

test("a field's open conflicts are counted and simulated, and resolved only with consent", async () => {
  const operator = await Operator.start();
  const { cluster } = operator;
  await cluster.kernel.run(async () => {
    cluster.cutRegion("eu");
    await clientAt(cluster, "eu1")("PATCH /v1/kv/carts/c/1", { seen: 9, owner: "zoe" }, MERGE_PATCH);
    await cluster.kernel.sleep(100);
    await clientAt(cluster, "us1")("PATCH /v1/kv/carts/c/1", { seen: 5, owner: "bob" }, MERGE_PATCH);
    cluster.heal();
    await cluster.converged();
  });
  expect(await operator.must("conflicts summary --bucket carts")).toMatch(/c\/\s+owner\s+1.*\n.*c\/\s+seen\s+1/);
  await operator.must("policy set carts lww --field other=max");
  const simulated = JSON.parse(await operator.must("policy simulate carts lww --field seen=max --json"));
  expect(simulated).toMatchObject({
    policy: { fields: { other: "max", seen: "max" } },
    changes: [{ after: { seen: 9, owner: "bob" } }],
  });
  await expect(operator.must("policy set carts lww --field seen=max")).rejects.toThrow("1 open conflict of seen");
  await operator.must("policy set carts lww --field seen=max --yes");
  expect(await operator.must("explain carts c/1")).toContain("policy lww [other=max, seen=max]");
});
