import { expect, it } from "vitest";
import { VERSIONS_MAX } from "../../../src/api/s3/records/objects.ts";
import { present } from "../../../src/kernel/assert.ts";
import { CHUNK_BYTES } from "../../../src/storage/blobs/manifest.ts";
import { sendJson } from "../../sim/homes.ts";
import { askAt } from "../gateway/ports.ts";
import { withBox } from "./box.ts";
import { type Client, content, md5, outcomeOf, PORT, settled, textsOf } from "./client.ts";

const TWO_IN_EU = { nodes: ["eu1", "eu2", "us1"].map((name) => ({ name, region: name.slice(0, 2) })) };
const MIB = CHUNK_BYTES;

const sumAt = async (client: Client, path: string): Promise<string> => md5((await client.ask(`GET ${path}`)).bytes);

it("both sides of a cut put one key: all nodes list both bodies, show the same one, and operators see the conflict", () =>
  withBox(1, async (clients, c) => {
    const [eu, us] = clients;
    const bodies = [content("eu", 2 * MIB + 1), content("us")];
    c.cutRegion("eu");
    expect([await eu.tries("PUT /box/k", bodies[0]), await us.tries("PUT /box/k", bodies[1])]).toEqual(["200", "200"]);
    c.heal();
    await settled(c);
    const versions = await eu.versions("/box");
    expect(versions.map(({ etag }) => etag).sort()).toEqual(bodies.map(md5).sort());
    for (const client of clients) {
      expect([await client.versions("/box"), client.files.size, await sumAt(client, "/box/k")]).toEqual([
        versions,
        4,
        versions[0]?.etag,
      ]);
      expect(await sumAt(client, `/box/k?versionId=${versions[1]?.id}`)).toBe(versions[1]?.etag);
    }
    expect(await c.replica("ap").countConflicts()).toBe(1);
    await eu.ask("DELETE /box/k?versionId=null");
    expect([await sumAt(eu, "/box/k"), await c.replica("eu").countConflicts()]).toEqual([versions[1]?.etag, 0]);
  }));

it("a delete of a key or of its bucket removes nothing that was put meanwhile in another region", () =>
  withBox(2, async ([eu, us, ap], c) => {
    await eu.ask("PUT /box/k", content("old"));
    await settled(c);
    c.cutRegion("eu");
    expect([await eu.tries("DELETE /box"), await eu.tries("DELETE /box/k"), await eu.tries("DELETE /box")]).toEqual([
      "409 BucketNotEmpty",
      "204",
      "204",
    ]);
    await us.ask("PUT /box/k", content("new"));
    c.heal();
    await settled(c);
    expect([await sumAt(eu, "/box/k"), textsOf(await ap.ask("GET /"), "Name")]).toEqual([md5(content("new")), ["box"]]);
  }));

it("a client reads its writes at the other node of its region, and that node has the chunks when the answer comes", () =>
  withBox(
    3,
    async ([one, two]) => {
      for (const name of "abc") {
        await one.ask("PUT /box/k", content(name, MIB + 5));
        expect([...two.files.keys()].sort()).toEqual([...one.files.keys()].sort());
        expect((await two.ask("HEAD /box/k")).headers.get("etag")).toBe(`"${md5(content(name, MIB + 5))}"`);
      }
      await two.ask("DELETE /box/k");
      expect(await one.tries("GET /box/k")).toBe("404 NoSuchKey");
    },
    {},
    TWO_IN_EU,
  ));

it("a level counts a node only when it has the chunks, and a full disk refuses uploads but serves all objects", () =>
  withBox(
    4,
    async ([eu, us, ap], c) => {
      const disks = [us, ap].map(({ node }) => present(c.member(node).node, "it runs").disk.blobs);
      for (const disk of disks) disk.isFull = true;
      expect([await eu.tries("PUT /box/k", content("a")), await eu.tries("PUT /box/small", "b")]).toEqual([
        "503 SlowDown",
        "200",
      ]);
      expect([await us.tries("PUT /box/other", content("c")), await sumAt(us, "/box/k"), us.files.size]).toEqual([
        "503 SlowDown",
        md5(content("a")),
        0,
      ]);
      expect(await (await c.request("us", { method: "GET", path: "/health" })).text()).toContain(
        "1 objects are missing files here",
      );
      for (const disk of disks) disk.isFull = false;
      expect(await eu.tries("PUT /box/k", content("a"))).toBe("200");
      await settled(c);
    },
    { "consistency.write": "quorum" },
  ));

it("parts go to any node, and a Complete that is repeated at another node makes no second version", () =>
  withBox(5, async ([eu, us, ap], c) => {
    await eu.setVersioning("/box", "Enabled");
    const [first, last] = [content("1", 5 * MIB + 7), content("2", 100)];
    const upload = await eu.begin("/box/k");
    const put = (at: Client, number: number, bytes: Buffer<ArrayBuffer>): Promise<string> =>
      at.tries(`PUT /box/k?uploadId=${upload}&partNumber=${number}`, bytes);
    expect(await Promise.all([put(us, 1, first), put(ap, 2, last), put(eu, 2, content("other", 100))])).toEqual([
      "200",
      "200",
      "200",
    ]);
    expect(textsOf(await eu.ask(`GET /box/k?uploadId=${upload}`), "PartNumber")).toEqual(["1", "2"]);
    expect(outcomeOf(await eu.complete("/box/k", upload, [last, last]))).toBe("400 InvalidPart");
    const answers = await Promise.all([eu, us].map((at) => at.complete("/box/k", upload, [first, last])));
    await settled(c);
    answers.push(await ap.complete("/box/k", upload, [first, last]));
    expect(outcomeOf(await ap.complete("/box/k", upload, [first]))).toBe("404 NoSuchUpload");
    expect(answers.map(({ headers }) => headers.get("x-amz-version-id"))).toEqual([upload, upload, upload]);
    expect([(await ap.versions("/box")).length, await sumAt(ap, "/box/k")]).toEqual([
      1,
      md5(Buffer.concat([first, last])),
    ]);
    const range = await ap.ask("GET /box/k", undefined, { range: `bytes=${MIB - 2}-` });
    expect([range.status, md5(range.bytes)]).toEqual([206, md5(Buffer.concat([first.subarray(MIB - 2), last]))]);
    expect([await put(us, 3, last), textsOf(await us.ask("GET /box?uploads"), "UploadId")]).toEqual([
      "404 NoSuchUpload",
      [],
    ]);
  }));

it("Complete checks the size and the checksums that it names, also if the upload announced no algorithm", () =>
  withBox(5, async ([eu]) => {
    const [part, crc32] = [Buffer.from("abc"), "NSRBwg=="];
    const upload = await eu.begin("/box/k");
    await eu.ask(`PUT /box/k?uploadId=${upload}&partNumber=1`, part, { "x-amz-checksum-crc32": crc32 });
    const complete = async (headers: Record<string, string>) =>
      outcomeOf(await eu.complete("/box/k", upload, [part], headers));
    const named = `<Part><PartNumber>1</PartNumber><ETag>${md5(part)}</ETag><ChecksumCRC32>AAAAAA==</ChecksumCRC32></Part>`;
    expect([
      await eu.tries(`POST /box/k?uploadId=${upload}`, `<CompleteMultipartUpload>${named}</CompleteMultipartUpload>`),
      await complete({ "x-amz-mp-object-size": "99" }),
      await complete({ "x-amz-checksum-crc32": "AAAAAA==" }),
      await complete({ "x-amz-checksum-crc64nvme": "AAAAAAAAAAA=" }),
      await complete({ "x-amz-checksum-crc32": crc32, "x-amz-mp-object-size": "3" }),
    ]).toEqual(["400 InvalidPart", "400 InvalidRequest", "400 BadDigest", "400 BadDigest", "200"]);
  }));

it("one of many clients at all nodes gets a lock, and a node that is cut off gives none", () =>
  withBox(6, async (clients, c) => {
    const lock = (at: Client, key: string, name: string): Promise<string> =>
      at.tries(`PUT /box/${key}`, content(name), { "if-none-match": "*" });
    for (const key of "abcd") {
      const tried = await Promise.all([...clients, ...clients].map((at, i) => lock(at, key, String(i))));
      expect(tried.toSorted()).toEqual(["200", ...Array(5).fill("412 PreconditionFailed")]);
      const etag = md5(content(String(tried.indexOf("200"))));
      const swaps = await Promise.all(clients.map((at) => at.tries(`PUT /box/${key}`, at.node, { "if-match": etag })));
      expect(swaps.sort()).toEqual(["200", "412 PreconditionFailed", "412 PreconditionFailed"]);
    }
    c.cutRegion("eu");
    expect(new Set(await Promise.all([..."efgh"].map((key) => lock(clients[0], key, "x"))))).toEqual(
      new Set(["503 SlowDown"]),
    );
    c.heal();
    await settled(c);
    expect([(await clients[1].versions("/box")).length, await c.replica("eu").countConflicts()]).toEqual([4, 0]);
  }));

it("files of a deleted object stay for s3.keep, also through a restart, and then go by themselves", () =>
  withBox(
    7,
    async (clients, c) => {
      await Promise.all(["gone", "kept"].map((key) => clients[0].ask(`PUT /box/${key}`, content(key))));
      await settled(c);
      await clients[0].ask("DELETE /box/gone");
      await c.kernel.sleep(15_000);
      c.crash("eu");
      await c.startAll();
      expect(clients.map(({ files }) => files.size)).toEqual([2, 2, 2]);
      await c.kernel.sleep(14_000);
      expect(clients.map(({ files }) => files.size)).toEqual([1, 1, 1]);
    },
    { "s3.keep": "20s", "s3.sweep_every": "2s" },
  ));

it("a damaged chunk is healed when it is read, or by the sweeps; without a sound copy the answer is an error", () =>
  withBox(8, async (clients, c) => {
    const [eu, us] = clients;
    await eu.ask("PUT /box/k", content("a"));
    await settled(c);
    const damage = ({ files }: Client): void => files.forEach((bytes) => void bytes.fill(0, 9, 10));
    const sums = (): string[] => [eu, us].flatMap(({ files }) => [...files.values()].map(md5));
    for (const client of [eu, us]) damage(client);
    expect(await sumAt(eu, "/box/k")).toBe(md5(content("a")));
    for (let sweep = 0; sweep < 32; sweep++) await us.chunks.sweep();
    await settled(c);
    expect(sums()).toEqual([md5(content("a")), md5(content("a"))]);
    for (const client of clients) damage(client);
    expect(await eu.tries("GET /box/k")).toBe("503 SlowDown");
  }));

it("a node without the port holds the chunks too, and a node that drains waits until the others have its chunks", () =>
  withBox(
    9,
    async ([one, ...others], c) => {
      const disks = others.map(({ node }) => present(c.member(node).node, "it runs").disk.blobs);
      await c.stop("us1");
      c.start("us1", (config) => ({ ...config, settings: { ...config.settings, "s3.bind": null } }));
      for (const disk of disks) disk.isFull = true;
      await one.ask("PUT /box/k", content("a"));
      await c.kernel.sleep(20_000);
      const drain = await sendJson(c, "eu2", "POST", "/cluster/nodes/eu1/drain", {});
      expect(drain.status, await drain.text()).toBe(202);
      await c.kernel.sleep(40_000);
      expect(await (await c.request("eu1", { method: "GET", path: "/health" })).text()).toContain(
        "handing over the files",
      );
      expect(await one.tries("PUT /box/late", content("b"))).toBe("503 SlowDown");
      for (const disk of disks) disk.isFull = false;
      await c.until(() => !c.isAlive("eu1"), 60_000, "eu1 has left");
      expect(others.map(({ files }) => files.size)).toEqual([1, 1, 1]);
    },
    {},
    { nodes: [...TWO_IN_EU.nodes, { name: "ap1", region: "ap" }] },
  ));

it("an encrypted bucket has no plain byte in a file, and a copy out of it has chunks of its own", () =>
  withBox(
    10,
    async ([eu, us], c) => {
      await eu.ask("PUT /open");
      const early = await eu.begin("/box/early");
      expect((await sendJson(c, "eu", "PUT", "/v1/buckets/box/key", {})).status).toBeLessThan(300);
      expect([
        await eu.tries(`PUT /box/early?uploadId=${early}&partNumber=1`, content("secret")),
        outcomeOf(await eu.complete("/box/early", early, [content("secret")])),
        await eu.tries(`DELETE /box/early?uploadId=${early}`),
      ]).toEqual(["400 InvalidRequest", "400 InvalidRequest", "204"]);
      const upload = await eu.begin("/box/parts");
      await eu.ask(`PUT /box/parts?uploadId=${upload}&partNumber=1`, content("secret"));
      await eu.complete("/box/parts", upload, [content("secret")]);
      await eu.ask("PUT /box/k", content("secret"));
      await settled(c);
      const plain = (): boolean[] => [...us.files.values()].map((bytes) => Buffer.from(bytes).includes("secret"));
      expect([plain(), await sumAt(us, "/box/k"), await sumAt(us, "/box/parts")]).toEqual([
        [false, false],
        md5(content("secret")),
        md5(content("secret")),
      ]);
      await us.ask("PUT /open/k", "", { "x-amz-copy-source": "box/k" });
      expect(plain()).toEqual([false, false, true]);
    },
    {},
    { wrappingKeys: () => ({ find: async () => [new Uint8Array(32)], destroy: async () => null }) },
  ));

it("a version that a node with a slow clock writes later is the current one, and a key has a limit of versions", () =>
  withBox(
    11,
    async ([eu, us], c) => {
      await eu.setVersioning("/box", "Enabled");
      await eu.ask("PUT /box/k", "first");
      await c.converged();
      await us.ask("PUT /box/k", "second");
      expect((await us.ask("GET /box/k")).text).toBe("second");
      const tried = await Promise.all(Array.from({ length: VERSIONS_MAX - 1 }, () => us.tries("PUT /box/k", "")));
      expect([tried.filter((one) => one !== "200"), await us.tries("DELETE /box/k")]).toEqual([
        ["400 TooManyVersions"],
        "204",
      ]);
      expect(await us.tries("DELETE /box/k")).toBe("400 TooManyVersions");
    },
    {},
    {
      nodes: [
        { name: "eu", region: "eu" },
        { name: "us", region: "us", clock: { offsetMs: -20_000 } },
      ],
    },
  ));

it("listings go page by page over folders, and leave out deleted keys and the gateway's own records", () =>
  withBox(12, async ([eu]) => {
    await eu.setVersioning("/box", "Enabled");
    const inFolder = Array.from({ length: 40 }, (_, i) => `b/${i}`);
    await Promise.all(
      ["a", ...inFolder, "b/%F4%8F%BF%BFz", "c/gone", "d/../e", "f%26%3C"].map((key) => eu.ask(`PUT /box/${key}`, "")),
    );
    await Promise.all([eu.ask("DELETE /box/c/gone"), eu.begin("/box/open")]);
    const names: string[] = [];
    for (let token: string | undefined = ""; token !== undefined;) {
      const page = await eu.ask(`GET /box?list-type=2&delimiter=/&max-keys=1&continuation-token=${token}`);
      names.push(...textsOf(page, "Key"), ...textsOf(page, "Prefix").filter(Boolean));
      [token] = textsOf(page, "NextContinuationToken");
    }
    expect([names, textsOf(await eu.ask("GET /box"), "Key").length]).toEqual([["a", "b/", "d/", "f&amp;&lt;"], 44]);
  }));

it("bad requests get the code that names their cause, and change nothing", () =>
  withBox(13, async ([eu], c) => {
    await sendJson(c, "eu", "PUT", "/v1/kv/plain/k", 1);
    const framed = {
      "x-amz-content-sha256": "STREAMING-UNSIGNED-PAYLOAD-TRAILER",
      "x-amz-trailer": "x-amz-checksum-crc32",
    };
    const table: [string, string, string?, Record<string, string>?][] = [
      ["400 BadDigest", "PUT /box/k", "a", { "content-md5": `${"A".repeat(22)}==` }],
      ["400 BadDigest", "PUT /box/k", "1\r\na\r\n0\r\nx-amz-checksum-crc32:AAAAAA==\r\n\r\n", framed],
      ["400 MalformedTrailerError", "PUT /box/k", "1\r\na\r\n0\r\n\r\n", framed],
      ["400 IncompleteBody", "PUT /box/k", "5\r\na", framed],
      ["400 XAmzContentSHA256Mismatch", "PUT /box/k", "a", { "x-amz-content-sha256": "0".repeat(64) }],
      ["400 EntityTooLarge", "PUT /box/k", "", { ...framed, "x-amz-decoded-content-length": String(5 * 2 ** 30 + 1) }],
      ["400 MetadataTooLarge", "PUT /box/k", "a", { "x-amz-meta-a": "x".repeat(2_048) }],
      ["400 KeyTooLongError", `PUT /box/${"k".repeat(1_025)}`, "a"],
      ["400 InvalidArgument", "PUT /box/%F4%8F%BF%BFs3/bucket", "a"],
      ["400 InvalidArgument", "GET /box?max-keys=-1"],
      ["400 InvalidArgument", "PUT /box/k?taging", "<Tagging/>"],
      ["400 InvalidArgument", "DELETE /box?lifecyle"],
      ["400 InvalidArgument", "DELETE /box?bucket-policy"],
      ["400 InvalidArgument", "PUT /box/k?tags", "<Tagging/>"],
      ["400 InvalidArgument", "PUT /box/k?partNumber=1", "a"],
      ["400 InvalidArgument", "GET /box/k?versionid=1"],
      ["404 NoSuchKey", "GET /box/k?version=1&x-id=GetObject"],
      ["400 MalformedXML", "POST /box?delete", '<!DOCTYPE a [<!ENTITY b "c">]><Delete/>'],
      ["400 MalformedXML", "POST /box?delete", `<Delete>${"<Object><Key>k</Key></Object>".repeat(1_001)}</Delete>`],
      ["400 MaxMessageLengthExceeded", "POST /box?delete", " ".repeat(4 * MIB + 1)],
      ["400 MalformedXML", "PUT /photo.jpg", "the bytes of a photo"],
      [
        "501 NotImplemented",
        "PUT /typo",
        "<CreateBucketConfiguration><LocationContraint>eu</LocationContraint></CreateBucketConfiguration>",
      ],
      ["400 InvalidBucketName", "PUT /No_Name"],
      ["409 BucketAlreadyExists", "PUT /plain"],
      ["404 NoSuchBucket", "PUT /plain/k", "a"],
      ["501 NotImplemented", "PUT /box/k?retention", "<Retention/>"],
      ["501 NotImplemented", "PUT /box/k", "a", { "content-range": "bytes 8-8/9" }],
      ["501 NotImplemented", "PUT /box/k", "a", { "x-amz-website-redirect-location": "/other" }],
      ["501 NotImplemented", "PUT /box/k", "a", { "x-amz-checksum-xxhash64": "AAAAAAAAAAA=" }],
      [
        "501 NotImplemented",
        "PUT /box?versioning",
        "<VersioningConfiguration><Status>Enabled</Status><ExcludeFolders>true</ExcludeFolders></VersioningConfiguration>",
      ],
      ["501 NotImplemented", "PUT /box/k", "a", { "x-amz-server-side-encryption": "AES256" }],
      ["501 NotImplemented", "PUT /box/k", "a", { "x-amz-acl": "public-read-write" }],
    ];
    for (const [expected, ...request] of table)
      expect([request[0], await eu.tries(...request)]).toEqual([request[0], expected]);
    expect(outcomeOf(await askAt(c, "eu", PORT, "PUT /box/k"))).toBe("411 MissingContentLength");
    expect(await eu.versions("/box")).toEqual([]);
  }));

it("a delete on a condition fails at a delete marker, which a put on a condition takes for no object", () =>
  withBox(15, async ([eu]) => {
    await eu.setVersioning("/box", "Enabled");
    await eu.ask("PUT /box/k", "a");
    const remove = (key: string): Promise<string> =>
      eu.tries(`DELETE /box/${key}`, undefined, { "if-match": md5("a") });
    expect([await remove("k"), await remove("k"), await remove("other")]).toEqual([
      "204",
      "412 PreconditionFailed",
      "204",
    ]);
    expect(textsOf(await eu.ask("GET /box?versions"), "Key")).toEqual(["k", "k"]);
    expect(await eu.tries("PUT /box/k", "b", { "if-none-match": "*" })).toBe("200");
  }));

it("a manifest with wrong base64 from a client of the HTTP API is no object, and stops no node and no sweep", () =>
  withBox(16, async ([eu, us], c) => {
    const headers = { "content-type": "application/vnd.starling.manifest" };
    for (const field of ["pieces", "data"]) {
      const manifest = {
        layout: 1,
        id: "a",
        atMs: 0,
        order: 0,
        etag: "a",
        headers: {},
        body: { size: 1, [field]: "QR==" },
      };
      await c.request("eu", { method: "PUT", path: `/v1/kv/box/${field}`, headers, body: JSON.stringify(manifest) });
    }
    await settled(c);
    expect([await us.chunks.sweep(), await eu.versions("/box")]).toEqual([{ chunks: 0, unnamed: 0, removed: 0 }, []]);
  }));

it("the list of a body with many chunks is a chunk itself, and sweeps keep all that it names", () =>
  withBox(
    14,
    async ([eu, us], c) => {
      const { chunkStore } = eu.chunks;
      const parts = Array.from({ length: 500 }, (_, i) => Buffer.from(`part ${i}`));
      await chunkStore.pinning(async (pins) => {
        const pieces = await Promise.all(
          parts.map(async (bytes) => ({ name: await chunkStore.add(pins, bytes), size: bytes.length })),
        );
        const body = await eu.bodyOf(pins, pieces);
        const manifest = JSON.stringify({ layout: 1, id: "a", atMs: 0, order: 0, etag: "a", headers: {}, body });
        const headers = { "content-type": "application/vnd.starling.manifest" };
        await c.request("eu", { method: "PUT", path: "/v1/kv/box/k", headers, body: manifest });
      });
      await settled(c);
      expect([await us.chunks.sweep(), await sumAt(us, "/box/k")]).toEqual([
        { chunks: 501, unnamed: 0, removed: 0 },
        md5(Buffer.concat(parts)),
      ]);
    },
    { "s3.keep": "0s" },
  ));
