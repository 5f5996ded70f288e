import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { CliError, EXIT } from "../../../src/cli/framework/exit.ts";
import { NodeClient } from "../../../src/cli/framework/http-client.ts";
import { runProgram } from "../../../src/cli/run.ts";
import { makeNode, type Node } from "../../api/http/harness.ts";

const notHere = (): never => {
  throw new Error("this needs a process of its own");
};
const PARTS = { version: "", main: "", runNode: notHere, waitFor: notHere, recover: notHere, openRestoring: notHere };

interface Ended {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

function commandsAt(node: Node): (line: string) => Promise<Ended> {
  const printed = { stdout: "", stderr: "" };
  vi.spyOn(NodeClient.prototype, "request").mockImplementation(async (method, path, options) => {
    const response = await node.call(method, path, options as RequestInit);
    if (response.ok) return response;
    throw new CliError(response.status === 404 ? EXIT.notFound : EXIT.refused, await response.text());
  });
  for (const name of ["stdout", "stderr"] as const)
    vi.spyOn(process[name], "write").mockImplementation((text) => {
      printed[name] += text;
      return true;
    });
  onTestFinished(() => void vi.restoreAllMocks());
  return async (line) => {
    Object.assign(printed, { stdout: "", stderr: "" });
    return { code: await runProgram([process.execPath, "starling", ...line.split(" ")], PARTS), ...printed };
  };
}

function fileWith(bytes: Uint8Array): string {
  const dir = mkdtempSync(join(tmpdir(), "starling-schema-"));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  writeFileSync(join(dir, "task.json"), bytes);
  return join(dir, "task.json");
}

const TASK = { required: ["größe"] };

test("a schema for a prefix that no key has is set, with a note", async () => {
  const node = makeNode();
  await node.call("PUT", "/v1/kv/app/item/1", { body: "a" });
  const ended = await commandsAt(node)(`schema set app/items/ ${fileWith(Buffer.from(JSON.stringify(TASK)))}`);
  expect(ended).toMatchObject({
    code: 0,
    stderr: expect.stringContaining('no key of bucket app begins with "items/"'),
  });
});

test.each(["utf8", "utf16le"] as const)("a schema in %s is tried, set, shown and removed", async (encoding) => {
  const node = makeNode();
  const items = [{ größe: 1 }, {}].map((value, i) => ({
    action: "put",
    bucket: "app",
    key: `my task/${i + 1}`,
    value,
  }));
  await node.json("POST", "/v1/batch", { items });
  const starling = commandsAt(node);
  const file = fileWith(Buffer.from(`\ufeff${JSON.stringify(TASK, null, 2).replaceAll("\n", "\r\n")}`, encoding));
  expect(await starling("conflicts ls")).toMatchObject({ code: 0, stderr: "" });
  for (const line of [`schema try app/my ${file}`, `schema set app/my ${file} --dry-run --if-version 0`])
    expect(await starling(line)).toEqual({
      code: 1,
      stdout: "bucket\tkey\tschema\twhy\napp\tmy task/2\tapp/my\tfield größe is required\n",
      stderr: expect.stringContaining("2 records checked, 1 invalid"),
    });
  expect((await starling(`schema set app/my ${file} --dry-run --if-version 9`)).code).toBe(EXIT.refused);
  expect(node.plane.state?.schemas.size).toBe(0);

  expect(await starling(`schema set app/my ${file} --reason sizes`)).toMatchObject({ code: 0, stderr: "" });
  expect((await starling("schema ls")).stdout).toMatch(/^app\/my\t2\t.*sizes$/m);
  expect((await starling("schema invalid")).code).toBe(1);
  expect(await starling("conflicts ls")).toMatchObject({
    code: 0,
    stderr: "invalid  app/my task/2: field größe is required (schema app/my)\n",
  });
  expect(JSON.parse((await starling("conflicts ls --json")).stdout).schemas.invalid).toHaveLength(1);

  expect((await starling("schema rm app/my --if-version 1")).code).toBe(EXIT.refused);
  expect((await starling("schema rm app/my --if-version 2")).code).toBe(0);
  expect((await starling("schema get app/my")).code).toBe(EXIT.notFound);
  expect(JSON.parse((await starling("schema get app/my 2")).stdout)).toEqual(TASK);
  expect((await starling("schema history app/my")).stdout).toMatch(/removed.*\n2\tset/);
});

test("an empty file sets nothing, and a mistyped bucket gets a note", async () => {
  const starling = commandsAt(makeNode());
  expect((await starling(`schema set app ${fileWith(Buffer.from("\n"))}`)).code).toBe(EXIT.usage);
  expect(await starling(`schema try ap/task/ ${fileWith(Buffer.from("false"))}`)).toMatchObject({
    stdout: "0 records checked, none is invalid\n",
    stderr: expect.stringContaining("there is no bucket ap so far"),
  });
});
