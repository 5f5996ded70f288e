import { readdirSync, readFileSync } from "node:fs";
import { dirname } from "node:path";
import { expect } from "vitest";
import { fileWith, Operator, type Run } from "../../../cli/apply/kit.ts";
import { HARMLESS, type PartialRun, type Removal, type Row, type Rows } from "../row.ts";

// The commands kv, hold, import, export, history, conflicts and explain.

const NAMED: Row = { removes: "what it names", does: "all or nothing" };

/** Bucket `b` has the records a/1 and a/2. */
async function withRecords(): Promise<Operator> {
  const operator = await Operator.start();
  for (const key of ["a/1", "a/2"]) await operator.must(`kv put b ${key} v`);
  return operator;
}

/** The record b/k has a value from each region. */
async function withConflict(): Promise<Operator> {
  const operator = await Operator.start();
  const { cluster } = operator;
  const put = (node: string) => cluster.request(node, { method: "PUT", path: "/v1/kv/b/k", body: node });
  await cluster.kernel.run(() => Promise.all(["eu1", "us1"].map(put)));
  await cluster.kernel.runFor(2_000);
  return operator;
}

/** The node that commands talk to may not serve the home `eu`. */
async function outsideHome(): Promise<Operator> {
  const operator = await withRecords();
  await operator.must("home set eu --buckets eu- --regions eu=1 --shards 1 --outside refuse");
  return operator;
}

const withoutHome =
  (line: string): PartialRun =>
  async () =>
    (await outsideHome()).run(...line.split(" "), "--json");

const deleting =
  (...words: string[]) =>
  async (): Promise<Removal> => {
    const operator = await withRecords();
    return {
      run: (...more) => operator.run("kv", "del", "b", ...words, ...more),
      isIntact: async () => (await operator.request("GET", "/v1/kv/b/a/1")).ok,
    };
  };

/** @param missing what the result must name as missing */
const importing =
  (missing: string, content: string, ...options: string[]): PartialRun =>
  async () => {
    const operator = await Operator.start();
    const request = operator.request.bind(operator);
    // An import streams its body, which the simulator takes only as a whole.
    operator.request = async (method, path, body, headers) =>
      request(method, path, body && (await new Response(body).text()), headers);
    const run = await operator.run("import", fileWith(content, "in.json"), "--bucket", "b", "--json", ...options);
    expect(JSON.parse(run.out).incomplete.join(), run.err).toContain(missing);
    return run;
  };

async function exportWithoutHome(): Promise<Run> {
  const file = fileWith("an earlier export\n", "all.ndjson");
  const run = await (await outsideHome()).run("export", "--out", file, "--json");
  expect(readFileSync(file, "utf8")).toBe("an earlier export\n");
  expect(readFileSync(JSON.parse(run.out).file, "utf8")).toContain('"key":"a/2"');
  return run;
}

async function exportThatBreaksOff(): Promise<Run> {
  const operator = await withRecords();
  const request = operator.request.bind(operator);
  operator.request = async (method, path, ...rest) =>
    path.startsWith("/v1/export")
      ? new Response('{"bucket":"b","ke', { headers: { "starling-node": "us1" } })
      : request(method, path, ...rest);
  const folder = dirname(fileWith("", "other"));
  const run = await operator.run("export", "--out", `${folder}/all.ndjson`, "--json");
  expect(readdirSync(folder)).toEqual(["other"]);
  return run;
}

async function deletionThatIsLost(): Promise<Run> {
  const operator = await withRecords();
  const request = operator.request.bind(operator);
  operator.request = async (method, path, ...rest) => {
    const response = await request(method, path, ...rest);
    if (method !== "DELETE") return response;
    const running = { ...((await response.json()) as object), id: "forgotten", state: "running" };
    return Response.json(running, { status: 202, headers: { "starling-node": "us1" } });
  };
  return operator.run("kv", "del", "b", "--all", "--yes", "--json");
}

const OPERATIONS = [
  "incr",
  "decr",
  "bound",
  "take",
  "give-back",
  "reset",
  "enable",
  "disable",
  "add",
  "remove",
  "clear",
];

export const RECORDS: Rows = {
  ...Object.fromEntries(
    [...OPERATIONS, "set-field", "remove-field", "expire", "ops", "attach", "put"].map((name) => [`kv ${name}`, NAMED]),
  ),
  "kv get": HARMLESS,
  // A missing shard is an error, and the JSON has `more` at the limit.
  "kv ls": HARMLESS,
  // Existing records keep their expiry times.
  "kv ttl": HARMLESS,
  "kv buckets": { removes: "nothing", does: { "a home is missing": withoutHome("kv buckets") } },
  "kv del": {
    removes: {
      "--prefix": deleting("--prefix", "a/"),
      "--segment": deleting("--segment", "1", "--name", "a"),
      "--all": deleting("--all"),
    },
    does: { "the node forgets the deletion": deletionThatIsLost },
  },
  "hold take": NAMED,
  "hold keep": NAMED,
  "hold give-back": NAMED,
  import: {
    removes: "what it names",
    does: {
      "a line is refused": importing(
        "1 lines were refused; all others",
        '{"key":"a","value":1}\n{"key":"b","type":"counter","value":"x"}\n',
      ),
      "a dry run finds a refused line": importing(
        "1 lines would be refused",
        '{"key":"b","type":"counter","value":"x"}\n',
        "--dry-run",
      ),
      "the import stops at a broken record": importing("--skip 1", '{"id":1}\n{"no":2}\n', "--key-column", "id"),
      "the key column is not unique": importing(
        "--last-wins",
        '{"id":1,"n":1}\n{"id":1,"n":2}\n',
        "--key-column",
        "id",
      ),
      "the file says that it is incomplete": importing(
        "the file lists only 1",
        '{"total_rows":2,"rows":[{"id":"a","doc":{"_id":"a"}}]}',
      ),
    },
  },
  export: {
    removes: "what it names",
    does: { "a home is missing": exportWithoutHome, "the response breaks off": exportThatBreaksOff },
  },
  // The JSON's `end` says whether there is more.
  history: HARMLESS,
  explain: HARMLESS,
  "conflicts ls": { removes: "nothing", does: { "a home is missing": withoutHome("conflicts ls") } },
  "conflicts summary": { removes: "nothing", does: { "a home is missing": withoutHome("conflicts summary") } },
  "conflicts show": HARMLESS,
  "conflicts undo": NAMED,
  "conflicts resolve": {
    removes: {
      "--all": async () => {
        const operator = await withConflict();
        return {
          run: (...more) => operator.run("conflicts", "resolve", "--all", "--take", "shown", ...more),
          isIntact: async () => (await operator.request("GET", "/v1/kv/b/k")).headers.has("starling-conflict"),
        };
      },
    },
    does: {
      "a home is missing": withoutHome("conflicts resolve --all --take shown --yes"),
      "the rule leaves a conflict open": async () =>
        (await withConflict()).run("conflicts", "resolve", "--all", "--take", "proposal", "--yes", "--json"),
    },
  },
};
