import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { type Ended, starlingNow } from "../command.ts";
import { cluster, url } from "./node.ts";

// Files of other programs, imported into a real node.

const starling = (args: readonly string[], input = ""): Ended => starlingNow({ STARLING_NODE: url }, args, input);
const stored = async (path: string): Promise<string> => (await fetch(`${url}/v1/kv/${path}`)).text();

function saved(name: string, content: string | Uint8Array): string {
  const path = join(cluster.dir, name);
  writeFileSync(path, content);
  return path;
}

test("a JSON array is imported with all digits, and a record over several lines, too", async () => {
  const array = `[\n {"bucket":"ids","key":"a","value":{"id":1895131128281567232}},\n {"bucket":"ids","key":"b",\n"value":2}]\n`;
  expect(starling(["import", saved("ids.json", array)]).stdout).toContain("2 records written");
  expect(await stored("ids/a")).toBe('{"id":1895131128281567232}');
  const pretty = JSON.stringify({ bucket: "ids", key: "c", value: 3 }, null, 2);
  const lines = saved("pretty.json", `${pretty}\n${pretty.replace('"c"', '"d"')}`);
  expect(starling(["import", lines]).stdout).toContain("2 records written");
  const rows = saved("rows.json", '[{"id":9223372036854775807,"home":{"type":"flat","value":1}}]');
  expect(starling(["import", rows, "--bucket", "rows", "--key-column", "id"]).code).toBe(0);
  expect(await stored("rows/9223372036854775807")).toBe('{"home":{"type":"flat","value":1},"id":9223372036854775807}');
});

test("an array that breaks off names the place, and the records before it are written", async () => {
  const path = saved(
    "broken.json",
    '[{"bucket":"broken","key":"a","value":1},\n {"bucket":"broken","key":"b","value":2}\n x',
  );
  expect(starling(["import", path])).toEqual({
    code: 2,
    stdout: "",
    stderr: `starling: line 3, column 2: expected a comma, or ] at the end, found x
starling: The first 2 records are done. Correct the file from there on, and resume with this command:
starling:   starling import ${path} --skip 2
`,
  });
  expect([await stored("broken/a"), await stored("broken/b")]).toEqual(["1", "2"]);
});

test.each([
  ["no-key", '{"note":"no id"}'],
  ["no-utf8", '{"id":"\xff"}'],
])(
  "after a line with %s, all lines before it are written, and the printed command writes the rest",
  async (bucket, bad) => {
    const lines = Array.from({ length: 1_003 }, (_, i) => JSON.stringify({ id: `k${i}`, note: "0".repeat(100) }));
    const count = async (): Promise<number> =>
      (await (await fetch(`${url}/v1/export?bucket=${bucket}`)).text()).split("\n").length - 1;
    const path = saved("gap.ndjson", Buffer.from(lines.with(1_000, bad).join("\n"), "latin1"));
    const { stderr } = starling(["import", path, "--bucket", bucket, "--key-column", "id"]);
    expect([stderr, await count()]).toEqual([expect.stringContaining("line 1001"), 1_000]);
    saved("gap.ndjson", lines.join("\n"));
    const command = /starling (import .*)/.exec(stderr)?.[1] ?? "";
    expect([starling(command.split(" ")).stdout, await count()]).toEqual([expect.stringMatching(/^3 records/), 1_003]);
  },
);

test("a dry run refuses what the import refuses, and writes nothing", async () => {
  const lines = [{ key: "good" }, { key: "k".repeat(2_000) }, { key: "k", flags: 0 }, { key: "k", bucket: "No" }];
  const path = saved(
    "tried.ndjson",
    lines.map((line) => JSON.stringify({ bucket: "tried", value: 1, ...line })).join("\n"),
  );
  const dry = starling(["import", path, "--dry-run", "--json"]);
  expect(await stored("tried/good")).toContain("unknown");
  const real = starling(["import", path, "--json"]);
  expect([dry.code, real.code]).toEqual([1, 1]);
  expect(JSON.parse(dry.stdout)).toMatchObject({
    records: 1,
    refusedCount: 3,
    refused: JSON.parse(real.stdout).refused,
  });
});

test("a spreadsheet's CSV becomes records; the last row of a key stands", async () => {
  const rows = Array.from({ length: 3000 }, (_, i) => `0${i % 1000};Möbel ${i};${i},50;31.01.2024`);
  const path = saved(
    "stock.csv",
    Buffer.from(`Stand 2024\r\n;;;\r\nnr;name;preis;seit\r\n${rows.join("\r\n")}\r\n`, "latin1"),
  );
  const asks = starling(["import", path, "--bucket", "stock", "--key-column", "nr"]);
  expect([asks.code, asks.stderr]).toEqual([2, expect.stringContaining("--encoding windows-1252")]);
  expect(await stored("stock/07")).toContain("unknown");
  const args = ["import", path, "--bucket", "stock", "--key-column", "nr", "--encoding", "windows-1252"];
  expect(starling(args)).toMatchObject({ code: 2, stderr: expect.stringContaining("--last-wins") });
  args.push("--last-wins");
  const dry = starling([...args, "--dry-run"]);
  expect(dry.stdout).toContain("preis\tnumber\t0.5\t0,50\t");
  expect(dry.stderr).toContain("2,000 rows have the same key as an earlier row");
  expect(await stored("stock/07")).toContain("unknown");
  expect(starling(args).stdout).toContain("3,000 records written");
  expect(JSON.parse(await stored("stock/07"))).toEqual({
    nr: "07",
    name: "Möbel 2007",
    preis: 2007.5,
    seit: "2024-01-31",
  });
});

test("CSV comes from another program, too", async () => {
  expect(starling(["import", "-", "--bucket", "piped", "--key-column", "id"], "id,formula\n1,=1+1\n").code).toBe(0);
  expect(await stored("piped/1")).toBe('{"formula":"=1+1","id":1}');
});

test("an import with a name counts once, however often it is run", async () => {
  const lines = Array.from({ length: 600 }, (_, i) =>
    JSON.stringify({ bucket: "counts", key: `k${i}`, type: "counter", value: 7 }),
  );
  const path = saved("counts.ndjson", lines.join("\n"));
  const runs = [1, 2].map(() => starling(["import", path, "--name", "nightly"]));
  expect(runs.map(({ code }) => code)).toEqual([0, 0]);
  await fetch(`${url}/v1/ops/counts/k5`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: '{"ops":[{"op":"decrement"}]}',
  });
  expect(starling(["import", path, "--name", "nightly"]).code).toBe(0);
  expect([await stored("counts/k4"), await stored("counts/k5")]).toEqual(["7", "6"]);
  expect(starling(["import", path, "--name", "nightly", "--streams", "4"]).stderr).toContain("leave out --streams");
});
