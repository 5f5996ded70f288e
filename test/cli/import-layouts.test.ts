import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, afterEach, describe, expect, test, vi } from "vitest";
import { NodeClient } from "../../src/cli/framework/http-client.ts";
import { Findings } from "../../src/cli/import/findings.ts";
import { currentRevisions } from "../../src/cli/import/formats/couchdb-revisions.ts";
import { FIREBASE } from "../../src/cli/import/formats/firebase.ts";
import { runProgram } from "../../src/cli/run.ts";

// Which records `starling import` makes of each layout. The node is a stub that accepts lines of up to 1,000 bytes, and
// refuses uploads.

const notHere = (): never => {
  throw new Error("this needs a process of its own");
};
const PARTS = { version: "", main: "", runNode: notHere, waitFor: notHere, recover: notHere, openRestoring: notHere };
const folder = mkdtempSync(join(tmpdir(), "starling-"));
afterAll(() => rmSync(folder, { recursive: true }));
afterEach(() => void vi.restoreAllMocks());

interface Imported {
  readonly code: number;
  readonly printed: string;
  readonly keys: readonly string[];
  readonly values: Readonly<Record<string, unknown>>;
}

async function imported(content: string, ...options: string[]): Promise<Imported> {
  const values: Record<string, unknown> = {};
  let printed = "";
  vi.spyOn(NodeClient.prototype, "request").mockImplementation(async (_, path, { body } = {}) => {
    if (!path.startsWith("/v1/import"))
      return Response.json({ type: "no-chunks", detail: "this node stores no files" }, { status: 400 });
    const response = { written: 0, empty: 0, errors: [] as object[], dryRun: path.includes("dryRun") };
    for (const [i, line] of (await new Response(body).text()).split("\n").entries()) {
      if (line.trim() === "") continue;
      const { key, value, expires } = JSON.parse(line);
      if (line.length > 1_000) response.errors.push({ line: i + 1, slug: "value-too-large", detail: "too large" });
      else if (expires !== undefined || value === false) response.empty += 1;
      else {
        response.written += 1;
        values[key] = value;
      }
    }
    return Response.json({ ...response, refused: response.errors.length });
  });
  for (const stream of [process.stdout, process.stderr])
    vi.spyOn(stream, "write").mockImplementation((text) => {
      printed += text;
      return true;
    });
  const file = join(folder, "export");
  writeFileSync(file, content);
  const code = await runProgram([process.execPath, "starling", "import", file, "--bucket", "b", ...options], PARTS);
  return { code, printed, keys: Object.keys(values).sort(), values };
}

const lines = (...values: unknown[]): string => values.map((value) => `${JSON.stringify(value)}\n`).join("");
const failure = (code: number, reason: string): object => ({
  code,
  printed: expect.stringContaining(reason),
  keys: [],
});

describe("an import that writes nothing", () => {
  test.each([
    ["--format couchdb", '{"items":[{"a":1}]}', "It should have"],
    ["--format dynamodb", '{"Table":{"TableName":"t"}}', "It should have"],
    ["--format mongodb", "[]", "no record"],
    ["--format consul", "[]", "no record"],
    ["--format firebase", "{}", "no record"],
    ["--format redis", '{"db":0,"key":"k","type":"string","value":"v","ttl":-2}', "have expired"],
    ["--format redis", '{"db":0,"key":"k","type":"hash","value":{"$value":"5"}}', "are reserved for numbers"],
    ["--format couchdb", '[{"_id":"a","_rev":"2-a","_deleted":true}]', "no record"],
    ["--records data", '{"data":{},"other":1}', "no record"],
  ])("fails with %s for %s, also in a dry run", async (options, content, reason) => {
    expect(await imported(content, ...options.split(" "))).toMatchObject(failure(1, reason));
    expect(await imported(content, ...options.split(" "), "--dry-run")).toMatchObject(failure(1, reason));
  });

  test("fails for CSV without rows", async () => {
    expect(await imported("id,name\n", "--key-column", "id")).toMatchObject(failure(1, "no record"));
  });

  test.each([
    ["couchdb", '{"error":"unauthorized","reason":"You are not a server admin."}', "unauthorized"],
    ["firebase", '{"error":"Permission denied"}', "Permission denied"],
  ])("names the error that %s has sent", async (format, content, reason) => {
    expect(await imported(content, "--format", format)).toMatchObject(failure(2, reason));
  });

  test.each([
    ["a blank file", " \n", []],
    ["a blank table", "", ["--delimiter", ","]],
    ["a line that clears its key", '{"key":"k","type":"flag","value":false}', []],
    ["a resumed import with no record left", '{"key":"k","value":1}', ["--skip", "1"]],
  ])("succeeds for %s", async (_, content, options) => {
    expect(await imported(content, ...options)).toMatchObject({ code: 0, keys: [] });
  });
});

describe("CouchDB", () => {
  const tea = { _id: "tea", _rev: "1-a", price: 4 };
  const docs = [tea, { _id: "cocoa", _rev: "1-b" }, { _id: "cocoa", _rev: "2-c", _deleted: true }];
  const changes = [
    { seq: 1, id: "tea", changes: [{ rev: "1-a" }], doc: tea },
    { seq: 2, id: "cocoa", changes: [{ rev: "2-c" }], deleted: true },
  ];

  test.each([
    ["_bulk_docs", lines({ new_edits: false, docs })],
    ["_changes", lines({ results: changes, last_seq: 2, pending: 0 })],
    ["an array", JSON.stringify(docs, null, 2)],
    ["lines", lines(...docs)],
    ["couchbackup", lines({ name: "@cloudant/couchbackup", version: "2.11.0", mode: "full" }, docs.slice(0, 2), docs)],
    ["pouchdb-dump", lines({ version: "1", db_type: "http", db_info: {} }, { docs }, { seq: 3 })],
  ])("%s is recognized, and a deleted document is left out", async (_, content) => {
    const { code, values, printed } = await imported(content);
    expect([code, values]).toEqual([0, { tea: { _id: "tea", price: 4 } }]);
    expect(printed).toMatch(/deleted documents \(\d\): cocoa/);
  });

  test("documents that are stored as they are don't include deleted ones, except with --format json", async () => {
    const byId = ["--key-column", "_id"];
    expect((await imported(lines(...docs), ...byId)).values).toEqual({ tea });
    expect((await imported(lines({ docs }), "--records", "docs", ...byId)).values).toEqual({ tea });
    expect((await imported(lines(docs), "--format", "json", ...byId)).keys).toEqual(["cocoa", "tea"]);
  });

  /** `-3 c b a` is a deleted revision of generation 3 with the hash c and the ancestors b and a. */
  function revision(text: string): object {
    const [generation = "", ...ids] = text.split(" ");
    const _rev = `${Math.abs(Number(generation))}-${ids[0]}`;
    return { _id: "d", _rev, text, ...(text.startsWith("-") && { _deleted: true }), _revisions: { ids } };
  }

  test.each([
    ["a deletion of the same branch", ["2 b a", "-3 c b a"], undefined],
    ["a deletion without a history", ["2 b", "-3 c"], undefined],
    ["a document that was created again", ["-2 b a", "3 c b a"], "3 c b a"],
    ["a deleted branch of a conflict", ["2 b a", "-3 y x a"], "2 b a"],
    ["a conflict, by generation", ["9 z y", "10 b a"], "10 b a"],
    ["a conflict, by hash", ["2 b a", "2 c a", "1 a"], "2 c a"],
  ])("the winner is CouchDB's in either order: %s", async (_, revisions, text) => {
    for (const order of [revisions, revisions.toReversed()])
      expect((await imported(lines(tea, ...order.map(revision)))).values.d).toEqual(text && { _id: "d", text });
  });

  test("the revisions of repeated documents have a limit", async () => {
    async function* read(): AsyncGenerator<{ path: []; line: number; text: string }> {
      for (const text of ["1 a", "3 c b a"]) yield { path: [], line: 1, text: JSON.stringify(revision(text)) };
    }
    await currentRevisions(read, new Findings(), 3);
    await expect(currentRevisions(read, new Findings(), 2)).rejects.toThrow("more than 2 revisions");
  });

  test.each([[[]], [["--dry-run"]]])("if uploads fail, only large attachments are refused %j", async (options) => {
    const _attachments = { small: { data: "AP+A" }, large: { data: "AP+A".repeat(500) } };
    const { code, keys, printed } = await imported(lines({ ...tea, _attachments }), ...options);
    expect([code, keys]).toEqual([1, ["tea", "tea/small"]]);
    expect(printed).toMatch(/limits.value_bytes.*stores no files \(key tea\/large\)/);
  });
});

describe("DynamoDB", () => {
  const items = [{ id: { S: "tea" }, price: { N: "4" } }, { id: { S: "cocoa" } }];
  const puts = items.map((Item) => ({ PutRequest: { Item } }));

  test.each([
    ["a batch", lines({ Shop: puts })],
    ["a batch for a table named Items", lines({ Items: puts })],
    ["RequestItems", lines({ RequestItems: { Shop: puts }, ReturnConsumedCapacity: "NONE" })],
    ["an array of requests", lines(puts)],
    ["an array of items", lines(items)],
    ["lines of items", lines(...items)],
    ["an array of wrapped items", lines(items.map((Item) => ({ Item })))],
  ])("%s is recognized", async (_, content) => {
    const { code, values } = await imported(content);
    expect([code, values]).toEqual([0, { tea: { id: "tea", price: 4 }, cocoa: { id: "cocoa" } }]);
  });

  test("a batch for several tables needs a choice", async () => {
    const content = lines({ Shop: puts, Staff: [{ PutRequest: { Item: { name: { S: "ada" } } } }] });
    expect(await imported(content)).toMatchObject(failure(2, "--format dynamodb --records 'Staff'"));
    expect((await imported(content, "--format", "dynamodb", "--records", "Staff")).keys).toEqual(["ada"]);
  });

  test("a batch that deletes is refused", async () => {
    const content = lines({ Shop: puts }, { Shop: [{ DeleteRequest: { Key: items[1] } }] });
    expect(await imported(content)).toMatchObject(failure(2, "DeleteRequest"));
  });

  test("a key column that names a type keeps the items as they are", async () => {
    expect((await imported(lines(items), "--key-column", "id.S")).values.tea).toEqual(items[0]);
  });
});

describe("Firebase", () => {
  const [push, user] = ["-Nx1aaaaaaaaaaaaaaaa", "kX9pQ2mZ7bTfL4sWc8RdY1vHn3Ja"];
  const shops = { north: { address: { city: "A" }, hours: { open: 9 } }, south: { name: "S", address: { city: "B" } } };

  test.each([
    [{ tasks: [null, { n: 1 }, { n: 2 }] }, ["tasks/1", "tasks/2"]],
    [[null, { n: 1 }], ["1"]],
    [
      { orders: { [push]: { n: 1 } }, pushNotificationSubscription: { on: true } },
      [`orders/${push}`, "pushNotificationSubscription"],
    ],
    [{ [user]: { address: { city: "A" } }, guest: { address: { city: "B" } } }, ["guest", user]],
    [{ users: { ada: { n: 1 } }, settings: { theme: "dark", limits: { max: 1 } } }, ["settings", "users/ada"]],
  ])("%j has the records %j", async (tree, keys) => {
    expect(await imported(lines(tree))).toMatchObject({ code: 0, keys });
  });

  test.each([
    [shops, "resembles the record south"],
    [{ [push]: { n: 1 }, orders: { [push]: { n: 1 } } }, "so does the root"],
    [{ users: { ada: { n: 1 }, bob: { n: 2 }, count: 2 } }, "similar objects beside other values"],
    [{ settings: { theme: "dark", font: "serif", [push]: true } }, "few ids"],
  ])("the signs in %j disagree", async (tree, reason) => {
    const result = await imported(lines(tree));
    expect(result).toMatchObject(failure(2, reason));
    expect(result.printed).toContain("--collections 'none'");
  });

  test("--collections decides, and so does an answer at a terminal", async () => {
    const content = lines(shops);
    expect((await imported(content, "--collections", "none")).keys).toEqual(["north", "south"]);
    expect(await imported(content, "--collections", "north,west")).toMatchObject(failure(2, '"west"'));
    const open = (): AsyncIterable<Uint8Array> => ReadableStream.from([Buffer.from(content)]);
    const job = { open, head: [], options: {}, bucket: "b", findings: new Findings(), ask: async () => "2" };
    const keys: string[] = [];
    for await (const { text } of await FIREBASE.read(job)) keys.push(JSON.parse(text).key);
    expect(keys).toEqual(["north/address", "north/hours", "south"]);
  });

  test("arrays without gaps could be any JSON, so the error names --format firebase", async () => {
    const content = lines({ tasks: [{ n: 1 }] });
    expect(await imported(content)).toMatchObject(failure(2, "--format firebase"));
    expect((await imported(content, "--format", "firebase")).keys).toEqual(["tasks/0"]);
  });
});
