import { randomBytes } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import { describe, expect, test } from "vitest";
import { type Ended, starlingNow } from "../command.ts";
import { cluster, url } from "./node.ts";

// The exports of other databases (test/cli/exports), each imported into a real node by one command.

const starling = (args: readonly string[], input = ""): Ended => starlingNow({ STARLING_NODE: url }, args, input);
const fixture = (name: string): string => join(import.meta.dirname, "../../cli/exports", name);
const get = (bucket: string, key: string): Promise<Response> => fetch(`${url}/v1/kv/${bucket}/${key}`);
const expiresOf = async (bucket: string, key: string): Promise<string | null> =>
  (await get(bucket, key)).headers.get("starling-expires");

/** Imports a file, and returns what the command has said about it. */
function imported(path: string, bucket: string, ...options: string[]): string {
  const { code, stderr } = starling(["import", path, "--bucket", bucket, ...options]);
  expect(code, stderr).toBe(0);
  return stderr;
}

/** The same for a file of which some data is left out. */
function importedInPart(path: string, bucket: string, ...options: string[]): string {
  const { code, stderr } = starling(["import", path, "--bucket", bucket, ...options]);
  expect(code, stderr).toBe(1);
  return stderr;
}

function gzipped(name: string): string {
  const path = join(cluster.dir, "no-telling-name");
  writeFileSync(path, gzipSync(readFileSync(fixture(name))));
  return path;
}

/** All records of a bucket as a GET answers them. They are compared as text, because parsing would round their numbers. */
async function records(bucket: string): Promise<Record<string, string>> {
  const { items } = (await (await fetch(`${url}/v1/kv/${bucket}`)).json()) as {
    items: { key: string }[];
  };
  const entries = items.map(async ({ key }) => {
    const response = await get(bucket, key);
    const type = response.headers.get("content-type") ?? "";
    const bytes = Buffer.from(await response.arrayBuffer());
    return [key, /^text|json/.test(type) ? bytes.toString() : `${type} ${bytes.toString("hex")}`];
  });
  return Object.fromEntries(await Promise.all(entries));
}

const bytes = (base64: string): string => `{"$b64":"${base64}","contentType":"application/octet-stream"}`;

test("CouchDB: documents and attachments are kept, and what is left out is named", async () => {
  const said = importedInPart(gzipped("couchdb.export"), "couch");
  expect(await records("couch")).toEqual({
    ada: '{"_attachments":{"me.png":{"content_type":"image/png","revpos":2}},"_id":"ada","big":9223372036854775807,"city":"Rome","odd":{"$b64":"AP8="}}',
    "ada/me.png": "image/png 00ff80",
    bob: '{"_attachments":{"cv.txt":{"content_type":"text/plain","revpos":2,"length":5,"stub":true}},"_id":"bob"}',
  });
  for (const named of ["CouchDB", "_design/app", "_rev", "bob/cv.txt", "deleted documents (1): eve", "nobody"])
    expect(said).toContain(named);
});

test("CouchDB: attachments that are too large for a value become files, and a second import keeps them", async () => {
  const path = join(cluster.dir, "photos.json");
  // The largest value; a file that the node first refuses as a value; a file of three parts that is never sent as a value.
  const photos = { value: randomBytes(2 ** 20), over: randomBytes(2 ** 20 + 1), parts: randomBytes(2 ** 23 + 3) };
  const importPhotos = (...options: string[]): string => {
    const entries = Object.entries(photos).map(([name, data]) => [
      name,
      { content_type: "image/jpeg", data: data.toString("base64") },
    ]);
    writeFileSync(path, JSON.stringify({ docs: [{ _id: "d", _attachments: Object.fromEntries(entries) }] }));
    return imported(path, "photos", ...options);
  };
  const has = async (route: string, name: keyof typeof photos): Promise<boolean> =>
    photos[name].equals(Buffer.from(await (await fetch(`${url}/v1/${route}/photos/d/${name}`)).arrayBuffer()));
  expect(importPhotos("--dry-run")).toContain("become files (2)");
  expect((await get("photos", "d/over")).status).toBe(404);
  importPhotos("--name", "photos");
  expect([await has("kv", "value"), await has("files", "over"), await has("files", "parts")]).toEqual([
    true,
    true,
    true,
  ]);
  const reference = await (await get("photos", "d/parts")).json();
  expect(reference).toMatchObject({ size: photos.parts.length, type: "image/jpeg" });
  photos.over = randomBytes(2 ** 20 + 1);
  importPhotos();
  expect(await (await get("photos", "d/parts")).json()).toEqual(reference);
  expect([await has("files", "over"), (await get("photos", "d/over")).headers.get("starling-conflict")]).toEqual([
    true,
    null,
  ]);
});

test.each(["relaxed", "canonical"])("MongoDB, %s: numbers keep their digits", async (form) => {
  const said = imported(fixture(`mongodb-${form}.export`), form);
  expect(await records(form)).toEqual({
    "65a1f0c2e4b0a1b2c3d4e5f6": `{"_id":"65a1f0c2e4b0a1b2c3d4e5f6","big":9223372036854775807,"born":"1969-07-20T20:17:40.000Z","home":{"type":"set","value":"Rome"},"name":"Zoë","none":null,"photo":${bytes("AP+A")},"price":1234567890123456789012345678901.230,"ratio":0.1,"seen":"2024-01-31T12:00:00.120Z","tags":["a",9007199254740993],"visits":3}`,
    bob: '{"_id":"bob","far":{"$numberDouble":"Infinity"},"files":[{"$b64":"AQI="}],"friend":"65a1f0c2e4b0a1b2c3d4e5f6","like":{"$regularExpression":{"pattern":"^a","options":"i"}},"uuid":"73ffd264-44b3-4c69-90e8-e7d1dfc035d4"}',
    7: '{"_id":7,"whole":2.0}',
  });
  expect(said).toMatch(/MongoDB.*stay Extended JSON \(2\): \$numberDouble, \$regularExpression/s);
});

describe("DynamoDB", () => {
  const table = fixture("dynamodb-s3.export");

  test("an export keeps 38 digits, bytes, sets and expiry times", async () => {
    expect(
      imported(gzipped("dynamodb-s3.export"), "dynamo", "--key-column", "pk,sk", "--ttl-column", "until"),
    ).toContain("DynamoDB");
    expect(await records("dynamo")).toEqual({
      "ada/1": `{"exact":1234567890123456789012345678.9012345678,"home":{"rooms":[2,null,false]},"ids":[9223372036854775807,1],"photo":${bytes("AP+A")},"pk":"ada","sk":1,"tags":["a","b"],"until":4102444800}`,
      "ada/2": '{"pk":"ada","sk":2,"until":0}',
    });
    expect(await expiresOf("dynamo", "ada/1")).toBe("2100-01-01T00:00:00.000Z");
    expect(await expiresOf("dynamo", "ada/2")).toBeNull();
  });

  test("a key and a TTL that aren't certain are asked for, and a key that isn't unique is refused", async () => {
    const asked = starling(["import", table, "--bucket", "asked"]);
    expect([asked.code, asked.stderr]).toEqual([2, expect.stringMatching(/--key-column 'pk'.*--ttl-column 'until'/s)]);
    const half = starling(["import", table, "--bucket", "asked", "--key-column", "pk", "--ttl-column", "none"]);
    expect([half.code, half.stderr]).toEqual([2, expect.stringContaining("the sort key")]);
    expect(await records("asked")).toEqual({});
  });

  test("a scan from another program has a certain key, and says that it isn't complete", async () => {
    const { stderr } = starling(["import", "--bucket", "scan"], readFileSync(fixture("dynamodb-scan.export"), "utf8"));
    expect(await records("scan")).toEqual({ ada: '{"user":"ada","visits":3}', bob: '{"user":"bob"}' });
    expect(stderr).toMatch(/the key is user.*isn't complete/s);
  });
});

test("Consul: values keep their bytes", async () => {
  expect(importedInPart(fixture("consul.export"), "consul")).toMatch(/Consul.*flags.*shop\/limits has 42/s);
  expect(await records("consul")).toEqual({
    "shop/empty/": "",
    "shop/limits": '{ "max": 1.10 }',
    "shop/logo": "application/octet-stream 00ff80",
    "shop/name": 'Café "Zoë"',
    "shop/port": "5432",
  });
});

test("Firebase: the key of a record is its path", async () => {
  expect(imported(gzipped("firebase.export"), "fire")).toMatch(/Firebase.*levels, users/s);
  expect(await records("fire")).toEqual({
    "levels/1": '{"name":"first"}',
    settings: '{"limits":{"max":1.10},"theme":"dark"}',
    "users/-Nx1aB2cD3eF4gH5iJ6k": '{"friends":{"bob":true},"name":"Zoë","seen":1706702400120}',
    "users/-Nx2aB2cD3eF4gH5iJ6k": '"gone"',
    version: "3",
  });
});

describe("Redis", () => {
  test.each(["redis-6.2", "redis-7.0", "redis-8.8", "valkey-9"])("the snapshot of %s", async (name) => {
    // Keys that never expire must not get this default.
    expect(starling(["bucket", "set", name, "--ttl", "1h"]).code).toBe(0);
    expect(imported(gzipped(`${name}.rdb`), name)).toMatch(/snapshot of Redis.*database 2/s);
    expect(await records(name)).toEqual({
      big: "9223372036854775807",
      ids: '["-2","1","70000"]',
      logo: "application/octet-stream 00ff80",
      long: "tea".repeat(100),
      minus: "-70000",
      mixed: `["${"y".repeat(70)}",{"$b64":"/w=="}]`,
      motto: "Café",
      queue: `["a","1","-300","${"z".repeat(5000)}","end"]`,
      ranks: `{"${"w".repeat(70)}":0.1}`,
      scores: '{"ada":0.1,"bob":2,"eve":"inf"}',
      session: "abc",
      tags: '["a","b"]',
      "user:1": `{"age":"36","debt":"-5000","id":"9007199254740993","int":"2000000000","name":"Ada","photo":${bytes("/wA=")},"wide":"8000000"}`,
      "user:2": `{"bio":"${"x".repeat(70)}"}`,
      visits: "42",
    });
    expect(await records(`${name}-db2`)).toEqual({ motto: "other" });
    expect([await expiresOf(name, "session"), await expiresOf(name, "motto")]).toEqual([
      "2100-01-01T00:00:00.123Z",
      null,
    ]);
  });

  test.each([
    ["redis-6.2-stream", ["a stream can't be imported (key events)"]],
    ["redis-7.0-stream", ["(key events)", "left out: libraries of functions"]],
    ["valkey-9-stream", ["(key events)", "own expiry times can't be imported (key fields)"]],
    ["redis-8.8-fields", ["(key fields)", "(key fields2)", "the module type vectorset"]],
  ])("%s: keys without a counterpart are refused by name, and the others are written", (name, named) => {
    const { code, stdout, stderr } = starling(["import", fixture(`${name}.rdb`), "--bucket", name]);
    expect([code, stdout]).toEqual([1, expect.stringContaining("16 records written")]);
    for (const text of [...named, "the key is not UTF-8 text (key 0xff)"]) expect(stderr).toContain(text);
  });

  test("the lines of redis-dump", async () => {
    expect(imported(fixture("redis-dump.export"), "dumped")).toMatch(
      /redis-dump.*which count from now \(1\): session/s,
    );
    expect(await records("dumped")).toEqual({
      motto: "Café",
      queue: '["a","1"]',
      scores: '{"ada":0.1,"bob":2}',
      session: "abc",
      tags: '["a","b"]',
      "user:1": '{"id":"9007199254740993","name":"Ada"}',
    });
    expect(await expiresOf("dumped", "session")).not.toBeNull();
  });
});

describe("other JSON", () => {
  function saved(content: string): string {
    const path = join(cluster.dir, "other.json");
    writeFileSync(path, content);
    return path;
  }

  test("the records and their key are found by paths, and repeated keys and members are told", async () => {
    const path = saved('{"meta":1,"data":{"items":[{"user":{"id":7},"n":1},{"user":{"id":7},"n":2,"n":3}]}}');
    expect(starling(["import", path, "--bucket", "nested"]).stderr).toContain("--records PATH");
    const said = importedInPart(path, "nested", "--records", "data.items", "--key-column", "user.id");
    expect(await records("nested")).toEqual({ 7: '{"n":3,"user":{"id":7}}' });
    expect(said).toMatch(/outside of --records \(1\): meta.*name occurs twice.*1 records have the same key/s);
  });

  test("the names of members are keys, also below a star", async () => {
    imported(saved('{"rooms":{"a":{"m1":{"n":1}},"b":{"m1":2}}}'), "star", "--records", "rooms.*");
    expect(await records("star")).toEqual({ "a/m1": '{"n":1}', "b/m1": "2" });
  });

  test("with a plain key column, objects that resemble an export stay as they are", async () => {
    const path = saved('{"_id":{"$oid":"65a1"},"name":"ada"}\n');
    expect(imported(path, "plain", "--key-column", "name")).toContain("add --format mongodb");
    imported(path, "plain", "--key-column", "_id.$oid");
    expect(await records("plain")).toEqual({
      ada: '{"_id":{"$oid":"65a1"},"name":"ada"}',
      "65a1": '{"_id":"65a1","name":"ada"}',
    });
  });

  test.each([
    [["--bucket", "no", "--records", "rows"], '{"a":[]}', "no array or object at rows"],
    [["--bucket", "no", "--ttl-column", "t"], '{"_id":1}', "--ttl-column has no meaning for an export of MongoDB"],
    [[], '{"_id":1}', "add --bucket NAME"],
    [["--bucket", "no"], '{"total_rows":1,"rows":[{"id":"a","key":"a","value":{}}]}', "?include_docs=true"],
    [["--bucket", "no"], '{"Metadata":{},"Keys":{"pk":{"S":"a"}}}', "incremental export"],
  ])("%j with %s is refused", (options, content, why) => {
    const { code, stderr } = starling(["import", saved(content), ...options]);
    expect([code, stderr]).toEqual([2, expect.stringContaining(why)]);
  });
});
