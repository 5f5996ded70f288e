import { expect, it } from "vitest";
import { content } from "../../api/s3/client.ts";
import { sweepAll } from "../../api/s3/homes-kit.ts";
import { attachOp, inField, quiet, referenceOf, withFiles } from "./kit.ts";

const BYTES = content("a");
const wrappingKeys = { find: async () => [new Uint8Array(32)], destroy: async () => null };
const EDIT = {
  ops: [
    inField("fuses", { op: "increment", by: 2 }),
    inField("tags", { op: "add", elements: ["x"] }),
    inField("photo", attachOp("a", BYTES.length)),
  ],
};

it.each([false, true])(
  "an edit with a file that both sides of a cut have taken counts once (encrypted: %s)",
  (isEncrypted) =>
    withFiles(
      async ([eu, us, ap], c) => {
        if (isEncrypted) expect(await eu.tries("PUT /v1/buckets/b/key", {})).toBe("200");
        await quiet(c);
        c.cutRegion("eu");
        for (const record of ["b/kept", "b/trimmed", "b/deleted"])
          for (const client of [eu, us]) {
            expect(await client.part(record, "a", 0, BYTES)).toBe("204");
            expect(await client.tries(`POST /v1/ops/${record}`, EDIT, { "idempotency-key": record })).toBe("200");
          }
        const removals = [inField("tags", { op: "remove", elements: ["x"] }), { op: "removeField", field: "photo" }];
        expect([await us.ops("b/trimmed", ...removals), await us.tries("DELETE /v1/kv/b/deleted")]).toEqual([
          "200",
          "204",
        ]);
        c.heal();
        await quiet(c);
        await quiet(c);
        await sweepAll(c);
        for (const client of [eu, us, ap]) {
          const photo = referenceOf("a", BYTES.length);
          expect((await client.ask("GET /v1/kv/b/kept")).json).toEqual({ fuses: 2, tags: ["x"], photo });
          expect(await client.has("b/kept", "a", BYTES)).toBe(true);
          expect((await client.ask("GET /v1/kv/b/trimmed")).json).toEqual({ fuses: 2 });
          expect(await client.tries("GET /v1/kv/b/deleted")).toMatch(/^404/);
        }
        // Two keys have sealed the same bytes, so the manifests differ.
        expect((await eu.ask("GET /v1/conflicts")).json.conflicts).toHaveLength(isEncrypted ? 1 : 0);
      },
      { wrappingKeys: () => wrappingKeys },
    ),
);

it("all nodes serve the bytes that show if both sides of a cut have given one id to other bytes", () =>
  withFiles(async ([eu, us, ap], c) => {
    await quiet(c);
    c.cutRegion("eu");
    const later = Buffer.from(BYTES).fill(7);
    for (const [client, bytes] of [
      [eu, BYTES],
      [us, later],
    ] as const) {
      await client.part("b/twice", "a", 0, bytes);
      expect(await client.tries("POST /v1/ops/b/twice", EDIT)).toBe("200");
    }
    c.heal();
    await quiet(c);
    for (const client of [eu, us, ap]) expect(await client.has("b/twice", "a", later)).toBe(true);
  }));
