import { expect, test } from "vitest";
import { seededRng } from "../../src/core/kernel/rng.ts";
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
  await operator.must('table set tasks --column owner=by --default owner="a=b"');
  expect(defaultsOf(operator)).toEqual(['"a=b"']);
});

test("table set changes nothing if a default is unclear or invalid", async () => {
  const operator = await withTasks();
  const { version } = operator;
  for (const [line, problem] of [
    ["table set tasks --column done", "--default done=null"],
    ["table set tasks --column owner=by", "--default owner=null"],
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
  expect((await operator.run(...SET.split(" "))).err).toContain("version-mismatch");
  expect(defaultsOf(operator)).toEqual(["true"]);
});

test("table set warns a caller who may replace a table, but can't read its defaults", async () => {
  const operator = await withTasks();
  await operator.must("role set designer policy:tasks");
  operator.token = JSON.parse(await operator.must("token create --role designer --json")).secret;
  const warning = "could not be read";
  expect(await operator.run(...SET.split(" "))).toMatchObject({ code: 0, err: expect.stringContaining(warning) });
  const created = await operator.run("table", "set", "other", "--bucket", "tasks", "--column", "a:real");
  expect(created).toMatchObject({ code: 0, err: expect.not.stringContaining(warning) });
});

test("table set warns of a column whose field the records won't have", async () => {
  const operator = await withTasks();
  const setSchema = (place: string, schema: object) =>
    operator.must(`schema set ${place} ${fileWith(JSON.stringify(schema), "s.json")}`);
  const notesOf = async (options: string): Promise<string> =>
    (await operator.run(...`table set t --bucket shop ${options}`.split(" "))).err;
  await setSchema("shop/team/", { properties: { by: true }, additionalProperties: false });
  const said = await notesOf("--prefix team/ --column by --column who=bye --column all:json=");
  expect(said.match(/column \w+ will be null/g)).toEqual(["column who will be null"]);
  await setSchema("shop/team/red/", { type: "object" });
  expect(await notesOf("--prefix team/ --column bye")).toContain("will be null, except");
  await setSchema("shop/find/", { properties: { tags: { type: "array" } } });
  const ofSets = await notesOf("--prefix find/ --column tags --column all:json=tags --column by");
  expect(ofSets.match(/column \w+ will be null/g)).toEqual(["column tags will be null"]);
});
