import { expect, it } from "vitest";
import { withBox } from "./box.ts";
import { textsOf } from "./client.ts";

it("errors have the further elements by which clients tell them apart", () =>
  withBox(1, async ([eu]) => {
    await eu.ask("PUT /box/k", "abc");
    const table: [string, Record<string, string>, Record<string, string>][] = [
      ["PUT /box/k", { "if-none-match": "*" }, { Condition: "If-None-Match" }],
      ["PUT /box/k", { "if-match": "other" }, { Condition: "If-Match" }],
      ["DELETE /box/k", { "x-amz-if-match-size": "1" }, { Condition: "x-amz-if-match-size" }],
      ["GET /box/k", { "if-unmodified-since": new Date(0).toUTCString() }, { Condition: "If-Unmodified-Since" }],
      [
        "PUT /box/copy",
        { "x-amz-copy-source": "box/k", "x-amz-copy-source-if-match": "other" },
        { Condition: "x-amz-copy-source-If-Match" },
      ],
      [
        "PUT /box/copy",
        { "x-amz-copy-source": "box/k", "x-amz-copy-source-if-none-match": "*" },
        { Condition: "x-amz-copy-source-If-None-Match" },
      ],
      ["GET /box/a%26b", {}, { Key: "a&amp;b" }],
      ["GET /box/k?versionId=v", {}, { Key: "k", VersionId: "v" }],
      ["GET /none/k", {}, { BucketName: "none" }],
      ["DELETE /box", {}, { BucketName: "box" }],
      ["GET /box/k?uploadId=u", {}, { UploadId: "u" }],
      ["GET /box/k", { range: "bytes=5-" }, { RangeRequested: "bytes=5-", ActualObjectSize: "3" }],
    ];
    expect((await eu.ask("PUT /box/k", "", { "x-amz-server-side-encryption": "AES256" })).text).toContain("OpenTofu");
    for (const [request, headers, expected] of table) {
      const answer = await eu.ask(request, undefined, headers);
      const found = Object.fromEntries(Object.keys(expected).map((name) => [name, textsOf(answer, name)[0]]));
      expect([request, found]).toEqual([request, expected]);
    }
  }));
