import { expect, it } from "vitest";
import { combiningCrcs } from "../../../src/api/s3/wire/crc-combine.ts";
import { type Xml, xmlOf } from "../../../src/api/s3/wire/xml.ts";
import { toBase64 } from "../../../src/kernel/bytes.ts";
import { hashOf } from "../../../src/runtime/env/cryptography.ts";
import { finishInTurns } from "../../../src/storage/mutex.ts";
import { cryptography } from "../../sim/cryptography.ts";
import { sendJson } from "../../sim/homes.ts";
import { inCut, withBox } from "./box.ts";
import { content, outcomeOf, textsOf } from "./client.ts";

const manyTags = (length: number): Record<string, string> =>
  Object.fromEntries(Array.from({ length }, (_, at) => [`k${at}`, "v"]));
const cors = (...CORSRule: Xml[]): string => xmlOf("CORSConfiguration", { CORSRule });

it("tags belong to one version, go with its copies, and leave the record with it", () =>
  withBox(1, async ([eu], c) => {
    const cells = async (): Promise<number> => (await c.replica("eu").read({ bucket: "box", key: "k" })).row.cells.size;
    await eu.ask("PUT /box/k", "a", { "x-amz-tagging": "b=%C3%BC&a=x+y" });
    await eu.ask("PUT /box/copy", undefined, { "x-amz-copy-source": "/box/k" });
    await eu.ask("PUT /box/k", "b");
    expect([await eu.tags("/box/copy"), await eu.tags("/box/k"), await cells()]).toEqual([["x y", "ü"], [], 1]);
    await eu.setVersioning("/box", "Enabled");
    await eu.ask("PUT /box/k", "c");
    await eu.setTags("/box/k?versionId=null", { a: "old" });
    expect([await eu.tags("/box/k?versionId=null"), await eu.tags("/box/k")]).toEqual([["old"], []]);
    await eu.ask("DELETE /box/k?versionId=null");
    expect(await cells()).toBe(1);
    for (const tags of [manyTags(11), { "": "v" }, { ["k".repeat(129)]: "" }, { k: "v".repeat(257) }, { k: "\n" }])
      expect(await eu.setTags("/box/k", tags)).toBe("400 InvalidTag");
    expect([await eu.setTags("/box", manyTags(50)), await eu.setTags("/box", manyTags(51))]).toEqual([
      "200",
      "400 InvalidTag",
    ]);
    expect(await eu.tags("/box")).toHaveLength(50);
  }));

it("retagging brings back no deleted object or bucket, hides no upload, and changes no TTL", () =>
  withBox(2, async ([eu, us], c) => {
    await eu.ask("PUT /empty");
    for (const key of ["deleted", "replaced"]) await eu.ask(`PUT /box/${key}`, "old");
    await inCut(c, async () => {
      for (const path of ["/box/deleted", "/empty"]) await eu.ask(`DELETE ${path}`);
      await eu.ask("PUT /box/replaced", "new");
      for (const path of ["/box/deleted", "/box/replaced", "/empty"])
        expect(await us.setTags(path, { a: "b" })).toBe("200");
    });
    expect([await us.tries("GET /box/deleted"), await us.tries("GET /empty")]).toEqual([
      "404 NoSuchKey",
      "404 NoSuchBucket",
    ]);
    expect([(await us.ask("GET /box/replaced")).text, await us.tags("/box/replaced")]).toEqual(["new", []]);
    await sendJson(c, "eu", "PUT", "/v1/buckets/box", { ttl: "20s" });
    await c.kernel.sleep(1_000);
    await eu.ask("PUT /box/brief", "a");
    await c.kernel.sleep(15_000);
    for (const key of ["brief", "replaced"]) expect(await eu.setTags(`/box/${key}`, { a: "b" })).toBe("200");
    await c.kernel.sleep(6_000);
    expect(await eu.tries("GET /box/brief")).toBe("404 NoSuchKey");
    await c.kernel.sleep(20_000);
    expect(await eu.tags("/box/replaced")).toEqual(["b"]);
    await eu.ask("DELETE /box/replaced");
    expect(await eu.tries("DELETE /box")).toBe("204");
  }));

it("a bucket's CORS rules decide which pages may send and read", () =>
  withBox(3, async ([eu]) => {
    const [page, other] = ["https://app.example.com", "https://example.org"];
    const from = async (origin: string, request: string, more = {}): Promise<unknown[]> => {
      const { status, headers } = await eu.ask(request, undefined, { origin, ...more });
      return [status, headers.get("access-control-allow-origin")];
    };
    const preflight = (origin: string, method: string, names: string): Promise<unknown[]> =>
      from(origin, "OPTIONS /box/k", {
        "access-control-request-method": method,
        "access-control-request-headers": names,
      });
    const rule = { AllowedOrigin: "https://*.example.com", AllowedMethod: ["GET", "PUT"], AllowedHeader: "X-Amz-*" };
    expect(await from(page, "PUT /box/k")).toEqual([403, null]);
    expect(await eu.tries("PUT /box?cors", cors(rule))).toBe("200");
    expect([
      await preflight(page, "PUT", "x-amz-date"),
      await from(page, "GET /box/k"),
      await from(page, "PUT /box/k"),
      await from(other, "GET /box/k"),
    ]).toEqual([
      [200, page],
      [404, page],
      [200, page],
      [200, null],
    ]);
    expect([
      await preflight(page, "DELETE", ""),
      await preflight(page, "PUT", "range"),
      await preflight(other, "GET", ""),
      await from(other, "PUT /box/k"),
    ]).toEqual(Array(4).fill([403, null]));
    expect((await eu.ask("GET /box/k")).headers.get("vary")).toBe("origin");
    const wrong: Xml[] = [
      { ExposeHeader: "a\r\nb: c" },
      { AllowedMethod: "PATCH" },
      { AllowedOrigin: `${page}/` },
      { AllowedHeader: Array(101).fill("a") },
    ];
    for (const body of [...wrong.map((more) => cors({ ...rule, ...more })), cors(...Array(101).fill(rule))])
      expect((await eu.ask("PUT /box?cors", body)).status).toBe(400);
  }));

it("a host under s3.domain names its bucket", () =>
  withBox(
    4,
    async ([eu]) => {
      expect(await eu.tries("PUT /", undefined, { host: "my.photos.s3.test" })).toBe("200");
      await eu.ask("PUT /box/k", "a", { host: "My.Photos.s3.test:9000" });
      for (const host of ["s3.test", "others3.test", "eu.s3.test"])
        expect((await eu.ask("GET /my.photos/box/k", undefined, { host })).text).toBe("a");
    },
    { "s3.domain": ".s3.test,eu.s3.test.", "client.names": "others3.test" },
  ));

it("no protection is accepted that wouldn't hold", () =>
  withBox(5, async ([eu]) => {
    const block = xmlOf("PublicAccessBlockConfiguration", { RestrictPublicBuckets: true });
    expect(await eu.tries("PUT /box?publicAccessBlock", block)).toBe("501 NotImplemented");
    expect(await eu.tries("PUT /box/k", "a", { "x-amz-expected-bucket-owner": "1" })).toBe("501 NotImplemented");
    expect(await eu.tries("PUT /box/k", "a", { "x-amz-storage-class": "GLACIER" })).toBe("501 NotImplemented");
    await eu.ask("PUT /open", undefined, { "x-amz-acl": "public-read" });
    expect(await eu.tries("PUT /open", undefined, { "x-amz-acl": "private" })).toBe("409 BucketAlreadyExists");
    const [upload = ""] = textsOf(
      await eu.ask("POST /box/k?uploads", undefined, { "x-amz-checksum-algorithm": "CRC64NVME" }),
      "UploadId",
    );
    await eu.ask(`PUT /box/k?uploadId=${upload}&partNumber=1`, content("a"));
    const completeAs = async (name: string): Promise<string> =>
      outcomeOf(
        await eu.complete("/box/k", upload, [content("a")], {
          "x-amz-checksum-crc64nvme": toBase64(hashOf(cryptography, "crc64nvme", content(name))),
        }),
      );
    expect([await completeAs("b"), await completeAs("a")]).toEqual(["400 BadDigest", "200"]);
  }));

it.each(["crc32", "crc32c", "crc64nvme"] as const)(
  "the %s of an object follows from those of its parts",
  async (name) => {
    const parts = [70_001, 1, 0, 4_096].map((size) => content(`part ${size}`, size));
    const sums = parts.map((part) => ({ crc: toBase64(hashOf(cryptography, name, part)), size: part.length }));
    expect(await finishInTurns(combiningCrcs(name, sums), async () => {})).toBe(
      toBase64(hashOf(cryptography, name, ...parts)),
    );
  },
);
