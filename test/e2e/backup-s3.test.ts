import { createHash } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import { createRequire } from "node:module";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as fc from "fast-check";
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from "vitest";
import { utf8 } from "../../src/kernel/bytes.ts";
import { type S3Place, s3PlaceOf, s3Target } from "../../src/runtime/env/real/backup-targets/s3.ts";
import { digestsOf, signS3 } from "../../src/runtime/env/real/backup-targets/s3-signature.ts";
import { targetClaims } from "../cluster/backup/target-claims.ts";

// One has no types, and types of the other would be needed to build the rest.
const load = createRequire(import.meta.url);
const S3rver = load("s3rver");
const { AwsV4Signer } = load("aws4fetch");

const KEYS = { AWS_ACCESS_KEY_ID: "S3RVER", AWS_SECRET_ACCESS_KEY: "S3RVER" };

describe("S3, as s3rver speaks it", () => {
  const directory = mkdtempSync(join(tmpdir(), "starling-s3-"));
  const server = new S3rver({
    directory,
    port: 0,
    address: "127.0.0.1",
    silent: true,
    configureBuckets: [{ name: "birds" }],
  });
  let endpoint = "";
  beforeAll(async () => {
    const { port } = (await server.run()) as AddressInfo;
    endpoint = `http://127.0.0.1:${port}`;
  });
  afterAll(async () => {
    await server.close();
    rmSync(directory, { recursive: true });
  });
  const placeOf = (place: string): S3Place => s3PlaceOf(place, { ...KEYS, AWS_ENDPOINT_URL: endpoint });

  let places = 0;
  targetClaims(it, async () => s3Target(placeOf(`s3://birds/some backups/${++places}`)));

  it("says that a bucket is missing, instead of an empty archive", async () => {
    const target = s3Target(placeOf("s3://elsewhere/x"));
    await expect(target.get("a/b")).rejects.toThrow(`GET ${endpoint}/elsewhere/x/a/b: 404 NoSuchBucket`);
    await expect(target.put("a/b", utf8("x"))).rejects.toThrow("404 NoSuchBucket");
    await expect(target.list("a")[Symbol.asyncIterator]().next()).rejects.toThrow("404 NoSuchBucket");
  });
});

it("requests have the signatures that aws4fetch gives them, whatever their names and queries are", async () => {
  const text = fc
    .string({ unit: "grapheme", minLength: 1, maxLength: 8 })
    .filter((part) => !/^\.+$|[/\p{Cc}]/u.test(part));
  const requests = fc.record({
    method: fc.constantFrom("GET" as const, "PUT" as const, "DELETE" as const),
    path: fc.array(text, { minLength: 1, maxLength: 4 }),
    query: fc.dictionary(fc.constantFrom("list-type", "prefix", "continuation-token", "a b"), text),
    body: fc.uint8Array({ maxLength: 20 }),
    sessionToken: fc.option(fc.string({ unit: fc.constantFrom("a", "B", "+", "/", "="), minLength: 1 })),
  });
  await fc.assert(
    fc.property(requests, async ({ sessionToken, ...request }) => {
      const by = { region: "eu-west-1", keyId: "AKID", secret: "very/secret+", sessionToken };
      const { target, headers } = signS3(
        { ...request, body: await digestsOf(request.body), host: "s3.example.com" },
        by,
        Date.parse("2026-03-02T10:00:00Z"),
      );
      const { authorization, "x-amz-date": datetime = "", ...others } = headers;
      const signer = new AwsV4Signer({
        url: `https://s3.example.com${target}`,
        method: request.method,
        headers: others,
        body: request.body,
        accessKeyId: by.keyId,
        secretAccessKey: by.secret,
        ...(sessionToken !== null && { sessionToken }),
        service: "s3",
        region: by.region,
        datetime,
      });
      expect(authorization).toBe((await signer.sign()).headers.get("authorization"));
    }),
    { numRuns: 100 },
  );
});

describe("a server that we control", () => {
  type Answer = (answer: ServerResponse, asked: number, request: IncomingMessage) => void;
  let answerWith: Answer = () => {};
  let asked = 0;
  const server = createServer((request, answer) => {
    request.resume().on("end", () => answerWith(answer, ++asked, request));
  });
  let place: S3Place;
  beforeAll(async () => {
    await new Promise<void>((resolve) => void server.listen(0, "127.0.0.1", resolve));
    const { port } = server.address() as AddressInfo;
    place = s3PlaceOf("s3://birds", { ...KEYS, AWS_ENDPOINT_URL: `http://127.0.0.1:${port}/` });
  });
  afterAll(() => void server.close());
  const limits = { silenceMs: 300, pauseMs: 1, answerBytes: 10_000 };
  const asking = async (answer: Answer): Promise<{ outcome: string; asked: number }> => {
    [answerWith, asked] = [answer, 0];
    const outcome = await s3Target(place, limits)
      .get("x")
      .then(
        (bytes) => `${bytes}`,
        (error: Error) => `${error.name}: ${error.message}`,
      );
    return { outcome, asked };
  };

  it("is asked again if the failure may pass: an error of its own, a closed connection, silence", async () => {
    const failures: Answer[] = [
      (answer) => answer.writeHead(503).end("<Error><Code>SlowDown</Code></Error>"),
      (answer) => answer.destroy(),
      () => {},
      (answer) => void answer.writeHead(200, { "content-length": "5" }).write("1"),
    ];
    const fine = await asking((answer, time, request) =>
      (failures[time - 1] ?? ((last) => last.end("2")))(answer, time, request),
    );
    expect(fine).toEqual({ outcome: "50", asked: 5 });
    expect(
      await asking((answer) =>
        answer.writeHead(500).end("<Error><Code>InternalError</Code><Message>We &amp; you</Message></Error>"),
      ),
    ).toEqual({
      outcome: expect.stringMatching(/^TargetError: GET http.*\/birds\/x: 500 InternalError We & you \(5 attempts\)$/),
      asked: 5,
    });
  });

  const entry = (key: string): string =>
    `<Contents><Key>${key}</Key><LastModified>2026-03-02T10:00:00.000Z</LastModified><Size>7</Size></Contents>`;
  const page = (inside: string): string =>
    `<?xml version="1.0"?><ListBucketResult xmlns="x">${inside}</ListBucketResult>\n`;
  const more = (token: string): string =>
    `<IsTruncated>true</IsTruncated><NextContinuationToken>${token}</NextContinuationToken>`;
  const WHOLE = "<IsTruncated>false</IsTruncated>";
  const listed = async (text: string): Promise<string[]> => {
    [answerWith, asked] = [(answer, time) => (time > 20 ? answer.writeHead(403).end() : answer.end(text)), 0];
    const names = [];
    for await (const { name } of s3Target(place, patient).list("a")) names.push(name);
    return names;
  };
  const patient = { ...limits, silenceMs: 30_000 };

  it.each([
    ["has no NextContinuationToken", page(`${entry("a/1")}<IsTruncated>true</IsTruncated>`)],
    ["has no NextContinuationToken", page(`${entry("a/1")}${more("")}`)],
    ["came twice", page(`${entry("a/1")}${more("same")}`)],
    ["doesn't say whether it is complete", page(entry("a/1"))],
    ["not a complete ListBucketResult", page(`${WHOLE}${entry("a/1")}`).slice(0, -30)],
    ["not a complete ListBucketResult", ""],
    ["a web page", "<html>Please sign in</html>"],
    ["is missing its Key, Size or LastModified", page(`${WHOLE}<Contents><Key>a/1</Key></Contents>`)],
    ["outside the prefix", page(`${WHOLE}${entry("b/1")}`)],
  ])("can't pass a part of a listing for the whole: %s", (why, text) => expect(listed(text)).rejects.toThrow(why));

  it("may end a listing with an empty token", async () => {
    const text = page(`${entry("a/1")}${WHOLE}<NextContinuationToken></NextContinuationToken>`);
    expect(await listed(text)).toEqual(["a/1"]);
  });

  it("gets a checksum with each PUT, and is asked again by the code of its error", async () => {
    const body = new Uint8Array(2 ** 20 + 5).fill(7);
    const sums: unknown[] = [];
    answerWith = (answer, _, { headers }) => {
      const [status, code] = [[400, "RequestTimeout"] as const, [200, "InternalError"] as const][sums.length] ?? [200];
      sums.push(headers["content-md5"]);
      answer.writeHead(status).end(code && `<Error><Code>${code}</Code></Error>`);
    };
    await s3Target(place, patient).put("x", body);
    expect(sums).toEqual(Array(3).fill(createHash("md5").update(body).digest("base64")));
  });

  it("has neither stored nor missed a file if it answers with a web page", async () => {
    answerWith = (answer, _, { method }) => answer.writeHead(method === "PUT" ? 200 : 404).end("<html>Hello</html>");
    await expect(s3Target(place, patient).put("x", utf8("1"))).rejects.toThrow("200 with a web page");
    await expect(s3Target(place, patient).get("x")).rejects.toThrow("404 with a web page");
  });

  it("gets the keys that their file has now", async () => {
    const folder = mkdtempSync(join(tmpdir(), "starling-keys-"));
    onTestFinished(() => rmSync(folder, { recursive: true }));
    const file = join(folder, "credentials");
    const renew = (token: string): void =>
      writeFileSync(file, `[default]\naws_access_key_id=a\naws_secret_access_key=b\naws_session_token=${token}\n`);
    renew("first");
    const environment = { AWS_SHARED_CREDENTIALS_FILE: file, AWS_ENDPOINT_URL_S3: place.endpoint.href };
    const target = s3Target(s3PlaceOf("s3://birds", environment), patient);
    answerWith = (answer, _, { headers }) => answer.end(headers["x-amz-security-token"]);
    expect(await target.get("x")).toEqual(utf8("first"));
    renew("second");
    expect(await target.get("x")).toEqual(utf8("second"));
  });

  it("lists over several pages, with names as they are", async () => {
    const token = "1/+= &";
    answerWith = (answer, _, { url = "" }) => {
      const asked = new URL(url, "http://localhost").searchParams.get("continuation-token");
      if (asked === null) answer.end(page(`${entry("a/1&amp;2")}${more("1/+= &amp;")}`));
      else answer.end(asked === token ? page(`${entry("a/&#x3c;&#50;&gt;")}${WHOLE}`) : "");
    };
    const found = [];
    for await (const file of s3Target(place, limits).list("a")) found.push(file);
    expect(found).toEqual(
      ["a/1&2", "a/<2>"].map((name) => ({ name, sizeBytes: 7, changedMs: Date.parse("2026-03-02T10:00:00Z") })),
    );
  });

  it("can't fill the memory with an endless answer", async () => {
    const { outcome, asked } = await asking((answer) => answer.end("x".repeat(10_001)));
    expect([outcome, asked]).toEqual([expect.stringContaining("a response of more than 10000 bytes"), 1]);
  });

  it("isn't asked again if it refuses, and nobody follows it elsewhere", async () => {
    expect(await asking((answer) => answer.writeHead(403).end("<Error><Code>AccessDenied</Code></Error>"))).toEqual({
      outcome: expect.stringContaining("403 AccessDenied"),
      asked: 1,
    });
    const { outcome, asked } = await asking((answer) => answer.writeHead(307, { location: "/birds/y" }).end());
    expect([outcome, asked]).toEqual([expect.stringContaining("is AWS_REGION the region of the bucket?"), 1]);
  });
});

it("a place in S3 that lacks something says what", () => {
  expect(s3PlaceOf("s3://birds/a/b/", { ...KEYS, AWS_REGION: "eu-west-1" })).toMatchObject({
    bucket: "birds",
    prefix: ["a", "b"],
    endpoint: new URL("https://s3.eu-west-1.amazonaws.com"),
  });
  expect(() => s3PlaceOf("s3://birds", { AWS_EC2_METADATA_DISABLED: "true" })).toThrow(
    "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
  );
  for (const place of ["s3://", "s3://Key:secret@birds/x", "s3://birds?x=1"])
    expect(() => s3PlaceOf(place, KEYS)).toThrow("looks like s3://bucket/prefix");
  expect(() => s3PlaceOf("s3://birds", { ...KEYS, AWS_ENDPOINT_URL: "s3.example.com" })).toThrow(
    "AWS_ENDPOINT_URL must",
  );
});
