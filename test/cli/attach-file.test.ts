import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { CliError, EXIT } from "../../src/cli/framework/exit.ts";
import { NodeClient, type RequestOptions } from "../../src/cli/framework/http-client.ts";
import { attachFile } from "../../src/cli/records/attach-file.ts";
import { PART_BYTES } from "../../src/db/values/file-values.ts";
import { hashesOf } from "../db/files/kit.ts";

const PARTS = [Buffer.alloc(PART_BYTES, "first"), Buffer.alloc(PART_BYTES, "second"), Buffer.from("last")];
const HASHES = hashesOf(...PARTS);

/** Returns the requests of one run, each as its method and the hash or the text of its body. */
async function run(list: object, refusal?: CliError): Promise<string[]> {
  const folder = mkdtempSync(join(tmpdir(), "starling-attach-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const file = join(folder, "film");
  writeFileSync(file, Buffer.concat(PARTS));
  const requests: string[] = [];
  const client = new NodeClient("http://eu");
  client.request = async (method, _, { body }: RequestOptions = {}) => {
    const bytes = body instanceof ReadableStream && new Uint8Array(await new Response(body).arrayBuffer());
    requests.push(`${method} ${bytes ? hashesOf(bytes).parts : (body ?? "")}`.trim());
    if (refusal && method === "POST") throw refusal;
    return Response.json(list);
  };
  const attached = attachFile(client, { bucket: "b", key: "k", file, type: "video/mp4", field: ["film"] });
  expect(await attached.then(() => undefined).catch((error) => error)).toBe(refusal);
  return requests;
}

test("kv attach sends only the parts that are missing or differ, and attaches with the file's hash", async () => {
  const details = [0, 1].map((part) => ({ part, hash: HASHES.parts[0] }));
  expect(await run({ details })).toEqual([
    "GET",
    `PUT ${HASHES.parts[1]}`,
    `PUT ${HASHES.parts[2]}`,
    expect.stringMatching(`^POST .*"field":"film".*"hash":"${HASHES.file}"`),
  ]);
});

test("kv attach deletes a refused upload, and keeps an interrupted one", async () => {
  const details = HASHES.parts.map((hash, part) => ({ part, hash }));
  expect(await run({ details }, new CliError(EXIT.refused, "no"))).toContain("DELETE");
  expect(await run({ details }, new CliError(EXIT.unreachable, "down"))).not.toContain("DELETE");
});
