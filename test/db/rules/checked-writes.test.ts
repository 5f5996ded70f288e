import { expect, test } from "vitest";
import * as Y from "yjs";
import { toBase64 } from "../../../src/db/values/values.ts";
import { seededRng } from "../../../src/kernel/rng.ts";
import { withBox } from "../../api/s3/box.ts";
import { sendJson } from "../../sim/homes.ts";
import { Phone } from "../../sim/phone.ts";
import { type Client, LINES, linesOf, PATCH, said, withTeam } from "./team.ts";

// The ways around a check of writes: siblings, contexts, ends, other types, repeated requests, documents and holds.

const MEMBER = "create(author={sub}):app/ update(approvedBy={sub},author=unchanged):app/ delete(author={sub}):app/";
const [AUTHOR, APPROVER] = ["422 forbidden-field author", "422 forbidden-field approvedBy"];
const TEXT = { "content-type": "text/plain" };
const BOBS = { author: "bob", title: "a" };

const assign = (field: string, value: unknown): object => ({ op: "update", field, ops: [{ op: "assign", value }] });

/** A write that has seen nothing, so that its values stand beside those that are there. */
function beside(client: Client, key: string, item: object): Promise<string> {
  return said(client("POST /v1/batch?atomic", { seen: "", items: [{ bucket: "app", key, ...item }] }));
}

async function imported(client: Client, line: object, query = "", headers = {}): Promise<string> {
  const { json } = await client(`POST /v1/import${query}`, linesOf([{ bucket: "app", ...line }]), {
    ...LINES,
    ...headers,
  });
  return json.written === 1 ? "ok" : json.errors[0].slug;
}

test("a guarded field of a map can't be written anew with its value, which would outlast a concurrent removal", () =>
  withTeam(async (team) => {
    await team.allow(MEMBER);
    const signed = { ...BOBS, approvedBy: "eve" };
    await team.import({ bucket: "app", key: "map", type: "map", value: signed });
    const save = (person: string, field: keyof typeof signed): Promise<string> =>
      said(team.person(person)("POST /v1/ops/app/map", { ops: [assign("title", "b"), assign(field, signed[field])] }));
    expect([await save("ada", "author"), await save("ada", "approvedBy")]).toEqual([AUTHOR, APPROVER]);
    expect([await save("eve", "approvedBy"), await save("ada", "title")]).toEqual(["ok", "ok"]);
  }));

test("an absent guarded field of a map can't be set to null, which would hide a concurrent value", () =>
  withTeam(async (team) => {
    await team.allow(MEMBER);
    await team.import({ bucket: "app", key: "map", type: "map", value: BOBS });
    const set = (value: string | null) =>
      said(team.person("ada")("POST /v1/ops/app/map", { ops: [assign("approvedBy", value)] }));
    expect([await set(null), await set("ada"), await set(null)]).toEqual([APPROVER, "ok", "ok"]);
  }));

test("a guarded field can't be written anew by turning its map into a JSON value", () =>
  withTeam(async (team) => {
    await team.allow("update(author=unchanged,review.by=unchanged):app/");
    const by = { op: "update", field: "review", ops: [assign("by", "eve")] };
    await team.must("POST /v1/ops/app/nested", { ops: [assign("title", "a"), by] });
    await team.import({ bucket: "app", key: "map", type: "map", value: BOBS });
    const edit = (key: string, ...ops: object[]) => said(team.person("ada")(`POST /v1/ops/app/${key}`, { ops }));
    const drop = (field: string): object => ({ op: "removeField", field });
    expect([
      await edit("map", drop("author"), drop("title"), { op: "assign", value: BOBS }),
      await edit("nested", drop("review"), assign("review", { by: "eve" })),
    ]).toEqual([AUTHOR, "422 forbidden-field review.by"]);
  }));

test("a value can't have the type of an answer with siblings, whose member `latest` clients take for the value", () =>
  withTeam(async (team) => {
    await team.allow(MEMBER);
    const type = { "content-type": "application/vnd.starling.siblings+json" };
    const forged = JSON.stringify({ author: "ada", latest: BOBS });
    expect(await said(team.person("ada")("PUT /v1/kv/app/forged", forged, type))).toMatch(/^400 bad-content-type/);
  }));

test("a value is judged although it would be a hidden sibling, and so is one that would hide another", () =>
  withTeam(async (team) => {
    await team.allow(MEMBER);
    await team.must("PUT /v1/policies/app", { show: "fww" });
    await team.must("PUT /v1/schemas/app", { properties: { title: { type: "string" } } });
    const ada = team.person("ada");
    await team.import(
      { bucket: "app", key: "json", value: { ...BOBS, approvedBy: "eve" } },
      { bucket: "app", key: "map", type: "map", value: BOBS },
    );
    const put = (value: object): Promise<string> => beside(ada, "json", { action: "put", value });
    expect(await put({ ...BOBS, approvedBy: "zoe" })).toBe(APPROVER);
    expect(await put(BOBS)).toBe(APPROVER);
    expect(await put({ ...BOBS, approvedBy: "eve", title: 7 })).toBe("422 invalid-record title");
    expect(await put({ ...BOBS, approvedBy: "eve", title: "b" })).toBe("ok");
    expect(await beside(ada, "map", { action: "ops", ops: [assign("author", "ada")] })).toBe(AUTHOR);
    expect(await beside(ada, "map", { action: "ops", ops: [assign("title", 7)] })).toBe("422 invalid-record title");

    const own = { author: "ada", title: "a" };
    for (const query of ["?dryRun", ""]) {
      expect(await imported(ada, { key: "new", value: own, siblings: [{ value: BOBS }] }, query)).toBe(
        "forbidden-field",
      );
      const siblings = [{ path: ["title"], value: 7 }];
      expect(await imported(ada, { key: "new", type: "map", value: own, siblings }, query)).toBe("invalid-record");
    }
    expect((await ada("GET /v1/kv/app/new")).status).toBe(404);

    // The first write of this line counts already when the line comes again with a sibling.
    const named = { "idempotency-key": "one" };
    const line = { key: "twice", type: "map", value: own };
    expect(await imported(ada, line, "", named)).toBe("ok");
    expect(await imported(ada, { ...line, siblings: [{ path: ["author"], value: "bob" }] }, "", named)).toBe(
      "forbidden-field",
    );

    // A record that takes several writes is one create, and is valid as a whole.
    await team.allow("create:app/");
    await team.must("PUT /v1/schemas/app", { required: ["f0", "f1099"] });
    const value = Object.fromEntries(Array.from({ length: 1_100 }, (_, i) => [`f${i}`, i]));
    expect(await imported(ada, { key: "large", type: "map", value, siblings: [{ path: ["f1"], value: 0 }] })).toBe(
      "ok",
    );

    // A policy may merge two valid values into an invalid one.
    await team.must("PUT /v1/policies/app", { show: "union" });
    await team.must("PUT /v1/schemas/app", { maxItems: 1 });
    await team.must("PUT /v1/kv/app/list", [1]);
    expect(await beside(team.admin, "list", { action: "put", value: [2] })).toBe("422 invalid-record");
  }));

test("no type, spelling or depth hides a field from its rule", () =>
  withTeam(async (team) => {
    await team.allow("write(review.by={sub},price=unchanged,team={groups},seat={seat},desk={desk}):app/");
    const ada = team.person("ada", "eu", { groups: ["red", "a/b"], seat: 42 });
    const BY = "422 forbidden-field review.by";
    const created: [unknown, string, Record<string, string>?][] = [
      [{ review: { by: "ada" }, team: "a/b", seat: 42, desk: null }, "ok"],
      [{ review: { by: "bob" } }, BY],
      [{ review: { by: ["ada"] } }, BY],
      ['{"review":{"by":"bob","by":"ada"}}', BY],
      ['{"review":{"\\u0062y":"bob"}}', BY],
      ['{"review":{"by":"bob"}}', BY, TEXT],
      ["plain words", "ok", TEXT],
      [{ team: "blue" }, "422 forbidden-field team"],
      [{ desk: "1" }, "422 forbidden-field desk"],
    ];
    for (const [at, [body, verdict, headers]] of created.entries())
      expect(await said(ada(`PUT /v1/kv/app/${at}`, body, headers)), JSON.stringify(body)).toBe(verdict);
    expect((await ada("PUT /v1/kv/app/x", { desk: "1" })).json.detail).toContain("the claim desk is missing");
    const inReview = (op: object): Promise<string> =>
      said(ada("POST /v1/ops/app/m", { ops: [{ op: "update", field: "review", ops: [op] }] }));
    expect(await inReview(assign("by", "bob"))).toBe(BY);
    expect(await inReview({ op: "assign", value: { by: "bob" } })).toBe(BY);
    expect(await inReview({ op: "update", field: "by", ops: [{ op: "add", elements: ["ada"] }] })).toBe(BY);
    expect(await inReview(assign("by", "ada"))).toBe("ok");

    const PRICE = "422 forbidden-field price";
    await team.must("PUT /v1/kv/app/p", '{"price":{"net":1.50,"unit":"\\u20ac","id":9007199254740993}}');
    expect(await said(ada("PUT /v1/kv/app/p", '{"price":{"unit":"€","id":9007199254740993,"net":1.5}}'))).toBe("ok");
    expect(await said(ada("PUT /v1/kv/app/p", '{"price":{"unit":"€","id":9007199254740992,"net":1.5}}'))).toBe(PRICE);
    expect(await said(ada("PUT /v1/kv/app/p", "gone", TEXT))).toBe(PRICE);
    const count = { ops: [{ op: "update", field: "price", ops: [{ op: "increment" }] }] };
    await team.must("POST /v1/ops/app/c", count);
    expect(await said(ada("POST /v1/ops/app/c", count))).toBe(PRICE);
    expect(await said(ada("PATCH /v1/kv/app/c", { note: 1 }, PATCH))).toBe("ok");

    // Rights add up, but one rule must allow all of a write.
    await team.allow("update(a=unchanged):app/ update(b=unchanged):app/");
    expect(await said(ada("PATCH /v1/kv/app/c", { a: 1 }, PATCH))).toBe("ok");
    expect(await said(ada("PATCH /v1/kv/app/c", { a: 2, b: 2 }, PATCH))).toBe("422 forbidden-field a");
  }));

test("unchanged keeps a field out of a new record under create, but not under write", () =>
  withTeam(async (team) => {
    await team.allow("create(approvedBy=unchanged):app/");
    const ada = team.person("ada");
    const approved = { ...BOBS, approvedBy: "ada" };
    expect((await ada("PUT /v1/kv/app/a", approved)).json.detail).toBe(
      "field approvedBy must be absent in a new record",
    );
    expect(await said(ada("POST /v1/ops/app/a", { ops: [assign("approvedBy", "ada")] }))).toBe(APPROVER);
    expect(await imported(ada, { key: "a", value: BOBS, siblings: [{ value: approved }] })).toBe("forbidden-field");
    expect(await said(ada("PUT /v1/kv/app/a", BOBS))).toBe("ok");
    expect(await said(ada("PUT /v1/kv/app/b", { ...BOBS, approvedBy: null }))).toBe("ok");
    await team.allow("write(approvedBy=unchanged):app/");
    expect(await said(ada("PUT /v1/kv/app/c", approved))).toBe("ok");
  }));

test("an end, a prefix and a hold need the right to delete, and a repeated request is not judged again", () =>
  withTeam(async (team) => {
    await team.allow("create:app/ update:app/");
    const ada = team.person("ada");
    await team.must("PUT /v1/kv/app/mortal?ttl=1h", BOBS);
    await team.must("POST /v1/ops/app/seats", { ops: [{ op: "bound", value: 9, min: 0 }] });
    const take = { op: "take", counter: { bucket: "app", key: "seats" } };
    const verdicts = async (...calls: Parameters<Client>[]): Promise<string[]> => {
      const all: string[] = [];
      for (const call of calls) all.push(await said(ada(...call)));
      return all;
    };
    expect(
      await verdicts(
        ["PUT /v1/kv/app/new?ttl=1h", 1],
        ["PUT /v1/kv/app/mortal?ttl=1m", 1],
        ["DELETE /v1/kv/app/absent"],
        ["DELETE /v1/kv/app?prefix=m"],
        ["POST /v1/holds/app/hold?ttl=1m", take],
      ),
    ).toEqual(Array(5).fill("403 delete"));
    expect(await imported(ada, { key: "new", value: 1, ttl: "1h" })).toBe("forbidden");
    await team.must("PUT /v1/buckets/app", { ttl: "1m" });
    expect(await verdicts(["PUT /v1/kv/app/mortal?ttl=2h", BOBS], ["PUT /v1/kv/app/new", 1])).toEqual(["ok", "ok"]);

    await team.allow(MEMBER);
    expect(
      await verdicts(
        ["PATCH /v1/kv/app/mortal?ttl=1m", { title: "b" }, PATCH],
        ["PUT /v1/kv/app/own?ttl=1m", { author: "ada" }],
        ["DELETE /v1/kv/app?prefix=own"],
      ),
    ).toEqual([AUTHOR, "ok", "403 delete"]);

    await team.allow("write:app/hold read:app/ create:app/seats delete:app/own");
    expect(await verdicts(["POST /v1/holds/app/hold?ttl=1m", take])).toEqual(["403 update"]);
    await team.allow("write:app/hold update:app/seats delete:app/old/ create:app/once");
    expect(
      await verdicts(
        ["POST /v1/holds/app/hold?ttl=1m", take],
        ["POST /v1/holds/app/hold", { op: "giveBack" }],
        ["DELETE /v1/kv/app?prefix=old/"],
        ["PUT /v1/kv/app/once", 1, { "idempotency-key": "k" }],
      ),
    ).toEqual(Array(4).fill("ok"));
    await team.c.kernel.sleep(1_000);
    const there = team.person("ada", "us");
    expect(await said(there("PUT /v1/kv/app/once", 1, { "idempotency-key": "k" }))).toBe("ok");
    expect(await said(there("PUT /v1/kv/app/once", 1))).toBe("403 update");
  }));

test("in a cut, a context removes nothing that the node can't judge, and merging refuses nothing", () =>
  withTeam(async (team) => {
    const { c } = team;
    await team.allow(MEMBER);
    const [here, there] = [team.person("ada"), team.person("ada", "us")];
    await there("GET /v1/kv/app/x");
    c.cutRegion("us");
    await team.must("PUT /v1/kv/app/x", BOBS);
    const context = { "starling-context": (await here("GET /v1/kv/app/x")).headers.get("starling-context") ?? "" };
    expect(await said(there("DELETE /v1/kv/app/x", undefined, context))).toBe("503 catching-up");
    expect(await said(there("PUT /v1/kv/app/x", BOBS, context))).toBe("503 catching-up");
    expect(await said(there("PUT /v1/kv/app/x", { author: "ada" }, context))).toBe("ok");
    c.heal();
    await c.converged();
    const { conflict } = await team.must("GET /v1/explain/app/x");
    expect(conflict).toEqual(expect.any(String));

    // Each choice would drop an author. Only the verb `resolve` is bound by no condition.
    for (const query of ["?dryRun", ""]) {
      expect(await said(here(`POST /v1/conflicts/${conflict}/resolve${query}`, { take: "shown" }))).toBe(AUTHOR);
      const { json } = await here(`POST /v1/conflicts/resolve${query}`, { take: "shown" });
      expect(json.left).toMatchObject([{ why: "forbidden-field" }]);
    }
    await team.allow(`${MEMBER} resolve:app/`);
    expect(await said(here(`POST /v1/conflicts/${conflict}/resolve`, { value: { author: "ada", ok: 1 } }))).toBe("ok");
    await team.allow(MEMBER);
    await team.must("PUT /v1/schemas/app", { required: ["ok"] });
    for (const query of ["?dryRun", ""]) {
      expect(await said(here(`POST /v1/conflicts/${conflict}/undo${query}`, {}))).toBe(AUTHOR);
      expect(await said(team.admin(`POST /v1/conflicts/${conflict}/undo${query}`, {}))).toBe("422 invalid-record ok");
    }
  }));

test("a delete leaves no part of a record that its node can see to be broken, and what a cut leaves can be deleted", () =>
  withTeam(async (team) => {
    const { c } = team;
    await team.allow(MEMBER);
    const [bob, cy] = [team.person("bob"), team.person("cy", "us")];
    const contextOf = async (key: string): Promise<Record<string, string>> => ({
      "starling-context": (await bob(`GET /v1/kv/app/${key}`)).headers.get("starling-context") ?? "",
    });
    const approve = async (key: string): Promise<void> =>
      expect(await said(cy(`PATCH /v1/kv/app/${key}`, { approvedBy: "cy" }, PATCH))).toBe("ok");
    await team.import(...["seen", "cut"].map((key) => ({ bucket: "app", key, type: "map", value: BOBS })));
    await c.converged();
    const stale = await contextOf("seen");
    await approve("seen");
    await c.converged();
    expect(await said(bob("DELETE /v1/kv/app/seen", undefined, stale))).toBe("409 partial-delete");
    // Not `required`, under which the remainder would be absent (test/sim/scenarios/delete-beside-edit.test.ts).
    await team.must("PUT /v1/schemas/app", { dependentRequired: { approvedBy: ["title"] } });
    expect(await said(team.admin("DELETE /v1/kv/app/seen", undefined, stale))).toBe("409 partial-delete");
    expect(await team.must("GET /v1/kv/app/seen")).toEqual({ ...BOBS, approvedBy: "cy" });
    // A TTL leaves no part, because it also applies to the field that its writer hasn't seen.
    expect(
      (await bob("POST /v1/ops/app/seen?ttl=1h", { ops: [] }, stale)).headers.get("starling-expires"),
    ).not.toBeNull();
    expect(await said(bob("DELETE /v1/kv/app/seen", undefined, await contextOf("seen")))).toBe("ok");

    c.cutRegion("us");
    expect(await said(bob("DELETE /v1/kv/app/cut"))).toBe("ok");
    await approve("cut");
    c.heal();
    await c.converged();
    expect(await team.must("GET /v1/kv/app/cut")).toEqual({ approvedBy: "cy" });
    expect(await said(bob("DELETE /v1/kv/app/cut"))).toBe("ok");
  }));

test("a document needs create and update without conditions, and no schema", () =>
  withTeam(async (team) => {
    const ada = team.person("ada");
    const doc = new Y.Doc();
    doc.getText("text").insert(0, "x");
    const line = { key: "doc", type: "document", engine: "yjs", state: toBase64(Y.encodeStateAsUpdate(doc)) };
    const edit = (): Promise<string> => said(ada("PUT /v1/documents/app/doc", "words", TEXT));
    for (const [rights, verdict] of Object.entries({
      "update:app/": "403 create",
      "create:app/": "403 update",
      [MEMBER]: "403 create",
    })) {
      await team.allow(rights);
      expect([await edit(), await imported(ada, line)]).toEqual([verdict, "forbidden"]);
    }
    await team.allow("create:app/ update:app/doc");
    expect([await edit(), await imported(ada, line), await imported(ada, { ...line, ttl: "1h" })]).toEqual([
      "ok",
      "ok",
      "forbidden",
    ]);
    expect(await said(ada("DELETE /v1/documents/app/doc"))).toBe("403 delete");
    await team.must("PUT /v1/schemas/app", { type: "object" });
    expect(await said(ada("PUT /v1/documents/app/doc", "other words", TEXT))).toBe("422 invalid-record");
    expect(await imported(ada, line, "?dryRun")).toBe("invalid-record");
    expect((await ada("GET /v1/documents/app/doc")).json).not.toContain("other");
    expect(await said(team.admin("DELETE /v1/documents/app/doc"))).toBe("ok");
  }));

test("of a device's queue, only the edit that breaks a rule is refused", () =>
  withTeam(async (team) => {
    const { c } = team;
    await team.allow("write(note={sub}):app/");
    const token = team.issuer.token("ada");
    const phone = new Phone({
      cluster: c,
      bucket: "app",
      nodes: ["eu"],
      rng: seededRng(1),
      person: "ada",
      token: () => token,
    });
    await phone.load();
    phone.connect();
    await c.until(() => phone.copy.status === "live", 10_000, "the copy is live");
    phone.disconnect();
    const page = phone.copy.at("dev-page-1");
    await page.edit((it) => it.e1?.increment());
    await page.edit((it) => it.note.set("bob"));
    await page.edit((it) => it.e2?.increment());
    phone.connect();
    await c.kernel.sleep(10_000);
    expect(phone.copy.refused).toMatchObject([
      { slug: "forbidden-field", field: "note", detail: expect.stringContaining("note") },
    ]);
    expect((await team.admin("GET /v1/kv/app/dev-page-1")).json).toEqual({ e1: 1, e2: 1 });
    phone.kill();
  }));

test("a schema binds the objects of S3, and not the records in which it keeps settings and uploads", () =>
  withBox(1, async ([eu], c) => {
    await eu.ask("PUT /box/old", "abc");
    expect((await sendJson(c, "eu", "PUT", "/v1/schemas/box", { required: ["title"] })).status).toBe(200);
    const refused = await eu.ask("PUT /box/new", "abc");
    expect([refused.status, refused.text]).toEqual([422, expect.stringContaining("schema box")]);
    expect((await eu.ask("POST /box/new?uploads")).status).toBe(200);
    expect((await eu.ask("DELETE /box/old")).status).toBe(204);
  }));
