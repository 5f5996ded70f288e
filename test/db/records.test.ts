import { describe, expect, test } from "vitest";
import type { Op } from "../../crdt/index.ts";
import type { BatchItem } from "../../src/db/records/batch.ts";
import { toJson, type View } from "../../src/db/values/json.ts";
import { opsFrom } from "../../src/db/values/ops.ts";
import { utf8 } from "../../src/kernel/bytes.ts";
import type { ProblemError } from "../../src/kernel/problem-error.ts";
import { callerFrom } from "../../src/security/auth/principal.ts";
import { exchange, type Json, slugOf, until } from "../api/http/harness.ts";
import { contextWith, type Opened, SETUPS } from "./setups.ts";

const KEY = { bucket: "b", key: "k" };
const ANYBODY = contextWith();
const REMOVE: Op[] = [{ path: [], removeAll: true }];
const INCREMENT = opsFrom([{ op: "increment" }], 1);

const assign = (bytes: string | Uint8Array, contentType = "text/plain"): Op[] => [
  { path: [], slot: { op: "assign", contentType, bytes: typeof bytes === "string" ? utf8(bytes) : bytes } },
];
const jsonOf = (view: View): Json => JSON.parse(toJson(view));
const put = (key: string): BatchItem => ({ action: "put", bucket: "b", key, value: key });
const slug = (name: string): unknown => expect.objectContaining({ slug: name });

describe.each(SETUPS)("$name", (setup) => {
  const { open } = setup;
  const valueIn = async ({ db }: Pick<Opened, "db">, key = "k"): Promise<unknown> =>
    (await db.records.get(ANYBODY, { bucket: "b", key })).view?.representation.body;

  test("a read shows what was written, with the tokens that HTTP gives", async () => {
    const { db, node } = open();
    const ack = await db.records.write(ANYBODY, { ...KEY, change: assign("one") });
    const { view, session } = await db.records.get(ANYBODY, KEY);
    const { headers } = await node.call("GET", "/v1/kv/b/k");
    expect(view?.representation).toMatchObject({ body: "one", contentType: "text/plain" });
    const tokens = [headers.get("etag"), headers.get("starling-context"), headers.get("starling-session")];
    expect([view?.etag, view?.context, session]).toEqual(tokens);
    expect([ack.etag, ack.context, ack.session]).toEqual(tokens);
    expect(ack).toMatchObject({ record: { type: "register" }, durable: "eu=1, us=0", value: null });
  });

  test("bytes and large integers stay exact", async () => {
    const { db } = open();
    const bytes = Uint8Array.of(0xff, 0, 0xfe);
    const change = assign(Buffer.from(bytes), "application/octet-stream");
    const ack = await db.records.write(ANYBODY, { ...KEY, change, returnsValue: true });
    expect([...(ack.value?.body ?? [])]).toEqual([...bytes]);
    const counter = { bucket: "b", key: "n" };
    await db.records.write(ANYBODY, { ...counter, change: opsFrom([{ op: "increment", by: "9007199254740993" }], 1) });
    expect((await db.records.get(ANYBODY, counter)).view?.shown).toMatchObject({ value: 9007199254740993n });
  });

  test("an absent key says whether it was deleted", async () => {
    const { db } = open();
    expect(await db.records.get(ANYBODY, KEY)).toMatchObject({ view: null, absence: { deletion: null } });
    await db.records.write(ANYBODY, { ...KEY, change: assign("one") });
    await db.records.write(contextWith({ reason: "größer" }), { ...KEY, change: REMOVE });
    const { absence } = await db.records.get(ANYBODY, KEY);
    expect(absence?.deletion).toMatchObject({ by: "anonymous", node: "eu-1", reason: "größer" });
  });

  test("a causal context replaces only what its reader saw", async () => {
    const [eu, us] = [open(0), open(1)];
    await eu.db.records.write(ANYBODY, { ...KEY, change: assign("eu") });
    await us.db.records.write(ANYBODY, { ...KEY, change: assign("us") });
    const causalContext = (await eu.db.records.get(ANYBODY, KEY)).view?.context ?? "";
    exchange(eu.node, us.node);
    await eu.db.records.write(ANYBODY, { ...KEY, change: REMOVE, causalContext });
    expect(await valueIn(eu)).toBe("us");
  });

  test("a precondition that fails changes nothing", async () => {
    const opened = open();
    const { records } = opened.db;
    const first = await records.write(ANYBODY, { ...KEY, change: assign("one"), ifNoneMatch: "*" });
    const ifMatch = first.etag ?? "";
    await records.write(ANYBODY, { ...KEY, change: assign("two"), ifMatch });
    for (const condition of [{ ifMatch }, { ifNoneMatch: "*" }])
      await expect(records.write(ANYBODY, { ...KEY, change: assign("three"), ...condition })).rejects.toEqual(
        slug("precondition-failed"),
      );
    expect(await valueIn(opened)).toBe("two");
  });

  test("a write with an idempotency key counts once", async () => {
    const { db } = open();
    const write = { ...KEY, change: INCREMENT, returnsValue: true };
    const first = await db.records.write(contextWith({ idempotencyKey: "once" }), write);
    const again = contextWith({ idempotencyKey: "once", requestId: "request-2" });
    expect(await db.records.write(again, write)).toEqual({ ...first, isRepeated: true });
    expect(first.value?.body).toBe("1");
    await expect(db.records.write(again, { ...KEY, change: REMOVE })).rejects.toEqual(slug("other-body"));
  });

  test("a merge patch keeps the members that it doesn't name", async () => {
    const { db } = open();
    await db.records.write(ANYBODY, { ...KEY, change: assign('{"a":1,"b":2}', "application/json") });
    const ack = await db.records.write(ANYBODY, {
      ...KEY,
      change: { mergePatch: { b: null, c: 3 } },
      returnsValue: true,
    });
    expect(ack.value?.body).toBe('{"a":1,"c":3}');
  });

  test("a write that misses its level is refused with a receipt", async () => {
    const opened = open();
    const { db, node } = opened;
    let error: ProblemError | undefined;
    const writing = db.records.write(contextWith({ writeLevel: "all", timeoutMs: 10 }), {
      ...KEY,
      change: assign("one"),
    });
    writing.catch((refusal: ProblemError) => {
      error = refusal;
    });
    await until(() => {
      node.advance(10);
      return error !== undefined;
    });
    expect(error).toMatchObject({ slug: "level-not-met", members: { written: true, missing: ["us-1"] } });
    expect(await valueIn(opened)).toBe("one");
    let status: unknown;
    void db.records.receipt(contextWith({ timeoutMs: 10 }), String(error?.members.receipt)).then((one) => {
      status = one;
    });
    await until(() => {
      node.advance(10);
      return status !== undefined;
    });
    expect(status).toEqual({
      writtenBefore: expect.any(String),
      durable: { eu: 1, us: 0 },
      have: ["eu-1"],
      missing: ["us-1"],
    });
  });

  test("rights and names are checked in the database", async () => {
    const { records } = open().db;
    const stranger = contextWith({ caller: callerFrom("guest", "read:other") });
    const calls = [
      records.get(stranger, KEY),
      records.write(stranger, { ...KEY, change: REMOVE }),
      records.get(ANYBODY, { bucket: "$system", key: "k" }),
      records.write(ANYBODY, { bucket: "b", key: "", change: REMOVE }),
      records.write(ANYBODY, { ...KEY, change: assign("one"), ttlMs: 0 }),
    ];
    const slugs = await Promise.all(calls.map((call) => call.then(null, (error: ProblemError) => error.slug)));
    expect(slugs).toEqual(["forbidden", "forbidden", "reserved-bucket", "bad-key", "bad-ttl"]);
    expect(jsonOf((await records.batch(stranger, { items: [put("k")] })).results)).toMatchObject([{ status: 403 }]);
  });

  test("a hold takes from its counter until it is given back", async () => {
    const opened = await setup.openReal();
    const { db, node } = opened;
    const counter = { bucket: "b", key: "seats" };
    const isBeside = (key: string): boolean =>
      db.router.shardOf({ bucket: "b", key }).number === db.router.shardOf(counter).number;
    const hold = { bucket: "b", key: [..."abcdefghijklmnop"].find(isBeside) ?? "" };
    // The other owner is unreachable. The first sale and a repeated return wait for it until their timeouts.
    const change = opsFrom([{ op: "bound", value: 5, min: 0, sellAlone: true }], 1);
    await db.records.write(ANYBODY, { ...counter, change });
    const post = async (query: string, action: object): Promise<Response> => {
      const responding = node.call("POST", `/v1/holds/b/${hold.key}${query}`, {
        headers: { "content-type": "application/json", ...(query && { "idempotency-key": "take" }) },
        body: JSON.stringify(action),
      });
      const responseSoFar = async (): Promise<Response | null> => {
        const response = await Promise.race([responding, null]);
        if (!response) node.advance(100);
        return response;
      };
      await expect.poll(responseSoFar, { interval: 1 }).not.toBeNull();
      return responding;
    };
    const taken = await post("?ttl=60s", { op: "take", counter, by: 2 });
    expect(await valueIn(opened, "seats")).toBe("3");
    const { view } = await db.records.get(ANYBODY, hold);
    const { headers } = await node.call("GET", `/v1/kv/b/${hold.key}`);
    expect([view?.etag, view?.context, view?.expires]).toEqual(
      ["etag", "starling-context", "starling-expires"].map((name) => headers.get(name)),
    );
    expect(taken.headers.get("starling-expires")).toBe(view?.expires);
    await post("", { op: "giveBack" });
    expect(await valueIn(opened, "seats")).toBe("5");
    expect(await slugOf(await post("", { op: "keep" }))).toContain("hold-ended");
    expect((await post("", { op: "giveBack" })).ok).toBe(true);
  });

  test("a batch answers its items in order, and a refused one holds back no other", async () => {
    const { records } = open().db;
    const keys = [..."abcdefgh"];
    const gets = keys.map((key): BatchItem => ({ action: "get", bucket: "b", key }));
    const { results, session } = await records.batch(ANYBODY, { items: [...keys.map(put), put(""), ...gets] });
    const said = jsonOf(results).map(({ status, value }: Json) => value ?? status);
    expect(said).toEqual([...keys.map(() => 204), 400, ...keys]);
    const inSession = contextWith({ session: session ?? "", readLevel: "session" });
    expect(await records.get(inSession, { bucket: "b", key: "h" })).toMatchObject({ dependsOnSession: true });
  });

  test("an atomic batch writes all or nothing", async () => {
    const opened = await setup.openReal();
    const { records } = opened.db;
    const refused = { items: [put("k"), { ...put("k"), ifMatch: '"other"' }], isAtomic: true };
    await expect(records.batch(ANYBODY, refused)).rejects.toEqual(slug("precondition-failed"));
    expect(await valueIn(opened)).toBeUndefined();
    await records.batch(ANYBODY, { items: [put("k")], isAtomic: true, terms: { seen: "" } });
    expect(await valueIn(opened)).toBe('"k"');
  });
});
