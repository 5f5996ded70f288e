import { expect, it } from "vitest";
import { UPLOAD_TTL_MS, UPLOADS_MAX } from "../../../src/db/files/staging.ts";
import { FILE_BYTES_MAX, PART_BYTES, PARTS_MAX } from "../../../src/db/values/file-values.ts";
import { content, md5 } from "../../api/s3/client.ts";
import { placesWith, sweepAll } from "../../api/s3/homes-kit.ts";
import { startOne } from "../../cluster/control-plane/clusters.ts";
import { nodesIn } from "../../sim/homes.ts";
import { attachOp, hashesOf, idOf, inField, quiet, referenceOf, withFiles } from "./kit.ts";

const BYTES = content("a");
const ALONE = { nodes: nodesIn({ eu: 1 }) };

it("an upload resumes after a restart, shows nowhere until it is attached, and reaches all nodes", () =>
  withFiles(async ([eu, us], c) => {
    const large = content("large", PART_BYTES + 7);
    const hashes = hashesOf(large.subarray(0, PART_BYTES), large.subarray(PART_BYTES));
    const attach = { ops: [inField("photo", attachOp("a", large.length, { hash: hashes.file }))] };
    expect(await eu.parts("b/k", "a")).toEqual([]);
    for (const _ of [1, 2]) expect(await eu.part("b/k", "a", 1, large.subarray(PART_BYTES))).toBe("204");
    expect((await eu.ask("POST /v1/ops/b/k", attach)).json).toMatchObject({ type: "upload-incomplete", missing: [0] });
    await c.stop("eu");
    await startOne(c, "eu");
    await quiet(c);
    await sweepAll(c);
    expect([await eu.parts("b/k", "a"), await eu.parts("b/other", "a")]).toEqual([[1], []]);
    for (const path of ["/v1/kv/b", "/v1/export?bucket=b", "/v1/conflicts"])
      expect((await us.ask(`GET ${path}`)).text).not.toMatch(/mark\/|manifest/);
    await eu.part("b/k", "a", 0, large.subarray(0, PART_BYTES));
    expect((await eu.ask(`GET /v1/uploads/b/k?upload=${idOf("a")}`)).json.details).toEqual([
      { part: 0, size: PART_BYTES, hash: hashes.parts[0] },
      { part: 1, size: 7, hash: hashes.parts[1] },
    ]);
    const named = { "idempotency-key": "once" };
    expect((await eu.ask("POST /v1/ops/b/k", attach, named)).json).toEqual({ photo: referenceOf("a", large.length) });
    expect(await eu.parts("b/k", "a")).toEqual([]);
    await quiet(c);
    expect(placesWith(c, md5(large.subarray(PART_BYTES)))).toHaveLength(3);
    expect(await us.has("b/k", "a", large)).toBe(true);
    const across = await us.ask("GET /v1/files/b/k?field=photo", undefined, { range: `bytes=${PART_BYTES - 2}-` });
    expect([across.status, across.bytes]).toEqual([206, large.subarray(PART_BYTES - 2)]);

    // The request has counted, so it succeeds again when both its upload and its file are gone.
    await us.ask("DELETE /v1/kv/b/k");
    await quiet(c);
    expect([await us.tries("POST /v1/ops/b/k", attach, named), await us.tries("GET /v1/kv/b/k")]).toEqual([
      "204",
      "404 deleted",
    ]);
    await sweepAll(c);
    expect(placesWith(c)).toEqual([]);
  }));

it("an attach that can't have its effect is refused by name, and a batch counts whole or not at all", () =>
  withFiles(async ([eu]) => {
    const { length } = BYTES;
    await eu.part("b/k", "a", 0, BYTES);
    const tried: [string, object][] = [
      ["400 wrong-size", attachOp("a", length + 1)],
      ["400 wrong-size", attachOp("a", 0)],
      ["400 wrong-size", attachOp("a", PART_BYTES + 1)],
      ["413 file-too-large", attachOp("a", FILE_BYTES_MAX + 1)],
      ["400 bad-upload", attachOp("a", length, { upload: "short" })],
      ["400 bad-content-type", attachOp("a", length, { type: "image/png\r\nx: y" })],
      ["400 bad-file-name", attachOp("a", length, { name: "n".repeat(256) })],
      ["409 upload-incomplete", attachOp("b", length)],
      ["409 wrong-hash", attachOp("a", length, { hash: hashesOf(content("b")).file })],
      ["409 wrong-hash", attachOp("e", 0, { hash: hashesOf(BYTES).file })],
      ["400 bad-hash", attachOp("a", length, { hash: "0".repeat(64) })],
    ];
    for (const [outcome, op] of tried) expect([await eu.ops("b/k", op), op]).toEqual([outcome, op]);
    expect(await eu.part("b/k", "a", PARTS_MAX, BYTES)).toBe("413 file-too-large");
    expect(await eu.part("b/k", "a", 0, new Uint8Array(PART_BYTES + 1))).toBe("413 body-too-large");
    expect(await eu.part("b/k", "a", 0, new Uint8Array())).toBe("400 bad-part");

    const item = (key: string, op: object): object => ({ action: "ops", bucket: "b", key, ops: [op] });
    const items = [item("k", attachOp("a", length)), item("l", attachOp("b", 1))];
    expect((await eu.ask("POST /v1/batch?atomic", { items })).json).toMatchObject({
      type: "upload-incomplete",
      item: 1,
    });
    expect([await eu.tries("GET /v1/kv/b/k"), await eu.parts("b/k", "a")]).toEqual(["404 unknown", [0]]);
    expect((await eu.ask("POST /v1/batch", { items })).json.results).toMatchObject([{ status: 200 }, { status: 409 }]);
    expect((await eu.ask("GET /v1/kv/b/k")).json).toEqual(referenceOf("a", length));

    // The record has this file, but nothing is left to check a hash against.
    const other = attachOp("a", length, { hash: hashesOf(content("b")).file });
    expect(await eu.ops("b/k", other)).toBe("409 upload-incomplete");
    await eu.part("b/k", "a", 0, content("b"));
    expect(await eu.ops("b/k", attachOp("a", length))).toBe("409 file-exists");
    expect(await eu.ops("b/empty", attachOp("e", 0, { type: "" }))).toBe("200");
    expect((await eu.ask("GET /v1/files/b/empty")).headers.get("content-type")).toBe("application/octet-stream");

    // The mark of the device remembers this edit.
    await eu.part("b/l", "b", 0, BYTES);
    const edit = { ...item("l", attachOp("b", length)), edit: { id: 1_001, n: 1, names: [[]] } };
    const marked = { seen: "", edits: { device: "phone", marks: {} }, items: [edit] };
    expect(await eu.tries("POST /v1/batch?atomic", marked)).toBe("200");
    expect(await eu.has("b/l", "b", BYTES)).toBe(true);
    await eu.ask("DELETE /v1/kv/b/l");
    expect([await eu.tries("POST /v1/batch?atomic", marked), await eu.tries("GET /v1/kv/b/l")]).toEqual([
      "200",
      "404 deleted",
    ]);
  }, ALONE));

it("unfinished uploads count against the quota, are bounded, and expire", () =>
  withFiles(async ([eu], c) => {
    expect(await eu.tries("PUT /v1/buckets/q", { quota: "13000B" })).toBe("200");
    await c.kernel.sleep(2_000);
    await eu.attach("q/k", "a", BYTES);
    expect([await eu.part("q/k", "b", 0, BYTES), await eu.part("q/k", "b", 0, BYTES)]).toEqual(["204", "204"]);
    expect(await eu.part("q/k", "c", 0, content("c"))).toBe("507 quota-exceeded");
    expect(placesWith(c, md5(content("c")))).toEqual([]);
    expect(await eu.tries(`DELETE /v1/uploads/q/k?upload=${idOf("b")}`)).toBe("204");
    expect(await eu.part("q/k", "c", 0, content("c"))).toBe("204");

    const one = new Uint8Array(1);
    await eu.part("b/k", "0", 0, one);
    const names = Array.from({ length: UPLOADS_MAX }, (_, n) => `${n}`);
    for (let at = 1; at < UPLOADS_MAX; at += 50)
      await Promise.all(names.slice(at, at + 50).map((name) => eu.part("b/k", name, 0, one)));
    expect([await eu.part("b/k", "more", 0, one), await eu.part("b/k", "7", 0, one)]).toEqual([
      "409 too-many-uploads",
      "204",
    ]);
    c.member("eu1").node?.clock.jump(UPLOAD_TTL_MS + 1);
    expect([await eu.parts("q/k", "c"), await eu.part("b/k", "more", 0, one)]).toEqual([[], "204"]);
  }, ALONE));

it("a part whose chunks are out of reach is asked for again, and a level counts only nodes with the bytes", () =>
  withFiles(async ([eu, us], c) => {
    const fill = (isFull: boolean): void => {
      for (const name of ["us", "ap"]) c.member(name).node?.disk.fillBlobs(isFull);
    };
    fill(true);
    await eu.part("b/k", "a", 0, BYTES);
    await eu.part("b/l", "b", 0, content("b"));
    const unmet = await eu.ask("POST /v1/ops/b/l?w=all&timeoutMs=2000", { ops: [attachOp("b", BYTES.length)] });
    expect(unmet.json).toMatchObject({ type: "level-not-met", written: true });
    await c.converged();
    c.cutRegion("eu");
    await c.kernel.sleep(20_000);
    fill(false);
    expect(await us.parts("b/k", "a")).toEqual([]);
    expect(await us.tries("GET /v1/files/b/l")).toBe("503 chunk-missing");
    await us.attach("b/k", "a", BYTES);
    await eu.part("b/m", "c", 0, BYTES);
    await us.part("b/m", "c", 0, BYTES);
    c.heal();
    await quiet(c);
    expect([await us.has("b/l", "b", content("b")), await eu.has("b/k", "a", BYTES)]).toEqual([true, true]);
    expect([await eu.parts("b/m", "c"), (await eu.ask("GET /v1/conflicts")).json.conflicts]).toEqual([[0], []]);
  }));

it("an import stops while too few nodes have the bytes of a file, and doesn't call its written line refused", () =>
  withFiles(async ([eu], c) => {
    c.member("us").node?.disk.fillBlobs(true);
    await eu.attach("b/k", "a", BYTES);
    const line = { ...JSON.parse((await eu.ask("GET /v1/export?bucket=b")).text), key: "copy" };
    expect(await eu.tries("PUT /v1/policies/b", { show: "lww", w: "all" })).toBe("200");
    const send = async () => (await eu.ask("POST /v1/import", line, { "idempotency-key": "once" })).json;
    for (const attempt of ["first", "repeated"])
      expect(await send(), attempt).toMatchObject({ type: "import-stopped", written: 1, refused: 0 });
    c.member("us").node?.disk.fillBlobs(false);
    await quiet(c);
    expect(await send()).toEqual({ written: 1, empty: 0, refused: 0, errors: [] });
  }));
