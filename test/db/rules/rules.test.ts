import * as Automerge from "@automerge/automerge";
import { decode, encode } from "cbor-x";
import { describe, expect, test } from "vitest";
import type { Claims } from "../../../src/kernel/jwt-claims.ts";
import { fillIn, RULES_OF_PATTERN_MAX } from "../../../src/security/auth/key-rules.ts";
import { callerFrom, grantsText, Principal } from "../../../src/security/auth/principal.ts";
import type { Json } from "../../api/http/harness.ts";
import { automergeMessages } from "./rows.ts";
import { grantsOf, readUntil, Shop } from "./shop.ts";
import { connect } from "./sockets.ts";

const callerOf = (rights: string, claims: Claims): Principal =>
  new Principal("", fillIn(grantsOf(rights), claims).grants, null, true);
const keysOf = (pattern: string, claims: Claims): string[] | undefined =>
  callerOf(`read:b/${pattern}`, claims)
    .keyRanges("read", "b")
    ?.map(({ prefix }) => prefix);

describe("claims in patterns", () => {
  test.each<[string, Claims, string[]]>([
    ["a/{sub}/", { sub: "x/../y%" }, ["a/x%2F..%2Fy%25/"]],
    ["a/{sub}/", { sub: "{name}", name: "bob" }, ["a/{name}/"]],
    ["{g}/{g}", { g: ["b", "a", "a", 1, ""] }, ["1/1", "a/a", "b/b"]],
    ["{g}/{h}/", { g: { red: true, blue: false }, h: [17, 0.5, 2 ** 53] }, ["red/17/"]],
    ["{org}/", { org: { id: "o", isVerified: true } }, []],
    ["{org.id}/{https://x.test/team}/", { org: { id: "o" }, "https://x.test/team": "t" }, ["o/t/"]],
    ...[undefined, "", 0.5, true, null, {}, [], "\ud800", "x".repeat(256)].map((sub): [string, Claims, string[]] => [
      "a/{sub}/",
      { sub },
      [],
    ]),
    ["{constructor.name}/", {}, []],
  ])("%s with %j", (pattern, claims, keys) => {
    expect(keysOf(pattern, claims)).toEqual(keys);
  });

  test("a pattern gives a limited number of rules, however long its lists are", () => {
    const many = Array.from({ length: 500 }, (_, i) => `g${i}`);
    for (const pattern of ["{a}/", "{a}/{b}/"])
      expect(keysOf(pattern, { a: many, b: many })).toHaveLength(RULES_OF_PATTERN_MAX);
  });

  test("rules travel to other nodes as they are, and give no whole bucket", () => {
    const caller = callerOf("write:b/{sub}/ read:b/ read:c", { sub: "a b:c/é" });
    const arrived = callerFrom("", grantsText(caller));
    expect([arrived.grants, arrived.isPerson]).toEqual([caller.grants, true]);
    expect([caller.may("read", "b"), caller.mayRecord("read", "b", "x"), caller.mayRecord("read", "b2", "x")]).toEqual([
      false,
      true,
      false,
    ]);
    expect(() => callerFrom("", "read:b/%")).toThrow(/doesn't know/);
  });
});

describe.each([0, 2])("with %i shards", (shards) => {
  /** Sorted as keys are. Those with ! are outside the rules. */
  const KEYS = "a !a. a/1 a/2 a/b/1 !a0 !b/1 c !c/1 !cc d/x/1 d/x/2 !d/y/1 \uffff \u{10000}".split(" ");
  const RULES =
    "read:shop/a read:shop/a/ write:shop/a/b/ read:shop/b read:shop/c read:shop/d/x/ read:shop/\u{10000} read:shop/\uffff";

  test("pages of keys and of conflicts have each covered record once, in order", async () => {
    const shop = new Shop(shards);
    const token = await shop.token("some", RULES);
    // The last key has the oldest conflict.
    for (const key of KEYS.toReversed()) {
      await shop.clash(`shop/${encodeURIComponent(key.replace("!", ""))}`);
      for (const node of [shop.node, shop.other]) node.advance(10);
    }
    const own = KEYS.filter((key) => !key.startsWith("!"));
    const paged = async (path: string, names: (page: Json) => string[]): Promise<string[]> => {
      const all: string[] = [];
      for (let cursor: string | undefined = ""; cursor !== undefined;) {
        const page: Json = await shop.json(token, "GET", `${path}${cursor && `&cursor=${cursor}`}`);
        all.push(...names(page));
        cursor = page.cursor;
      }
      return all;
    };
    const keysIn = (page: Json): string[] => [
      ...(page.folders ?? []),
      ...(page.items ?? page.conflicts).map(({ key }: Json) => key),
    ];
    for (const limit of [1, 3]) {
      expect(await paged(`/v1/kv/shop?limit=${limit}`, keysIn)).toEqual(own);
      expect(await paged(`/v1/conflicts?limit=${limit}`, keysIn)).toEqual(own);
      expect(await paged(`/v1/conflicts?limit=${limit}&order=age`, keysIn)).toEqual(own.toReversed());
    }
    expect(await paged("/v1/kv/shop?limit=1&delimiter=/", keysIn)).toEqual(["a", "a/", "c", "d/", ...own.slice(-2)]);
    expect(await paged("/v1/kv/shop?limit=1&prefix=d/&delimiter=/", keysIn)).toEqual(["d/x/"]);
    expect((await shop.json(token, "GET", "/v1/kv")).buckets).toEqual([{ bucket: "shop", records: own.length }]);
    expect((await shop.json(token, "GET", "/v1/conflicts/summary")).groups).toMatchObject([
      { open: own.length, regions: ["eu", "us"] },
    ]);
    expect((await shop.json(token, "GET", "/v1/conflicts/summary/fields")).groups).toMatchObject([
      { prefix: "", field: null, open: 4 },
      { prefix: "a/", field: null, open: 3 },
      { prefix: "d/", field: null, open: 2 },
    ]);
  });

  test("a stream of changes ends when the rules change, and begins anew where it goes on", async () => {
    const shop = new Shop(shards);
    const token = await shop.person("read:shop/a/");
    for (const key of ["a/1", "b/1"]) await shop.admin("PUT", `/v1/kv/shop/${key}`, 1);
    let since = "";
    const open = async (): Promise<{
      reader: ReadableStreamDefaultReader<Uint8Array> | undefined;
      told: () => Promise<string[]>;
    }> => {
      const reader = (
        await shop.ask(token, { method: "GET", path: `/v1/changes?bucket=shop${since}` })
      ).body?.getReader();
      const told = async (): Promise<string[]> => {
        const text = await readUntil(reader, /event: token/);
        since = `&since=${[...text.matchAll(/^id: (.*)$/gm)].at(-1)?.[1]}`;
        return text.match(/snapshot|[ab]\/\d/g) ?? [];
      };
      return { reader, told };
    };
    const first = await open();
    expect(await first.told()).toEqual(["snapshot", "a/1"]);
    // A rule about another bucket changes nothing.
    await shop.setRole("customer", "read:shop/a/ read:news/a/");
    shop.node.advance(5_000);
    for (const key of ["b/2", "a/2"]) await shop.admin("PUT", `/v1/kv/shop/${key}`, 1);
    expect(await first.told()).toEqual(["a/2"]);
    const next = readUntil(first.reader, /event/);
    await shop.setRole("customer", "read:shop/b/");
    shop.node.advance(5_000);
    expect(await next).not.toContain("event");
    const steps: [string, string[]][] = [
      ["read:shop/b/", ["b/1", "b/2", "snapshot"]],
      ["write:shop/b/", []],
      ["read:shop", ["a/1", "a/2", "b/1", "b/2", "snapshot"]],
      ["read:shop/c/", ["snapshot"]],
    ];
    for (const [rights, wanted] of steps) {
      await shop.setRole("customer", rights);
      const { reader, told } = await open();
      expect([rights, (await told()).sort()]).toEqual([rights, wanted]);
      await reader?.cancel();
    }
  });

  test("events of conflicts tell only of the caller's keys", async () => {
    const shop = new Shop(shards);
    const token = await shop.token("own", "read:shop/{sub}/");
    const reader = (
      await shop.ask(token, { method: "GET", path: "/v1/conflicts/events?bucket=shop" })
    ).body?.getReader();
    await readUntil(reader, /event: open\n/);
    for (const who of ["bob", "ada"]) await shop.clash(`shop/${who}/x`);
    expect(await readUntil(reader, /ada\/x/)).not.toContain("bob");
    await reader?.cancel();
  });

  test("an Automerge client edits only where it may write, is heard only where it may read, and goes when its rules change", async () => {
    const shop = new Shop(shards);
    const token = await shop.token("drawer", "write:shop/automerge/{sub} read:shop/automerge/all");
    const staff = await connect(shop, "/v1/automerge/shop", await shop.token("staff", "read:shop"));
    const ada = await connect(shop, "/v1/automerge/shop", token);
    const names = ["bob", "all", "ada"];
    for (const client of [staff, ada]) client.send(automergeMessages("")[0] as Uint8Array);
    for (const documentId of names) {
      staff.send(automergeMessages(documentId)[1] as Uint8Array);
      await staff.until(new RegExp(`documentId.${documentId}`));
      const changes = Automerge.getAllChanges(Automerge.from({ by: "ada" }));
      const data = Automerge.encodeSyncMessage({ heads: [], need: [], have: [], changes });
      ada.send(encode({ type: "sync", documentId, data }));
      ada.send(encode({ type: "ephemeral", documentId, data: new Uint8Array(1) }));
    }
    await staff.until(/ephemeral.*documentId.ada/s);
    const heard = staff.heard.map((message) => decode(message)).filter(({ type }) => type === "ephemeral");
    expect(heard.map(({ documentId }) => documentId).sort()).toEqual(["ada", "all"]);
    expect((await shop.admin("GET", "/v1/kv/shop")).items.map(({ key }: Json) => key)).toEqual(["automerge/ada"]);
    await shop.setRole("drawer", "write:shop/automerge/{sub}");
    shop.node.advance(5_000);
    expect([ada.closed, staff.closed]).toEqual([[1013], []]);
  });
});

test("an export breaks off when its reader's rules change: it must not pass for a whole one", async () => {
  const shop = new Shop(0);
  const token = await shop.token("own", "read:a/ read:b/");
  for (const bucket of ["a", "b"]) await shop.admin("PUT", `/v1/kv/${bucket}/k`, 1);
  const reader = (await shop.ask(token, { method: "GET", path: "/v1/export" })).body?.getReader();
  expect(await readUntil(reader, /\n/)).toContain('"bucket":"a"');
  await shop.setRole("own", "read:a/");
  await expect(reader?.read()).rejects.toThrow(/your rights changed/);
});
