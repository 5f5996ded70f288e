import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { NodeClient } from "../../src/cli/framework/http-client.ts";
import { runProgram } from "../../src/cli/run.ts";

const notHere = (): never => {
  throw new Error("this needs a process of its own");
};
const PARTS = { version: "", main: "", runNode: notHere, waitFor: notHere, recover: notHere, openRestoring: notHere };

/** Returns the exit code and all that was printed. No node answers. */
async function run(...args: string[]): Promise<[number, string]> {
  let printed = "";
  vi.spyOn(NodeClient.prototype, "request").mockRejectedValue(new Error("a node was asked"));
  for (const stream of [process.stdout, process.stderr])
    vi.spyOn(stream, "write").mockImplementation((text) => {
      printed += text;
      return true;
    });
  onTestFinished(() => void vi.restoreAllMocks());
  return [await runProgram([process.execPath, "starling", ...args], PARTS), printed];
}

test.each([
  "kv del b --prefix a --w all",
  "kv del b --all --context c",
  "conflicts resolve --all --take shown --set a=1",
  "conflicts resolve --all --take shown --value a",
  "conflicts resolve --all --take shown --choose a",
  "token create --role reader --uses 1",
  "token create --role reader --region eu",
  "token create --join --label a",
  "token create --role reader --certificate a --s3",
  "role try a --expect cases.txt --claim groups=red",
  "role try a --expect cases.txt --as ada",
  "drain eu --cancel --dry-run",
  "import --cities --dry-run",
  "import --cities --bucket b",
  "import --cities records.ndjson",
  "import records.ndjson --limit 1",
])("`%s` is refused, since one of its options would have no effect", async (line) => {
  expect(await run(...line.split(" "))).toEqual([2, expect.stringMatching(/be used with|not both/)]);
});

test("an import refuses --type for lines that name their own types", async () => {
  const folder = mkdtempSync(join(tmpdir(), "starling-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const file = join(folder, "records.ndjson");
  writeFileSync(file, '{"bucket":"b","key":"k","value":{"a":1}}\n');
  expect(await run("import", file, "--type", "map")).toEqual([2, expect.stringContaining("--type has no meaning")]);
});
