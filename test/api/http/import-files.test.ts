import { gzipSync } from "node:zlib";
import { describe, expect, test } from "vitest";
import { importText, type Json, makeNode, type Node, slugOf } from "./harness.ts";

const ndjson = { "content-type": "application/x-ndjson" };

describe("import of files as people save them", () => {
  const text = '{"bucket":"b","key":"é","value":"Zürich"}\n{"bucket":"b","key":"z","type":"counter","value":2}\n';
  const utf16 = (value: string): Buffer => Buffer.from(value, "utf16le");
  const send = (node: Node, body: Uint8Array | string): Promise<Response> =>
    node.call("POST", "/v1/import", { headers: ndjson, body });

  test.each<[string, Uint8Array | string]>([
    ["UTF-8 with a mark", `\ufeff${text}`],
    ["UTF-16 with a mark", utf16(`\ufeff${text}`)],
    ["UTF-16 of the other byte order", utf16(`\ufeff${text}`).swap16()],
    ["lines of spaces, and the line ends of Windows", ` \r\n${text.replaceAll("\n", "\r\n\t \r\n")}  `],
    ["two files with marks that were joined", `\ufeff${text}\ufeff${text}`],
  ])("%s reads like any other", async (_, body) => {
    const node = makeNode();
    expect(await (await send(node, body)).json()).toMatchObject({ refused: 0, errors: [] });
    expect([await node.json("GET", "/v1/kv/b/é"), await node.json("GET", "/v1/kv/b/z")]).toEqual(["Zürich", 2]);
  });

  test.each<[string, Uint8Array | string, string, string]>([
    ["gzip", gzipSync(text), "not-text", "Unpack an archive"],
    ["a ZIP archive", `PK\x03\x04\n\0\0\0\n${text}`, "not-text", "Unpack an archive"],
    ["UTF-16 without a mark", utf16(text), "not-text", "without a byte order mark"],
    ["UTF-32", Uint8Array.of(0xff, 0xfe, 0, 0, 0x7b, 0, 0, 0), "not-text", "NUL bytes"],
    ["other bytes", Uint8Array.from({ length: 256 }, (_, i) => i), "not-text", "NUL bytes"],
    ["half of a UTF-16 file", utf16(`\ufeff${text}`).subarray(0, 41), "not-text", "not valid UTF-16LE"],
    ["one JSON array", `[\n${text.replace("\n", ",\n")}]`, "not-lines", "use `starling import`"],
    [
      "a record over several lines",
      JSON.stringify({ bucket: "b", key: "k" }, null, 2),
      "not-lines",
      "use `starling import`",
    ],
  ])("%s is refused with one error", async (_, body, slug, says) => {
    const node = makeNode();
    const response = await send(node, body);
    expect(((await response.clone().json()) as Json).detail).toContain(says);
    expect([response.status, await slugOf(response), node.replica.log]).toEqual([400, slug, []]);
  });

  test("a line in Latin-1 is refused with what to do, and the others are written", async () => {
    const { written, errors } = (await (await send(makeNode(), Buffer.from(text, "latin1"))).json()) as Json;
    expect([written, errors]).toEqual([
      1,
      [{ line: 1, slug: "not-utf8", detail: expect.stringContaining("Latin-1 (Windows-1252)") }],
    ]);
  });

  test("a later line with a NUL is refused alone", async () => {
    const { written, errors } = await importText(makeNode(), `${text.repeat(10)}\0\n${text}`);
    expect([written, errors.map(({ line }: Json) => line)]).toEqual([22, [21]]);
  });

  test("half a surrogate pair, for which UTF-8 has no bytes, is refused and not replaced", async () => {
    const half = "\\ud800";
    const { errors } = await importText(
      makeNode(),
      [
        `{"bucket":"b","key":"t","value":"${half}","contentType":"text/plain"}`,
        `{"bucket":"b","key":"s","type":"set","value":["${half}"]}`,
        `{"bucket":"b","key":"j","value":"${half}"}`,
      ].join("\n"),
    );
    expect(errors.map(({ line, slug }: Json) => [line, slug])).toEqual([
      [1, "bad-value"],
      [2, "bad-element"],
    ]);
  });
});
