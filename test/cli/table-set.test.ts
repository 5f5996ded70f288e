import { expect, test } from "vitest";
import { present } from "../../src/kernel/assert.ts";
import { seededRng } from "../../src/kernel/rng.ts";
import { newestState } from "../sim/homes.ts";
import { SimTables } from "../sim/tables.ts";
import { fileWith, Operator } from "./apply/kit.ts";

const DECLARED = `
tables:
  tasks:
    bucket: tasks
    columns:
      - { name: done, type: boolean, path: [done], default: false }
      - { name: owner, type: text, path: [owner], default: nobody }
`;
const SET = "table set tasks --column done:boolean --column owner";

async function withTasks(): Promise<Operator> {
  const operator = await Operator.start({
    tables: () => Object.assign(new SimTables(seededRng(1), async () => []), { isOver: true }),
  });
  expect(await operator.apply(DECLARED)).toMatchObject({ code: 0 });
  return operator;
}

/** The JSON of each column's default, as the control plane stores it. */
function defaultsOf({ cluster }: Operator): unknown[] | undefined {
  return newestState(cluster)
    .tables.get("tasks")
    ?.declaration.columns.map(({ defaultJson }) => defaultJson);
}

test("table set keeps the defaults of unchanged columns, and --default sets or removes one", async () => {
  const operator = await withTasks();
  await operator.must(`${SET} --column size:real --index owner`);
  expect(defaultsOf(operator)).toEqual(["false", '"nobody"', undefined]);
  await operator.must(`${SET} --column size:real --default done=null --default size=1.5`);
  expect(defaultsOf(operator)).toEqual([undefined, '"nobody"', "1.5"]);
  await operator.must('table set tasks --column owner:text=by --default owner="a=b"');
  expect(defaultsOf(operator)).toEqual(['"a=b"']);
});

test("table set changes nothing if a type or a default is unclear or invalid", async () => {
  const operator = await withTasks();
  const { version } = operator;
  for (const [line, problem] of [
    ["table set tasks --column done:text", "--default done=null"],
    ["table set tasks --column owner:text=by", "--default owner=null"],
    [`${SET} --column price`, "column price needs a type"],
    ["table set tasks --column owner=by", "--column owner:TYPE=by"],
    ["table set tasks --bucket other --column owner", "column owner needs a type"],
    [`${SET} --index none --index owner`, "can't be combined"],
    [`${SET} --default owner=ada`, "is not a valid default"],
    [`${SET} --default owner`, "is not a valid default"],
    [`${SET} --default size=1`, "no --column size"],
    [`${SET} --default done=true --default done=null`, "twice"],
    [`${SET} --default done=1`, "must be true or false"],
    [`${SET} --column all:json --default all=[1e999]`, "finite numbers"],
  ] as const)
    expect((await operator.run(...line.split(" "))).err, line).toContain(problem);
  expect(operator.version).toBe(version);
});

test("table set doesn't undo a change of the defaults that it hasn't read", async () => {
  const operator = await withTasks();
  const columns = [{ name: "done", type: "boolean", path: ["done"], default: true }];
  const headers = { "content-type": "application/json", authorization: `Bearer ${operator.token}` };
  operator.onRequest = (method, path) =>
    method === "PUT" && operator.request(method, path, JSON.stringify({ bucket: "tasks", columns }), headers);
  await expect(operator.must(`${SET}:text`)).rejects.toThrow("version-mismatch");
  expect(defaultsOf(operator)).toEqual(["true"]);
});

test("table set doesn't drop an index along with its column", async () => {
  const operator = await withTasks();
  await operator.must("table set tasks --index owner");
  await expect(operator.must("table set tasks --column done")).rejects.toThrow("--index none");
  await operator.must("table set tasks --column done --index none");
});

test("a caller who can't read a table replaces it only by naming all options", async () => {
  const operator = await withTasks();
  await operator.must("role set designer policy:tasks");
  operator.token = JSON.parse(await operator.must("token create --role designer --json")).secret;
  const line = "table set tasks --bucket tasks --column done:boolean";
  await expect(operator.must(line)).rejects.toThrow("could not be read");
  expect(defaultsOf(operator)).toEqual(["false", '"nobody"']);
  await operator.must(`${line} --prefix none --index none --default none`);
  expect(defaultsOf(operator)).toEqual([undefined]);
  await operator.must("table set other --bucket tasks --column a:real");
});

function setSchema(operator: Operator, place: string, schema: object): Promise<string> {
  return operator.must(`schema set ${place} ${fileWith(JSON.stringify(schema), "s.json")}`);
}

test("a column without a type gets the one type that the schema allows", async () => {
  const operator = await withTasks();
  const properties = {
    a: { type: ["integer", "null"] },
    b: { anyOf: [{ type: "integer" }, { type: "number" }] },
    c: { enum: ["open", "done"] },
    d: { type: "object", properties: { on: { type: "boolean" } } },
    mixed: { type: ["string", "number"] },
  };
  await setSchema(operator, "shop", { properties });
  const set = "table set t --bucket shop --json --column";
  const { columns } = JSON.parse(await operator.must(`${set} a --column b --column c --column d --column e=d.on`));
  expect(columns.map(({ type }: { type: string }) => type)).toEqual(["integer", "real", "text", "json", "boolean"]);
  await expect(operator.must(`${set} mixed`)).rejects.toThrow("needs a type");
  await setSchema(operator, "shop/old/", { properties: { a: { type: "string" } } });
  await expect(operator.must(`${set} other=a`)).rejects.toThrow("needs a type");
});

test("table set refuses a column whose field no record can have", async () => {
  const operator = await withTasks();
  const run = (options: string) => operator.run(...`table set t --bucket shop ${options}`.split(" "));
  await setSchema(operator, "shop/team/", { properties: { by: true }, additionalProperties: false });
  const { code, err } = await run("--prefix team/ --column by:text --column who:text=bye --column all:json=");
  expect([code, err.match(/column \w+ will be null/g)]).toEqual([2, ["column who will be null"]]);
  await setSchema(operator, "shop/team/red/", { type: "object" });
  expect(await run("--prefix team/ --column bye:text")).toMatchObject({
    code: 0,
    err: expect.stringContaining("will be null, except"),
  });
  await setSchema(operator, "shop/find/", { properties: { tags: { type: "array" } } });
  const ofSets = await run("--prefix find/ --column tags:text --column all:json=tags --column by:text");
  expect(ofSets.err.match(/column \w+ will be null/g)).toEqual(["column tags will be null"]);
});

test("a column from a segment of the key has its values, and stays when other options change", async () => {
  const files = Object.assign(new SimTables(seededRng(1), async () => []), { isOver: true });
  const operator = await Operator.start({ tables: () => files });
  await operator.must("table set tickets --column tenant:text@2 --column id:integer@3");
  await operator.must("table set tickets --index tenant,id");
  for (const key of ["ticket", "ticket/007/008", "ticket/acme/7/x", "ticket/acme/new"])
    await operator.must(`kv put tickets ${key} 1`);
  const table = present(newestState(operator.cluster).tables.get("tickets"), "it was declared");
  await operator.cluster.kernel.run(() => operator.cluster.kernel.sleep(1_000));
  expect(files.rowsOf(table).map(({ values }) => values)).toEqual([
    [null, null],
    ["007", 8],
    ["acme", 7],
    ["acme", null],
  ]);
  expect(JSON.stringify(await operator.must("table show tickets"))).toContain("segment 2 of the key");
});
