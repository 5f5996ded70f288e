import { expect, test, vi } from "vitest";
import { type Change, type Counter, connect, type MapOf, type Options, type Register } from "../../src/client/index.ts";
import { connect as connectOffline, openOffline } from "../../src/client/offline/index.ts";
import { preload } from "../../src/client/preload.ts";
import { live } from "../../src/client/query.ts";
import { useQuery, useRecords } from "../../src/client/react.ts";
import { ContextTokens } from "../../src/db/tokens/contexts.ts";
import { deviceKit } from "./offline/kit.ts";
import { served } from "./served.ts";

interface Shop {
  notice: Register<string>;
  sold: Counter;
  [seat: `seat/${string}`]: MapOf<{ by: Register<string>; times: Counter }>;
}

test("a write may ask that there is no record, that there is one, or that it is as it was read", async () => {
  const shop = (await served()).starling.bucket<Shop>("shop");
  const notice = shop.at("notice");
  const refusal = { slug: "precondition-failed", status: 412 };
  await expect(notice.set("open", { onlyIf: "present" })).rejects.toMatchObject(refusal);
  for (const misspelt of [{ onlyif: "present" }, { ifMatch: "*" }, { onlyIf: "presnt" }, { upsert: false }] as object[])
    await expect(notice.set("open", misspelt)).rejects.toMatchObject({ slug: "bad-option" });
  const nothing = await notice.read();
  await notice.set("open", { onlyIf: "absent" });
  for (const name of ["ignoreDuplicates", "overwrite", "exists", "lastUpdateTime", "dryRun", "field", "tag", "etag"]) {
    await expect(notice.set("closed", { [name]: true })).rejects.toThrow(`there is no option ${name}`);
    await expect(notice.delete({ [name]: true })).rejects.toThrow(`there is no option ${name}`);
  }
  for (const onlyIf of ["absent", nothing] as const)
    await expect(notice.set("closed", { onlyIf })).rejects.toMatchObject(refusal);

  const seat = shop.at("seat/1");
  await seat.edit((it) => it.by.set("ada"), { onlyIf: "absent" });
  const before = await seat.read();
  expect(before.value).toEqual({ by: "ada" });
  await seat.edit((it) => it.by.set("bob"), { onlyIf: before });
  await expect(seat.edit((it) => it.by.set("cyd"), { onlyIf: before })).rejects.toMatchObject(refusal);
  await expect(seat.delete({ onlyIf: before })).rejects.toMatchObject(refusal);
  const together = shop.edit((at) => {
    at("sold").increment();
    at("seat/1", { onlyIf: "absent" }).by.set("dot");
  });
  await expect(together).rejects.toMatchObject(refusal);
  expect(await shop.getAll(["notice", "sold", "seat/1"])).toEqual(
    new Map<string, unknown>([
      ["notice", "open"],
      ["seat/1", { by: "bob" }],
    ]),
  );
});

test("an edit returns the new value, unless it is told not to", async () => {
  const sold = (await served()).starling.bucket<Shop>("shop").at("sold");
  expect(await sold.edit((it) => it.increment(3))).toBe(3);
  expect(await sold.edit((it) => it.increment(), { returnsValue: false, reason: "one more" })).toBeUndefined();
  expect(await sold.get()).toBe(4);
});

test("several keys are read as of one moment, with what the session wrote", async () => {
  const { starling, asked } = await served();
  const shop = starling.bucket<Shop>("shop");
  await shop.at("sold").edit((it) => it.increment(3));
  const found = await shop.getAll(["sold", "notice"]);
  expect([found.get("sold") satisfies number | undefined, found.size]).toEqual([3, 1]);
  expect(asked.at(-1)).toBe("POST /v1/batch?&r=session");
});

test("a follower goes on from a token that was kept, and knows a change that is told again, and why a record went", async () => {
  const { node, starling } = await served();
  const shop = starling.bucket<Shop>("shop");
  const until = async (
    since: string | undefined,
    isEnough: (told: Change<Shop>[]) => boolean,
  ): Promise<Change<Shop>[]> => {
    const told: Change<Shop>[] = [];
    for await (const change of shop.changes({ since })) {
      told.push(change);
      if (change.kind === "live" && isEnough(told)) break;
    }
    return told;
  };
  const tokenIn = (told: Change<Shop>[]): string =>
    told.flatMap((one) => (one.kind === "live" ? one.token : [])).at(-1) ?? "";
  await shop.at("notice").set("open");
  const token = tokenIn(await until(undefined, () => true));

  await shop.edit(
    (at) => {
      at("seat/held", { ttl: "60s" }).by.set("ada");
      at("seat/sold").by.set("bob");
    },
    { ttl: "none" },
  );
  const written = await until(token, (told) => told.length > 2);
  await shop.at("seat/sold").delete({ reason: "refunded" });
  node.advance(60_000);
  const gone = (told: Change<Shop>[]): Change<Shop>[] => told.filter(({ kind }) => kind === "deleted");
  const went = gone(await until(tokenIn(written), (told) => gone(told).length === 2));
  const id = expect.stringMatching(/^\w{32}$/);
  expect(went.toSorted((a, b) => ("key" in a && "key" in b && a.key < b.key ? -1 : 1))).toEqual([
    { kind: "deleted", key: "seat/held", id, why: "ended" },
    { kind: "deleted", key: "seat/sold", id, why: "deleted" },
  ]);

  // Each change has an id of its own, which stays when it is told again.
  const again = await until(token, (told) => gone(told).length === 2);
  const idsOf = (told: Change<Shop>[]): string[] => told.flatMap((one) => ("id" in one && one.id ? one.id : []));
  expect(new Set(idsOf(gone(again)))).toEqual(new Set(idsOf(went)));
  const ids = idsOf([...written, ...went]);
  expect([ids.length, new Set(ids).size]).toEqual([4, 4]);
});

test("an import takes rows and lines, and says which were refused and why, by their place among all", async () => {
  const { starling, asked } = await served();
  async function* rows() {
    for (let i = 0; i < 1_500; i++)
      yield { bucket: "b", key: `k${i}`, type: "counter", value: i === 1_200 ? "x" : i } as const;
    yield '{"bucket":"b","key":"text","value":12}\r\n';
  }
  const { errors, ...counts } = await starling.import(rows());
  expect(counts).toEqual({ written: 1_500, empty: 0, refused: 1 });
  expect(errors).toMatchObject([{ line: 1_201, slug: "bad-integer" }]);
  expect(asked).toEqual(["POST /v1/import?firstLine=1", "POST /v1/import?firstLine=1001"]);
  expect(await starling.import('{"bucket":"b","key":"text","value":13}\n')).toMatchObject({ written: 1, refused: 0 });
  expect(await starling.bucket("b").at("text").get()).toBe(13);
});

test("a condition that could not hold where it stands is refused, and nothing is written", async () => {
  // biome-ignore lint/suspicious/noExplicitAny: these are the mistakes of programs without types
  const shop: any = (await served()).starling.bucket("shop");
  const onlyIf = "present";
  const mistakes = [
    () => shop.edit((at: typeof shop) => at("notice").set("a"), { onlyIf }),
    () => shop.edit((at: typeof shop) => at("notice").set("a", { onlyIf })),
    async () => shop.at("notice", { onlyIf }).set("a"),
    () => shop.edit((at: typeof shop) => at("notice", { idempotencyKey: "once" }).set("a")),
    () => shop.at("notice").edit((it: typeof shop) => it.n.increment(1, { idempotencyKey: "once" })),
    () => shop.at("notice").edit((it: typeof shop) => it.set("field", "a")),
    () => shop.at("notice").set("field", 1),
    ...[{ durable: "all" }, "id", 17].map((more) => async () => shop.at("notice", more).set("a")),
    () => shop.at("notice").set("a", { onlyIf: { title: "what get() returned" } }),
  ];
  for (const mistake of mistakes) await expect(mistake()).rejects.toMatchObject({ slug: "bad-option" });
  await expect(shop.edit((at: typeof shop) => at("notice").delete({ onlyIf }))).rejects.toThrow("takes no argument");
  for (const verb of ["edit", "update"])
    await expect(shop.at("notice")[verb]({ title: "a" })).rejects.toThrow("takes a function");
  expect(() => shop.at(undefined)).toThrow("a key is a text, not undefined");
  expect(await shop.at("notice").get()).toBeUndefined();
  await shop.at("notice").edit((it: typeof shop) => it.set({ ttl: "a value" }));
  expect(await ["notice"].map<typeof shop>(shop.at)[0].get()).toEqual({ ttl: "a value" });
});

test("an option with a typo or without an effect is refused, and an object may have more than options", async () => {
  // biome-ignore lint/suspicious/noExplicitAny: these are the mistakes of programs without types
  const [shop, connecting]: any[] = [(await served()).starling.bucket("shop"), connect];
  const notice = shop.at("notice");
  const mistakes = [
    ...["tokn", "tokens", "Token", "tokem", "toekn"].map((name) => async () => connecting({ nodes: [], [name]: "t" })),
    () => notice.get({ maxstaleness: "1s" }),
    () => notice.set("a", { raeson: "why" }),
    () => notice.set("a", { idempotencyKey: "" }),
    () => notice.edit((it: typeof shop) => it.attach(new Blob(["a"]), { contentType: "text/plain" })),
    () => notice.download({ $file: "a", size: 9 }, { start: 0, end: 1 }),
    () => shop.entries({ prefix: "n" }).next(),
    () => shop.changes({ prefx: "n" }).next(),
    ...["r", "w", "durable"].map((name) => () => notice.get({ [name]: "quorum" })),
    ...["consistency", "levle", "readConcern"].map((name) => () => notice.get({ [name]: "quorum" })),
    ...["consistency", "level", "writeConcern"].map((name) => () => notice.set("a", { [name]: "quorum" })),
    () => shop.changes("n").next(),
    ...[
      { offset: 2 },
      { limit: -1 },
      { limit: "2" },
      { limit: 1.5 },
      { revers: true },
      { reverse: "false" },
      { after: 7 },
    ].map((options) => () => shop.entries("n", options).next()),
    () => notice.delete("field"),
    () => shop.edit((at: typeof shop) => at("notice", "field").delete()),
    ...["durable", "maxStaleness"].map((name) => async () => connecting({ nodes: [], [name]: "all" })),
  ];
  for (const mistake of mistakes) await expect(mistake()).rejects.toMatchObject({ slug: "bad-option" });
  expect(await notice.get({ user: "ada" })).toBeUndefined();
  expect(connecting({ nodes: [], node: "eu", timeout: 1, port: 80 }).session).toBeUndefined();
});

test("a write doesn't begin if its caller has given it up", async () => {
  const [shop, copy] = [(await served()).starling.bucket("shop"), await (await deviceKit()).open()];
  const options = { signal: AbortSignal.abort() } as never;
  await expect(shop.at("a").set(1, options)).rejects.toMatchObject({ name: "AbortError" });
  await expect(copy.edit(() => {}, options)).rejects.toMatchObject({ name: "AbortError" });
  expect(await shop.at("a").get()).toBeUndefined();
});

test("a read of a session asks that the bucket's default level holds, too", async () => {
  const asked: unknown[] = [];
  const send: NonNullable<Options["fetch"]> = async (url, init) => {
    asked.push([String(url).endsWith("r=session"), new Headers(init?.headers).get("prefer")]);
    return Response.json(1, { headers: { "starling-node": "eu" } });
  };
  await connect({ nodes: ["http://eu"], session: "s", fetch: send })
    .bucket("shop")
    .at("sold")
    .get();
  expect(asked).toEqual([[true, "default-level"]]);
});

test.each([false, true])(
  "preload asks for the session's writes, unless older data will do: %s",
  async (evenIfOlder) => {
    const asked: unknown[] = [];
    const send: NonNullable<Options["fetch"]> = async (_, init) => {
      asked.push(new Headers(init?.headers).get("prefer"));
      return new Response('{"kind":"token","token":"t"}\n', { headers: { "starling-node": "eu" } });
    };
    await preload(connect({ nodes: ["http://eu"], session: "s", evenIfOlder, fetch: send }).bucket("shop"));
    expect(asked).toEqual([evenIfOlder ? null : "session"]);
  },
);

test("the number 0 names a write like any other", async () => {
  const sold = (await served()).starling.bucket<Shop>("shop").at("sold");
  const options = { idempotencyKey: 0 as unknown as string };
  for (let times = 0; times < 2; times++) await sold.edit((it) => it.increment(), options);
  expect(await sold.get()).toBe(1);
});

test("a name or a ttl whose text would mean something else is refused", async () => {
  const shop = (await served()).starling.bucket<Shop>("shop");
  const sold = shop.at("sold");
  const later = Promise.resolve("a");
  const names = [later, `order-${later}`, { id: 1 }, new Date(1_500), Uint8Array.of(200), () => "a", Number.NaN];
  for (const idempotencyKey of names as string[])
    await expect(sold.edit((it) => it.increment(), { idempotencyKey })).rejects.toMatchObject({ slug: "bad-option" });
  for (const ttl of [0, Number.NaN] as unknown as string[])
    for (const write of [
      () => sold.edit((it) => it.increment(), { ttl }),
      () => shop.edit((at) => at("sold").increment(), { ttl }),
      () => shop.edit((at) => at("sold", { ttl }).increment()),
    ])
      await expect(write()).rejects.toMatchObject({ slug: "bad-ttl" });
  expect(await sold.get()).toBeUndefined();
  const id = { toString: () => "order-17" } as unknown as string;
  for (const idempotencyKey of [id, "order-17"]) await sold.edit((it) => it.increment(), { idempotencyKey });
  expect(await sold.get()).toBe(1);
});

test("an operation on all of a value refuses an argument", async () => {
  // biome-ignore lint/suspicious/noExplicitAny: these are the mistakes of programs without types
  const shop: any = (await served()).starling.bucket("shop");
  const mistakes: ((it: typeof shop) => unknown)[] = [
    (it) => it.tags.clear("a"),
    (it) => it.tags.drop("a"),
    (it) => it.done.enable(false),
    (it) => it.count.reset(5),
    (it) => it.count++,
  ];
  for (const mistake of mistakes)
    await expect(shop.at("cart").edit(mistake)).rejects.toMatchObject({ slug: "bad-edit" });
  expect(await shop.at("cart").get()).toBeUndefined();
});

test("a condition is about the record before the edit, wherever the edit names it", async () => {
  const shop = (await served()).starling.bucket<Shop>("shop");
  const edit = (first: "absent" | undefined, second: "present" | "absent") =>
    shop.edit((at) => [
      at("seat/1", first && { onlyIf: first }).by.set("ada"),
      at("seat/1", { onlyIf: second }).times.increment(),
    ]);
  await expect(edit(undefined, "present")).rejects.toMatchObject({ slug: "precondition-failed" });
  await expect(edit("absent", "present")).rejects.toMatchObject({ slug: "bad-option" });
  await edit(undefined, "absent");
  expect(await shop.at("seat/1").get()).toEqual({ by: "ada", times: 1 });
});

test("the changes of one record in an edit travel in one item, so that a schema sees them together", async () => {
  const bodies: string[] = [];
  const answer = async (_: unknown, init?: RequestInit): Promise<Response> => {
    bodies.push(String(init?.body));
    return Response.json({ results: [] }, { headers: { "starling-node": "eu" } });
  };
  await connect({ nodes: ["http://localhost"], fetch: answer })
    .bucket<Shop>("shop")
    .edit((at) => {
      at("seat/1").by.set("ada");
      at("sold").increment();
      at("seat/1").times.increment();
    });
  expect(JSON.parse(bodies.at(-1) ?? "").items).toMatchObject([
    { key: "seat/1", ops: [{ field: "by" }, { field: "times" }] },
    { key: "sold" },
  ]);
});

test("bytes stay bytes, whichever call sets them as a whole record", async () => {
  const { node, starling } = await served();
  const logo = starling.bucket("shop").at("logo");
  const bytes = { $b64: "iVBORw0KGgo=", contentType: "image/png" };
  const stored = async () => {
    const answer = await node.call("GET", "/v1/kv/shop/logo");
    return {
      $b64: Buffer.from(await answer.arrayBuffer()).toString("base64"),
      contentType: answer.headers.get("content-type"),
    };
  };
  expect(await logo.edit((it) => it.set(bytes))).toEqual(bytes);
  await logo.set(await logo.get());
  expect(await stored()).toEqual(bytes);
  await logo.update(([value]) => value);
  expect(await stored()).toEqual(bytes);
  await expect(logo.set({ $b64: "?" })).rejects.toMatchObject({ slug: "bad-base64" });
});

test("null and false name no write and no import", async () => {
  const { starling } = await served();
  const note = starling.bucket("shop").at("note");
  await expect(note.set(1, { idempotencyKey: false as never })).rejects.toMatchObject({ slug: "bad-option" });
  for (let round = 0; round < 2; round++) {
    await note.delete();
    await starling.import([{ bucket: "shop", key: "note", value: 1 }], { name: null as never });
    expect(await note.get()).toBe(1);
  }
});

test("a client refuses a level that only a call or a bucket can have", async () => {
  await expect(served({ w: "all" } as never)).rejects.toMatchObject({ slug: "bad-option" });
});

test("levels, bounds and TTLs are refused where they would have no effect", async () => {
  const { starling } = await served();
  const [shop, copy] = [starling.bucket("shop"), await (await deviceKit()).open()];
  const [bound, level] = [{ maxStaleness: "1s" }, { durable: "all" }] as [never, never];
  const mistakes = [
    () => shop.at("a").update(() => 1, bound),
    () => shop.changes(bound)[Symbol.asyncIterator]().next(),
    () => Reflect.apply(shop.watch, shop, ["", () => {}, bound]),
    () => preload(shop, "", bound),
    () => live(starling, "SELECT 1", [], bound).next(),
    () => Reflect.apply(starling.bucket, starling, ["shop", level]),
    () => Reflect.apply(connectOffline({ nodes: [] }).bucket, null, ["shop", level]),
    () => openOffline(shop, { person: "ada", ttl: "1s" } as never),
    () => Reflect.apply(copy.arrived, copy, [level]),
  ];
  for (const mistake of mistakes) await expect((async () => mistake())()).rejects.toMatchObject({ slug: "bad-option" });
});

test.each<object>([{ limit: 1 }, { where: () => false }, { orderBy: "by" }, { filter: "by" }])(
  "calls that follow records refuse %o, which they would ignore",
  async (options) => {
    const { starling } = await served();
    const shop = starling.bucket<Shop>("shop");
    const refusal = `there is no option ${Object.keys(options)}`;
    await expect(preload(shop, "seat/", options)).rejects.toThrow(refusal);
    await expect(async () => shop.changes(options)[Symbol.asyncIterator]().next()).rejects.toThrow(refusal);
    expect(() => Reflect.apply(shop.watch, shop, ["seat/", () => {}, options])).toThrow(refusal);
    expect(() => Reflect.apply(useRecords, null, [shop, "seat/", options])).toThrow(refusal);
    expect(() => Reflect.apply(useQuery, null, [starling, "SELECT 1", [], options])).toThrow(refusal);
  },
);

test.each<object>([{ dryRun: true }, { query: { dryRun: true } }, { idempotencyKey: "once" }, { onlyIf: "absent" }])(
  "send refuses %o, and sends nothing",
  async (more) => {
    const { starling, asked } = await served();
    const send = async () => starling.send({ method: "DELETE", path: "/v1/kv/shop?all", ...more });
    await expect(send).rejects.toMatchObject({ slug: "bad-option" });
    expect(asked).toEqual([]);
  },
);

test("a read whose context was too large doesn't replace values that it hasn't seen", async () => {
  const { starling } = await served();
  const notice = starling.bucket<Shop>("shop").at("notice");
  await notice.set("open");
  const omitted = vi.spyOn(ContextTokens.prototype, "ofRow").mockReturnValue(null);
  const before = await notice.read().finally(() => omitted.mockRestore());
  await before.set("busy");
  await expect(before.set("closed")).rejects.toMatchObject({ slug: "precondition-failed" });
  expect(await notice.get()).toBe("busy");
});
