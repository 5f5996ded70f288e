import { describe, expect, it } from "vitest";
import { MemoryFiles } from "../../../src/security/audit/memory-files.ts";
import { bearer } from "../../sim/cluster.ts";
import { clientAt, numbered, OUTSIDE, puts, withHome } from "./records-kit.ts";

describe("calls about many records in a home", () => {
  it("have the rights of their caller, and leave no prefix in the audit log of a node outside", () => {
    const audits: MemoryFiles[] = [];
    const extras = (): { auditFiles: MemoryFiles } => {
      const auditFiles = new MemoryFiles();
      audits.push(auditFiles);
      return { auditFiles };
    };
    return withHome(
      1,
      { regions: { eu: 1 } },
      async (c) => {
        const ask = clientAt(c, OUTSIDE);
        const tokenFor = async (role: string, grants: object[]): Promise<Record<string, string>> => {
          await ask(`PUT /v1/roles/${role}`, { grants });
          return bearer((await ask("POST /v1/tokens", { roles: [role] })).json.secret);
        };
        const some = await tokenFor(
          "some",
          ["read", "write"].map((verb) => ({ verb, bucketPrefix: "homed-own" })),
        );
        const none = await tokenFor("none", [{ verb: "read", bucketPrefix: "loose" }]);
        const keys = numbered(8, "MARKER");
        await ask("POST /v1/batch", { items: [...puts("homed-secret", keys), ...puts("loose", ["k"])] });
        await c.kernel.sleep(1_000);

        const items = [...puts("homed-own", ["k"]), { action: "get", bucket: "homed-secret", key: keys[0] }];
        expect((await ask("POST /v1/batch", { items }, some)).json.results).toMatchObject([
          { status: 204 },
          { status: 403 },
        ]);
        const line = JSON.stringify({ bucket: "homed-secret", key: "k", value: 1 });
        expect((await ask("POST /v1/import", line, some)).json.errors).toMatchObject([{ slug: "forbidden" }]);
        expect((await ask("GET /v1/kv", undefined, some)).json).toEqual({
          buckets: [{ bucket: "homed-own", records: 1 }],
        });
        expect((await ask("GET /v1/export", undefined, some)).text).toMatch(/^\{"bucket":"homed-own".*\n$/);
        for (const request of [
          "GET /v1/kv/homed-secret",
          "GET /v1/export?bucket=homed-secret",
          "DELETE /v1/kv/homed-secret?all",
        ])
          expect((await ask(request, undefined, some)).status).toBe(403);

        await ask("GET /v1/export?bucket=homed-secret&prefix=MARKER");
        const operation = (await ask("DELETE /v1/kv/homed-secret?prefix=MARKER")).headers.get("location");
        for (const method of ["GET", "DELETE"])
          expect((await ask(`${method} ${operation}`, undefined, some)).status).toBe(404);
        await c.kernel.sleep(3_000);
        const texts = audits.map(({ files }) =>
          [...files.values()].map((bytes) => new TextDecoder().decode(bytes)).join(""),
        );
        const found = texts.map((text) => [text.includes('"deletion"'), text.includes("MARKER")]);
        expect(found.map(String).sort()).toEqual(["true,false", "true,true", "true,true"]);

        // A home that the caller can't read doesn't fail its calls.
        c.crash("eu2", "machine");
        expect((await ask("GET /v1/export", undefined, none)).text).toMatch(/^\{"bucket":"loose".*\n$/);
      },
      { secured: true, extras },
    );
  });
});
