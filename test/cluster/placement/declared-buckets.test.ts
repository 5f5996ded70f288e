import { expect, it } from "vitest";
import * as Y from "yjs";
import { engineOf } from "../../../src/replica/documents/engines.ts";
import { withPorts } from "../../api/gateway/ports.ts";
import { connect, withRedis } from "../../api/redis/cluster.ts";
import { Client, content, S3 } from "../../api/s3/client.ts";
import { moved } from "../../sim/moves.ts";
import { clientAt, OUTSIDE, puts, withHome } from "./records-kit.ts";

const SWITCH = "PUT /cluster/declared-buckets-only";

// A simulation can't load modules.
await engineOf("yjs");

it("writes to undeclared buckets are refused at each entry point, and existing buckets keep working", () =>
  withHome(1, {}, async (c) => {
    const [eu, ask] = [clientAt(c, "eu1"), clientAt(c, OUTSIDE)];
    for (const bucket of ["old", "homed-old"]) await eu(`PUT /v1/kv/${bucket}/k`, 1);
    await eu("PUT /v1/schemas/typed", true);
    const existing = ["homed-old", "old"];
    expect((await eu(SWITCH, { on: true })).json).toMatchObject({ type: "undeclared-buckets", buckets: existing });
    expect((await eu(SWITCH, { on: true, create: true })).json).toMatchObject({ created: existing, warnings: [] });
    for (const bucket of [...existing, "typed"])
      expect((await ask(`PUT /v1/kv/${bucket}/k`, 2)).status).toBeLessThan(300);

    const doc = new Y.Doc();
    doc.getText("text").insert(0, "a");
    const update = {
      headers: { "content-type": "application/vnd.yjs.update" },
      body: Uint8Array.from(Y.encodeStateAsUpdate(doc)),
    };
    for (const bucket of ["typo", "homed-typo", "redis"]) {
      const edit = await c.request(OUTSIDE, { method: "POST", path: `/v1/documents/${bucket}/d`, ...update });
      const texts = [
        await edit.text(),
        (await ask(`PUT /v1/kv/${bucket}/k`, 1)).text,
        (await ask("POST /v1/batch", { items: puts(bucket, ["k"]) })).text,
        (await ask("POST /v1/batch?atomic", { items: puts(bucket, ["k"]) })).text,
        (await ask("POST /v1/import", `${JSON.stringify({ bucket, key: "k", value: 1 })}\n`)).text,
      ];
      expect(texts).toEqual(texts.map(() => expect.stringContaining("bucket-undeclared")));
      expect((await ask(`GET /v1/kv/${bucket}`)).json.items).toEqual([]);
    }

    expect((await ask("DELETE /v1/buckets/old")).status).toBe(204);
    expect((await ask("PUT /v1/kv/old/k", 3)).status).toBe(409);
    await moved(c, "eu1", "eu", "old");
    expect((await ask("GET /v1/kv/old/k")).json).toBe(2);
    expect((await ask("DELETE /v1/kv/old/k")).status).toBeLessThan(300);

    await eu(SWITCH, { on: false });
    expect((await ask("PUT /v1/kv/typo/k", 1)).status).toBeLessThan(300);
  }));

it("the Redis port still writes to its own buckets", () =>
  withRedis(async (c) => {
    expect((await clientAt(c, "eu")(SWITCH, { on: true })).status).toBe(200);
    expect(await (await connect(c, "us")).pipeline("SET a 1", "SELECT 2", "INCR n")).toEqual(["+OK", "+OK", 1]);
  }));

it("an S3 client can create a bucket, and store objects in it", () =>
  withPorts(1, S3, async (c) => {
    expect((await clientAt(c, "eu")(SWITCH, { on: true })).status).toBe(200);
    const client = new Client(c, "us");
    expect(await client.tries("PUT /box")).toBe("200");
    expect(await client.tries("PUT /box/a", content("a"))).toBe("200");
    expect(await client.tries("POST /box/b?uploads")).toBe("200");
  }));
