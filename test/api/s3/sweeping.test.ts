import { expect, it } from "vitest";
import { objectsFinding } from "../../../src/api/health/checks.ts";
import { present } from "../../../src/kernel/assert.ts";
import { UPLOAD_KEYS } from "../../../src/kernel/device-mark-keys.ts";
import { MANIFEST_TYPE, piecesIn } from "../../../src/storage/blobs/manifest.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { withPorts } from "../gateway/ports.ts";
import type { Json } from "../http/harness.ts";
import { Client, content, md5, S3, settled } from "./client.ts";

// The shortest schedule against each rule of the sweeper that is left out. Random seeds meet these only rarely.

const BYTES = content("x");

function withObject(run: (eu: Client, us: Client, ap: Client, c: SimCluster) => Promise<void>): Promise<void> {
  return withPorts(1, { ...S3, "s3.keep": "0s" }, async (c) => {
    const [eu, us, ap] = [new Client(c, "eu"), new Client(c, "us"), new Client(c, "ap")];
    await eu.ask("PUT /box");
    await run(eu, us, ap, c);
    c.heal();
    await c.kernel.sleep(3_000);
    await settled(c);
    for (const { key } of await eu.versions("/box"))
      expect(md5((await eu.ask(`GET /box/${key}`)).bytes)).toBe(md5(BYTES));
  });
}

it("a node that sweeps a chunk behind a cut deletes no copy that another node's upload needs", () =>
  withObject(async (eu, us, ap, c) => {
    await eu.ask("PUT /box/a", BYTES);
    await settled(c);
    await eu.ask("DELETE /box/a");
    await c.converged();
    for (const other of ["eu", "ap"]) c.cutRegion(other);
    for (const { chunks } of [eu, ap]) expect((await chunks.sweep()).removed).toBe(1);
    expect(await us.tries("PUT /box/b", BYTES)).toBe("200");
    // The others can't fetch the chunk before any news of their sweeps has arrived.
    const disks = ["eu", "ap"].map((name) => present(c.member(name).node, "it runs").disk.blobs);
    for (const disk of disks) disk.isFull = true;
    c.heal();
    await c.kernel.sleep(10_000);
    for (const disk of disks) disk.isFull = false;
  }));

it("a sweep at any moment of an upload spares its chunk", () =>
  withObject(async (eu, _us, _ap, c) => {
    c.cutRegion("eu");
    for (let delayMs = 0; delayMs < 20; delayMs += 0.5) {
      await eu.ask("DELETE /box/a");
      const [outcome] = await Promise.all([
        eu.tries("PUT /box/a", BYTES),
        c.kernel.sleep(delayMs).then(() => eu.chunks.sweep()),
      ]);
      expect([outcome, eu.files.size]).toEqual(["200", 1]);
    }
  }));

it("a node that has a manifest without its chunk makes no copy of it, while the holders delete theirs", () =>
  withObject(async (eu, us, ap, c) => {
    const { blobs } = present(c.member("us").node, "it runs").disk;
    blobs.isFull = true;
    await eu.ask("PUT /box/a", BYTES);
    await c.converged();
    c.cutRegion("us");
    blobs.isFull = false;
    const copy = await us.tries("PUT /box/b", "", { "x-amz-copy-source": "box/a" });
    await eu.ask("DELETE /box/a");
    await c.kernel.sleep(2_000);
    for (const { chunks } of [eu, ap]) await chunks.sweep();
    expect([copy, eu.files.size + ap.files.size]).toEqual(["503 SlowDown", 0]);
  }));

it("while a list of chunks is lost on all nodes, health names the object, until it is deleted and sweeps go on", () =>
  withPorts(1, { ...S3, "s3.keep": "0s", "s3.sweep_every": "10s" }, async (c) => {
    const clients = c.names.map((name) => new Client(c, name));
    const eu = new Client(c, "eu");
    const check = async (node: string, name: string): Promise<Json> =>
      ((await c.getJson(node, "/cluster/status")) as Json).checks.find((one: Json) => one.name === name);
    const path = "/v1/kv/box/films/long.mkv?w=all";
    const { chunkStore } = eu.chunks;
    const list = await chunkStore.pinning(async (pins) => {
      const piece = { name: await chunkStore.add(pins, BYTES), size: BYTES.length };
      const body = await eu.bodyOf(pins, Array(456).fill(piece));
      const headers = { "content-type": MANIFEST_TYPE };
      await c.request("eu", { method: "PUT", path, headers, body: JSON.stringify({ body }) });
      return present(piecesIn(body)[0], "the body has a list").name;
    });
    await settled(c);
    for (const { files } of clients) expect([files.delete(list), files.size]).toEqual([true, 1]);
    await c.kernel.sleep(30_000);
    const detail = expect.stringMatching(/deletes no files.*"films\/long.mkv" in bucket box.*delete that object/);
    for (const node of c.names) expect(await check(node, "objects")).toMatchObject({ ok: false, detail });
    // Callers who may not read the bucket, and other nodes, don't learn the key.
    for (const { detail } of [await check("eu", "others"), objectsFinding(eu, () => false)]) {
      expect(detail).toContain("an object in bucket box");
      expect(detail).not.toContain("long.mkv");
    }
    await c.request("eu", { method: "DELETE", path });
    await c.kernel.sleep(40_000);
    for (const { node, files } of clients) expect([(await check(node, "objects")).ok, files.size]).toEqual([true, 0]);
  }));

it("the health check names an unfinished upload as such, and not by its internal key", () => {
  const upload = { bucket: "box", key: `${UPLOAD_KEYS}caller/1` };
  for (const stopsSweeps of [upload, null]) {
    const figures = { incomplete: 1, firstIncomplete: upload, trouble: "no node has them", stopsSweeps };
    const { detail } = present(
      objectsFinding({ chunks: { figures: () => figures as never } }, () => true),
      "there are objects",
    );
    expect(detail).toContain("an unfinished upload in bucket box");
    expect(detail).not.toMatch(/mark\/|delete that object/);
  }
});
