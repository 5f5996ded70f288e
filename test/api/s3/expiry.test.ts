import { expect, it } from "vitest";
import type { SimCluster } from "../../sim/cluster.ts";
import { sendJson } from "../../sim/homes.ts";
import { withPorts } from "../gateway/ports.ts";
import { Client, content, md5, outcomeOf, S3, settled } from "./client.ts";

const TTL_MS = 60_000;

/** Runs with a client at the first two nodes, and the bucket `box` with a TTL. */
function withTtl(seed: number, run: (eu: Client, us: Client, c: SimCluster) => Promise<void>): Promise<void> {
  return withPorts(seed, S3, async (c) => {
    const [eu, us] = [new Client(c, "eu"), new Client(c, "us")];
    await eu.ask("PUT /box");
    await setTtl(c, `${TTL_MS}ms`);
    await run(eu, us, c);
  });
}

async function setTtl(c: SimCluster, ttl: string | null): Promise<void> {
  expect((await sendJson(c, "eu", "PUT", "/v1/buckets/box", { ttl })).status).toBe(200);
  await c.kernel.sleep(1_000);
}

const etagsAt = async (client: Client): Promise<string[]> => (await client.versions("/box")).map(({ etag }) => etag);

it("each call that replaces an object gives it the bucket's whole TTL", () =>
  withTtl(1, async (eu, us, c) => {
    const keys = ["put", "copy", "parts"];
    for (const key of keys) await eu.ask(`PUT /box/${key}`, "monday");
    await c.kernel.sleep(0.75 * TTL_MS);
    await eu.ask("PUT /box/put", "tuesday");
    await eu.ask("PUT /box/copy", undefined, { "x-amz-copy-source": "/box/put" });
    const upload = await eu.begin("/box/parts");
    await eu.ask(`PUT /box/parts?uploadId=${upload}&partNumber=1`, content("part"));
    expect(outcomeOf(await eu.complete("/box/parts", upload, [content("part")]))).toBe("200");
    const found = (): Promise<string[]> => Promise.all(keys.map((key) => us.tries(`GET /box/${key}`)));
    await c.kernel.sleep(0.75 * TTL_MS);
    expect(await found()).toEqual(["200", "200", "200"]);
    await c.kernel.sleep(0.5 * TTL_MS);
    expect(await found()).toEqual(Array(3).fill("404 NoSuchKey"));
  }));

it("an upload doesn't expire once its bucket has no TTL any more", () =>
  withTtl(2, async (eu, _, c) => {
    await eu.ask("PUT /box/k", "monday");
    await setTtl(c, null);
    await eu.ask("PUT /box/k", "tuesday");
    await c.kernel.sleep(2 * TTL_MS);
    expect((await eu.ask("GET /box/k")).text).toBe("tuesday");
  }));

it("each version expires at its own time, leaves the record with the next change, and never becomes the current one", () =>
  withTtl(3, async (eu, us, c) => {
    await eu.setVersioning("/box", "Enabled");
    const upload = async (body: string): Promise<string | null> => {
      const { headers } = await eu.ask("PUT /box/k", body);
      await c.kernel.sleep(0.6 * TTL_MS);
      return headers.get("x-amz-version-id");
    };
    const monday = await upload("monday");
    await upload("tuesday");
    expect([await etagsAt(us), await us.tries(`GET /box/k?versionId=${monday}`)]).toEqual([
      [md5("tuesday")],
      "404 NoSuchVersion",
    ]);
    const wednesday = await upload("wednesday");
    expect((await c.replica("eu").read({ bucket: "box", key: "k" })).row.cells.size).toBe(2);
    await eu.ask(`DELETE /box/k?versionId=${wednesday}`);
    await settled(c);
    expect([await etagsAt(us), await us.tries("GET /box/k")]).toEqual([[], "404 NoSuchKey"]);
  }));
