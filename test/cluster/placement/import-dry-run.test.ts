import { expect, it } from "vitest";
import type { Config } from "../../../src/runtime/config/types.ts";
import { settled } from "../../sim/homes.ts";
import { clientAt, OUTSIDE, withHome } from "./records-kit.ts";

const SMALL_ROWS = {
  config: (config: Config): Config => ({ ...config, limits: { ...config.limits, rowBytes: 4_000 } }),
};

it.each(["homed", "everywhere"])(
  "the dry run of an import into %s answers as the import does, and changes nothing",
  (bucket) =>
    withHome(
      1,
      {},
      async (c) => {
        const ask = clientAt(c, OUTSIDE);
        const typed = `${bucket}-counters`;
        await ask(`PUT /v1/buckets/${typed}`, { type: "counter" });
        await ask(`PUT /v1/kv/${bucket}/taken`, { some: "value" });
        await settled(c);
        await c.converged();
        const large = Object.fromEntries([..."abcde"].map((name) => [name, "x".repeat(1_000)]));
        const file = [
          { key: "good", type: "counter", value: 5 },
          { key: "siblings", value: 1, siblings: [{ value: 2 }] },
          { key: "empty", type: "set", value: [] },
          { key: "k".repeat(2_000), value: 1 },
          { key: "taken", type: "map", value: { a: 1 } },
          { key: "large", type: "map", value: large },
          { key: "document", type: "document", engine: "yjs", state: "?" },
          { bucket: typed, key: "k", value: 1 },
        ]
          .map((line) => JSON.stringify({ bucket, ...line }))
          .join("\n");
        const named = { "idempotency-key": "job" };
        const before = (await ask("GET /v1/export")).text;
        const tried = (await ask("POST /v1/import?dryRun", file, named)).json;
        await settled(c);
        expect((await ask("GET /v1/export")).text).toBe(before);
        expect(tried).toEqual({ ...(await ask("POST /v1/import", file, named)).json, dryRun: true });
        expect(tried).toMatchObject({ written: 2, empty: 1 });
        expect(tried.errors.map(({ slug }: { slug: string }) => slug)).toEqual([
          "key-too-large",
          "wrong-type",
          "row-too-large",
          "bad-base64",
          "bucket-type",
        ]);
        expect((await ask(`GET /v1/kv/${bucket}/good`)).text).toBe("5");
      },
      SMALL_ROWS,
    ),
);
