import { expect, it } from "vitest";
import { FILE_TYPE, MANIFEST_TYPE } from "../../../src/storage/blobs/manifest.ts";
import { content } from "../../api/s3/client.ts";
import { nodesIn } from "../../sim/homes.ts";
import { grantsOf } from "../rules/shop.ts";
import { attachOp, FileClient, idOf, inField, referenceOf, withFiles } from "./kit.ts";

const BYTES = content("a");

it("files follow the rules of their key, an upload is its caller's, and nobody names the chunks of another", () =>
  withFiles(
    async ([admin], c) => {
      const signIn = async (label: string, rights: string): Promise<FileClient> => {
        await admin.ask(`PUT /v1/roles/${label}`, { grants: grantsOf(rights) });
        return new FileClient(c, "eu1", (await admin.ask("POST /v1/tokens", { roles: [label], label })).json.secret);
      };
      const ada = await signIn("ada", "write:b/ada/ write:b/team/");
      const bob = await signIn("bob", "write:b/bob/ write:b/team/");
      const viewer = await signIn("viewer", "read:b/ada/");
      const tenant = await signIn("tenant", "write:other");
      await ada.attach("b/ada/k", "a", BYTES);

      const upload = `/v1/uploads/b/ada/k?upload=${idOf("a")}`;
      const writes = [
        `GET ${upload}`,
        `DELETE ${upload}`,
        `PUT ${upload}&part=0`,
        "PUT /v1/files/b/ada/k?field=a&field=b",
      ];
      for (const request of writes)
        for (const client of [bob, viewer])
          expect(await client.tries(request, request.startsWith("PUT") ? BYTES : undefined)).toBe("403 forbidden");
      for (const key of ["k", "absent"])
        expect(await bob.tries(`GET /v1/files/b/ada/${key}?field=photo`)).toBe("403 forbidden");
      expect(await viewer.has("b/ada/k", "a", BYTES)).toBe(true);
      expect(await ada.tries("PUT /v1/files/b/ada/k?field=a&field=b", BYTES)).toBe("204");

      await ada.part("b/team/k", "t", 0, BYTES);
      expect(await bob.parts("b/team/k", "t")).toEqual([]);
      expect(await bob.ops("b/team/k", attachOp("t", BYTES.length))).toBe("409 upload-incomplete");

      expect((await viewer.ask("GET /v1/export?bucket=b")).text).not.toContain("pieces");
      const line = JSON.parse((await admin.ask("GET /v1/export?bucket=b")).text.split("\n")[0] ?? "");
      const { value } = line.value.photo;
      for (const contentType of [FILE_TYPE, MANIFEST_TYPE]) {
        expect(await bob.ops("b/bob/k", inField("photo", { op: "assign", value, contentType }))).toBe("403 forbidden");
        expect(await bob.tries("PUT /v1/kv/b/bob/k", value.text, { "content-type": contentType })).toBe(
          "403 forbidden",
        );
      }
      expect(await bob.tries("PUT /v1/kv/b/bob/k", referenceOf("a", BYTES.length))).toBe("409 file-gone");
      expect((await tenant.ask("POST /v1/import", { ...line, bucket: "other" })).text).toContain("forbidden");
      expect([await bob.tries("GET /v1/kv/b/bob/k"), await admin.tries("GET /v1/kv/other/ada/k")]).toEqual([
        "404 unknown",
        "404 unknown",
      ]);
    },
    { nodes: nodesIn({ eu: 1 }), secured: true },
  ));

it("a schema judges a file by its reference, and a refused attach leaves the upload", () =>
  withFiles(
    async ([eu]) => {
      const schema = { properties: { photo: { properties: { size: { maximum: 10 } } } } };
      expect(await eu.tries("PUT /v1/schemas/b", schema)).toBe("200");
      await eu.part("b/k", "a", 0, BYTES);
      expect(await eu.ops("b/k", inField("photo", attachOp("a", BYTES.length)))).toBe("422 invalid-record");
      expect(await eu.parts("b/k", "a")).toEqual([0]);
      await eu.attach("b/k", "b", BYTES.subarray(0, 10));
    },
    { nodes: nodesIn({ eu: 1 }) },
  ));
