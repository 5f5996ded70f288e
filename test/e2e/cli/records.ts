import { spawnSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import { describe, expect, test } from "vitest";
import { WITHOUT_AWS } from "../../without-aws.ts";
import { MAIN } from "../cluster.ts";
import { type Ended, starlingNow } from "../command.ts";
import { ANYBODY } from "../secured.ts";
import { cluster, url } from "./node.ts";

// The command line against a real node: what is printed, and the exit codes that scripts rely on.

function starling(args: readonly string[], input = ""): Ended {
  return starlingNow({ STARLING_NODE: url }, args, input);
}

function printed(...args: string[]): string {
  const { code, stdout, stderr } = starling(args);
  expect({ code, args, stderr: code === 0 ? "" : stderr }).toEqual({ code: 0, args, stderr: "" });
  return stdout;
}

describe("tables", () => {
  const ask = async (sql: string): Promise<{ readonly type?: string; readonly rows?: readonly unknown[] }> => {
    const headers = { "content-type": "application/json" };
    const answer = await fetch(`${url}/v1/query`, { method: "POST", headers, body: JSON.stringify({ sql }) });
    return (await answer.json()) as Awaited<ReturnType<typeof ask>>;
  };

  test("records are rows, a live query tells what changes, and what never ends is ended while others are served", async () => {
    const endless = ask("WITH RECURSIVE a(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM a) SELECT count(*) FROM a");
    printed("kv", "put", "stock", "a", '{"n":1,"at":{"city":"Oslo"}}', "--type", "application/json");
    printed("table", "set", "stock", "--column", "n:integer", "--column", "city:text=at.city", "--index", "city");
    await expect.poll(() => printed("table", "ls")).toContain("stock\tstock\t2\t");
    await expect.poll(() => starling(["query", "SELECT * FROM stock"]).stdout).toContain("a\t1\tOslo\t0\t–");
    const live = await fetch(`${url}/v1/query?live`, {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: JSON.stringify({ sql: "SELECT key, n FROM stock WHERE n > ?", params: [1] }),
    });
    const events = live.body?.pipeThrough(new TextDecoderStream()).getReader();
    expect((await events?.read())?.value).toMatch(/^event: snapshot\n.*"rows":\[\]/);
    printed("kv", "put", "stock", "b", '{"n":2}', "--type", "application/json");
    expect((await events?.read())?.value).toMatch(/"change":"insert".*"values":\["b",2\]/);
    await events?.cancel();
    expect(printed("query", "SELECT '=1+1' AS f, -2 AS n", "--csv")).toBe("f,n\r\n'=1+1,-2\r\n");
    expect((await ask("SELECT a.n FROM stock a, json_each('[1,2]')")).rows).toHaveLength(4);
    const refused = [
      "SELECT load_extension('x')",
      "WITH a AS (SELECT 1) DELETE FROM stock",
      "SELECT 1) SELECT * FROM (SELECT 2",
      "SELECT * FROM none",
    ];
    for (const sql of refused) expect((await ask(sql)).type).toBe("bad-sql");
    const endlessRows = "WITH RECURSIVE a(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM a) SELECT x FROM a";
    expect((await ask(endlessRows)).type).toBe("too-many-rows");
    expect(await endless).toMatchObject({ type: "query-too-long", status: 413 });
    expect(printed("table", "drop", "stock")).toContain("records stay");
  });
});

describe("kv", () => {
  test("a value is written from an argument, a file or standard input, and comes back byte by byte", () => {
    printed("kv", "put", "demo", "a", "hello");
    expect(printed("kv", "get", "demo", "a")).toBe("hello");
    const file = join(cluster.dir, "value");
    writeFileSync(file, "ä\n\u0000");
    printed("kv", "put", "demo", "from file", "--file", file, "--type", "application/octet-stream");
    expect(printed("kv", "get", "demo", "from file")).toBe("ä\n\u0000");
    expect(starling(["kv", "put", "demo", "../x", "-"], "piped").code).toBe(0);
    expect(printed("kv", "get", "demo", "../x")).toBe("piped");
    expect(printed("kv", "ls", "demo").split("\n")).toContain("../x\tregister\t5 B\t");
  });

  test("a value that is not UTF-8 is kept byte by byte, and called what it is", () => {
    const file = join(cluster.dir, "utf16.txt");
    writeFileSync(file, "\ufeffhello", "utf16le");
    const { code, stderr } = starling(["kv", "put", "demo", "utf16", "--file", file]);
    expect([code, stderr]).toEqual([0, expect.stringContaining("it is stored as bytes (application/octet-stream)")]);
    expect(JSON.parse(printed("kv", "get", "demo", "utf16", "--json")).contentType).toBe("application/octet-stream");
    printed("kv", "put", "demo", "utf16", "--file", file, "--type", "text/plain");
    expect(printed("kv", "get", "demo", "utf16")).toBe("hello");
  });

  test("a record ends when its writer, or its bucket, says; a prefix goes after a dry run", () => {
    const expires = (key: string): unknown => JSON.parse(printed("kv", "get", "brief", key, "--json")).expires;
    printed("kv", "put", "brief", "a/1", "x", "--ttl", "12h");
    printed("kv", "incr", "brief", "a/2", "--ttl", "12h");
    printed("kv", "put", "brief", "b", "x");
    expect([expires("a/1"), expires("a/2"), expires("b")]).toEqual([expect.any(String), expect.any(String), undefined]);
    expect([printed("kv", "ttl", "brief", "30d"), printed("kv", "ttl", "brief", "none")]).toEqual([
      "30d\n",
      "for ever\n",
    ]);
    printed("bucket", "create", "typed", "--type", "counter", "--ttl", "1h");
    printed("kv", "ttl", "typed", "none");
    expect(JSON.parse(printed("--json", "kv", "ttl", "typed"))).toMatchObject({ ttl: null, type: "counter" });
    expect(printed("kv", "del", "brief", "--prefix", "a/", "--dry-run")).toBe("2 records would be deleted\n");
    expect(printed("kv", "del", "brief", "--prefix", "a/", "--yes")).toBe("2 records deleted\n");
    expect(starling(["kv", "del", "brief"]).code).toBe(2);
    expect(printed("kv", "ls", "brief").split("\n")[1]).toContain("b\t");
  });

  test("places are taken from counters with bounds alone, also for a while", () => {
    expect(printed("kv", "bound", "days", "monday", "5", "--min", "0", "--field", "free")).toBe('{"free":5}\n');
    expect(printed("kv", "take", "days", "monday", "2", "--field", "free")).toBe('{"free":3}\n');
    expect(printed("kv", "give-back", "days", "monday", "--field", "free")).toBe('{"free":4}\n');
    expect(starling(["kv", "take", "days", "mondey"])).toMatchObject({
      code: 4,
      stderr: expect.stringContaining("409 no-bounds"),
    });
    const hold = (name: string): string =>
      printed("hold", "take", "days", "monday", "2", "--field", "free", "--as", `carts/${name}`, "--ttl", "1h");
    expect([hold("ann"), hold("bob")]).toEqual(Array(2).fill(expect.stringMatching(/^2 held until 20.*Z\n$/)));
    expect([printed("hold", "keep", "carts", "ann"), printed("hold", "give-back", "carts", "bob")]).toEqual([
      "2 kept\n",
      "given back\n",
    ]);
    expect(printed("kv", "get", "days", "monday")).toBe('{"free":2}');
  });

  test("counters, flags, sets and maps answer their new value", () => {
    expect(printed("kv", "incr", "types", "n", "5")).toBe("5\n");
    for (let times = 0; times < 2; times++) starling(["kv", "incr", "types", "large", String(2 ** 53 - 1)]);
    expect(printed("kv", "get", "types", "large")).toBe('"18014398509481982"');
    expect(printed("kv", "decr", "types", "n")).toBe("4\n");
    expect(printed("kv", "reset", "types", "n")).toBe("0\n");
    expect(printed("kv", "enable", "types", "f")).toBe("true\n");
    expect(printed("kv", "disable", "types", "f")).toBe("(absent)\n");
    expect(printed("kv", "add", "types", "s", "b", "a")).toBe('["a","b"]\n');
    expect(printed("kv", "remove", "types", "s", "b")).toBe('["a"]\n');
    expect(printed("kv", "set-field", "types", "m", "age", "36")).toBe('{"age":36}\n');
    expect(printed("kv", "set-field", "types", "m", "name", "Ada")).toBe('{"age":36,"name":"Ada"}\n');
    expect(printed("kv", "remove-field", "types", "m", "age")).toBe('{"name":"Ada"}\n');
    const ops = '[{"op":"update","field":"cart","ops":[{"op":"add","elements":["milk"]}]}]';
    expect(JSON.parse(printed("kv", "ops", "types", "m", ops, "--json"))).toMatchObject({
      value: { cart: ["milk"] },
      type: "map",
    });
  });

  test("a listing goes over pages up to its limit, and says when there is more", () => {
    const lines = Array.from({ length: 1200 }, (_, i) => JSON.stringify({ bucket: "pages", key: `k${i}`, value: i }));
    expect(starling(["import"], lines.join("\n")).stdout).toContain("1,200 records written");
    expect(JSON.parse(printed("kv", "ls", "pages", "--limit", "5000", "--json"))).toMatchObject({ more: false });
    const some = starling(["kv", "ls", "pages", "--limit", "1100", "--values"]);
    expect(some.stdout.trimEnd().split("\n").length).toBe(1101);
    expect(some.stderr).toContain("there are more than 1,100");
    expect(printed("kv", "buckets")).toContain("pages\t1,200");
  });
});

describe("exit codes", () => {
  test.each([
    ["a missing key is 3", ["kv", "get", "demo", "nothing"], 3, "there is no record demo/nothing"],
    ["what the node refuses is 4", ["kv", "incr", "demo", "a", "--context", "forged"], 4, "400 bad-context"],
    ["an unknown option is 2", ["kv", "ls", "demo", "--perfix", "x"], 2, "Did you mean --prefix?"],
    ["a missing argument is 2", ["kv", "get", "demo"], 2, "missing required argument 'key'"],
    ["a number that is none is 2", ["kv", "incr", "demo", "n", "many"], 2, "a whole number"],
    ["nobody at the address is 5", ["status", "--node", "http://127.0.0.1:9"], 5, "cannot reach"],
    ["a conflict that is none is 3", ["conflicts", "show", `c${"A".repeat(32)}`], 3, "404"],
    ["settling without saying how is 2", ["conflicts", "resolve", "x"], 2, "--choose DOT"],
    ["a tour outside of a dev cluster is 1", ["tour"], 1, "starling dev"],
  ])("%s", (_claim, args, code, text) => {
    const result = starling(args);
    expect(result.code).toBe(code);
    expect(result.stderr).toContain(text);
    expect(result.stdout).toBe("");
  });

  // What each command's says: test/cli/help.test.ts.
  test("help is exit code 0", () => {
    expect(printed("--help")).toContain("Exit codes: 0 done");
  });
});

describe("import and export", () => {
  test("what is exported imports again, record by record", () => {
    const values = {
      register: "text",
      counter: 7,
      flag: true,
      set: ["a", "b"],
      map: { x: 1, y: { type: "counter", value: 2 } },
    };
    const lines = Object.entries(values).map(([type, value]) =>
      JSON.stringify({ bucket: "round", key: type, type, value }),
    );
    expect(starling(["import", "-"], lines.join("\n")).code).toBe(0);
    const file = join(cluster.dir, "round.ndjson");
    expect(starling(["export", "round", "--out", file]).stderr).toContain("5 records");
    expect(printed("import", file)).toContain("5 records written");
    expect(printed("export", "round")).toBe(readFileSync(file, "utf8"));
    expect(printed("kv", "get", "round", "counter")).toBe("7");
  });

  test("a file in UTF-16 is imported, what is no text is refused once, and empty sets are told", () => {
    const file = join(cluster.dir, "saved.ndjson");
    const lines = [
      { bucket: "saved", key: "a", value: "é" },
      { bucket: "saved", key: "s", type: "set", value: [] },
    ];
    writeFileSync(file, `\ufeff${lines.map((line) => JSON.stringify(line)).join("\r\n")}`, "utf16le");
    expect(printed("import", file)).toMatch(/^1 records written .*\n1 were empty: a set or map without content/);
    writeFileSync(file, gzipSync("PK\x03\x04\x14\x00"));
    expect(starling(["import", file])).toEqual({
      code: 2,
      stdout: "",
      stderr: expect.stringMatching(/^starling: this is not text, because it contains NUL bytes\. Unpack [^\n]*\n$/),
    });
  });

  test("a file that can't be written is bad input, and the node is not blamed", () => {
    const path = join(cluster.dir, "none", "x");
    const { code, stderr } = starling(["export", "--out", path]);
    expect(stderr).toBe(
      `starling: cannot write ${path} (ENOENT): use --out with a file that you may write, in a folder that exists\n`,
    );
    expect(code).toBe(2);
  });

  test("refused lines are named by their place in the file, whatever the number of streams; the others are written", () => {
    const bad = new Set([3, 7001, 19_999]);
    const lines = Array.from({ length: 20_000 }, (_, i) =>
      bad.has(i + 1) ? `{"bucket":"big","key":"k${i}"}` : JSON.stringify({ bucket: "big", key: `k${i}`, value: i }),
    );
    const file = join(cluster.dir, "big.ndjson");
    writeFileSync(file, lines.join("\n"));
    const result = starling(["import", file, "--streams", "4", "--json"]);
    expect(result.code).toBe(1);
    const summary = JSON.parse(result.stdout) as { written: number; refused: { line: number; reason: string }[] };
    expect(summary.written).toBe(19_997);
    expect(summary.refused.map(({ line }) => line)).toEqual([3, 7001, 19_999]);
    expect(result.stderr).toContain("3 lines were refused");
  });
});

describe("conflicts", () => {
  test("a conflict is listed, shown, settled by a dot, and gone", () => {
    printed("kv", "put", "c", "k", "first");
    const context = JSON.parse(printed("kv", "get", "c", "k", "--json")).context as string;
    printed("kv", "put", "c", "k", "one", "--context", context);
    printed("kv", "put", "c", "k", "two", "--context", context);
    const { conflicts } = JSON.parse(printed("conflicts", "ls", "--bucket", "c", "--json")) as {
      conflicts: { id: string; places: { siblings: { value: string; dots: { dot: string }[] }[] }[] }[];
    };
    const [conflict] = conflicts;
    expect(conflict?.places[0]?.siblings.map(({ value }) => value).sort()).toEqual(["one", "two"]);
    expect(starling(["kv", "get", "c", "k"]).stderr).toContain(`starling conflicts show ${conflict?.id}`);
    const shown = printed("conflicts", "show", String(conflict?.id));
    expect(shown).toContain("one");
    expect(shown).toContain("two");
    expect(printed("explain", "c", "k")).toContain("policy lww shows two");
    const one = conflict?.places[0]?.siblings.find(({ value }) => value === "one")?.dots[0]?.dot ?? "";
    const resolve = ["conflicts", "resolve", String(conflict?.id), "--choose", one];
    for (const filter of [
      ["--bucket", "maps"],
      ["--prefix", "kk"],
      ["--older-than", "3d"],
      ["--author", "nobody"],
    ])
      expect(starling([...resolve, ...filter])).toMatchObject({
        code: 1,
        stderr: expect.stringContaining("nothing was resolved"),
      });
    expect(starling([...resolve, "--take", "shown"]).stderr).toContain("resolve it in only one way");
    expect(starling(["conflicts", "ls", "--author", "bob"]).stderr).toContain("--author ISSUER:bob");
    expect(printed(...resolve, "--bucket", "c", "--region", "eu", "--dry-run")).toContain(
      "would be settled; it shows one",
    );
    expect(printed("conflicts", "resolve", String(conflict?.id), "--choose", one, "--reason", "earlier")).toContain(
      "settled; it shows one",
    );
    expect(JSON.parse(printed("conflicts", "ls", "--bucket", "c", "--json"))).toEqual({ conflicts: [], more: false });
    expect(printed("explain", "c", "k")).toContain(`settled by ${ANYBODY}: earlier`);
  });

  test("of a map the field that is in conflict is named", () => {
    printed("kv", "set-field", "maps", "m", "city", "Rome");
    const context = JSON.parse(printed("kv", "get", "maps", "m", "--json")).context as string;
    for (const city of ["Bari", "Pisa"]) printed("kv", "set-field", "maps", "m", "city", city, "--context", context);
    const [head, row] = printed("conflicts", "ls", "--bucket", "maps")
      .split("\n")
      .map((line) => line.split("\t"));
    expect(row?.[head?.indexOf("field") ?? -1]).toBe("city");
  });

  test("long values that differ where a table has cut them can be told apart", () => {
    printed("kv", "put", "c", "long", "first");
    const context = JSON.parse(printed("kv", "get", "c", "long", "--json")).context as string;
    for (const end of ["one", "two"]) printed("kv", "put", "c", "long", "x".repeat(60) + end, "--context", context);
    const [conflict] = JSON.parse(printed("conflicts", "ls", "--bucket", "c", "--json")).conflicts;
    const { stderr } = starling(["conflicts", "show", conflict.id]);
    expect(stderr).toContain("long values are cut here: --json shows them completely");
    expect(printed("conflicts", "show", conflict.id, "--json")).toContain(`${"x".repeat(60)}one`);
    printed("conflicts", "resolve", conflict.id, "--value", "short");
  });
});

describe("cluster", () => {
  test("status, members, health, sync and repair of a node alone are fine", () => {
    expect(JSON.parse(printed("status", "--json"))).toMatchObject({ state: "healthy", converged: true, node: "eu" });
    expect(printed("members")).toContain("eu (asked)\teu\talive");
    expect(printed("health")).toContain("storage\tyes");
    expect(printed("sync")).toContain("records, digest ");
    expect(printed("repair")).toContain("64 of 64 partitions");
  });

  test("the configuration of this environment is checked and shown with its sources", () => {
    const { stdout } = spawnSync(process.execPath, [MAIN, "config", "check", "--gossip.bind", "127.0.0.2:7946"], {
      encoding: "utf8",
      env: {
        ...WITHOUT_AWS,
        PATH: process.env.PATH,
        STARLING_CLUSTER_ID: "c",
        STARLING_CLUSTER_SALT: "00112233445566778899aabbccddeeff",
      },
    });
    expect(stdout).toContain("gossip.bind\t127.0.0.2:7946\t--gossip.bind");
    expect(stdout).toContain("cluster.salt\t(secret)\tSTARLING_CLUSTER_SALT");
    expect(stdout).toContain("log.level\tinfo\tdefault");
    expect(stdout).not.toContain("0011");
  });

  test("a configuration file that is not UTF-8 is refused with its encoding and line", () => {
    const file = join(cluster.dir, "latin.toml");
    writeFileSync(file, '[node]\nzone = "Müller"\n', "latin1");
    const { code, stderr } = starling(["config", "check", "--config", file]);
    expect([code, stderr]).toEqual([
      2,
      expect.stringContaining(`${file}: line 2 is not UTF-8: the file was saved as Latin-1`),
    ]);
  });
});
