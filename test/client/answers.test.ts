import { describe, expect, test } from "vitest";
import { OutcomeUnknownError } from "../../src/client/index.ts";
import { done, recording, value } from "./recording.ts";
import { served } from "./served.ts";

// Which answers count, and what an error says of those that don't.

const refusedConnection = (): never => {
  throw new TypeError("fetch failed", { cause: { code: "ECONNREFUSED" } });
};
/** What stands before nodes says so. */
const ofProxy = (status: number): Response =>
  new Response("404 page not found", { status, headers: { via: "1.1 proxy" } });
const problem = (type: string, status: number): Response => Response.json({ type, detail: "…" }, { status });
const caught = (doing: Promise<unknown>): Promise<unknown> => doing.catch((error: unknown) => error);

test("a URL with a path is refused, so that no record seems absent", async () => {
  const unknown = { type: "not-found", detail: "…", because: "unknown-route" };
  const { shop } = recording(() => Response.json(unknown, { status: 404 }));
  for (const call of [() => shop.at("notice").get(), () => shop.at("notice").set("a")])
    await expect(call()).rejects.toMatchObject({ slug: "bad-url", message: expect.stringContaining("http://eu") });
});

test("a batch whose reads miss their level is not reported as stored, and goes to the next node", async () => {
  const { starling, asked } = recording(() => problem("level-not-met", 504));
  const error = await caught(starling.send({ method: "POST", path: "/v1/batch?r=all", body: "{}" }));
  expect(error).toMatchObject({ name: "StarlingError", slug: "level-not-met" });
  expect(asked.map(({ node }) => node).slice(0, 2)).toEqual(["eu", "us"]);
});

test("a lost creation of a unique key is final, even after an attempt at another node", async () => {
  for (const [type, slug] of [
    ["key-taken", "key-taken"],
    ["out-of-bounds", "outcome-unknown"],
  ] as const) {
    const { shop } = recording(({ node }) =>
      node === "eu" ? Promise.reject(new TypeError("reset")) : problem(type, 409),
    );
    await expect(shop.at("notice").set("a", { onlyIf: "absent" })).rejects.toMatchObject({ slug });
  }
});

describe("an answer that is no node's", () => {
  test("makes the client ask the next node", async () => {
    const { asked, shop } = recording(({ node }, n) => (node === "eu" ? ofProxy(404) : value(n)));
    await shop.at("notice").set("a");
    expect(await shop.at("sold").edit((it) => it.increment())).toBe(1);
    expect(asked.map(({ node }) => node)).toEqual(["eu", "us", "us"]);
  });

  test("writes nothing, and each write says so", async () => {
    const { shop } = recording(() => ofProxy(404));
    const notice = shop.at("notice");
    const calls: (() => Promise<unknown>)[] = [
      () => notice.set("a"),
      () => notice.delete(),
      () => shop.at("sold").edit((it) => it.increment()),
      () => shop.edit((at) => at("sold").increment()),
      () => notice.get(),
    ];
    const message = expect.stringContaining("without the header Starling-Node");
    for (const call of calls) await expect(call()).rejects.toMatchObject({ slug: "no-answer", message });
  });

  test("that asks to wait, or who asks, is heeded all the same", async () => {
    const headers = { via: "1.1 proxy", "retry-after": "0.01" };
    const limited = recording((_, n) => (n === 1 ? new Response("", { status: 429, headers }) : done(n)));
    await limited.shop.at("notice").set("a");
    expect(limited.asked.map(({ node }) => node)).toEqual(["eu", "eu"]);
    await expect(
      recording(() => ofProxy(401))
        .shop.at("notice")
        .get(),
    ).rejects.toMatchObject({ status: 401 });
  });

  test("is a node's where it couldn't read the request", async () => {
    const headers = { via: "nobody", "content-type": "application/problem+json" };
    const { starling, asked } = recording(() => new Response('{"type":"bad-url"}', { status: 400, headers }));
    const refusal = { slug: "bad-url", status: 400 };
    await expect(starling.send({ method: "PUT", path: "/v1/kv/b/../c" })).rejects.toMatchObject(refusal);
    expect(asked).toHaveLength(1);
  });

  test("may hide that a node wrote, unless it refuses the request itself", async () => {
    const { shop } = recording(() => ofProxy(502));
    await expect(shop.at("notice").set("a")).rejects.toBeInstanceOf(OutcomeUnknownError);
  });
});

test("a node that knows no such place refuses the write", async () => {
  const { shop, starling } = recording(() => problem("not-found", 404));
  await expect(shop.at("notice").set("a")).rejects.toMatchObject({ slug: "not-found", status: 404 });
  // A read is told that there is nothing.
  expect((await starling.send({ method: "GET", path: "/v1/kv/shop/notice" })).status).toBe(404);
});

describe("a call by `send`", () => {
  const increment = {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: '{"ops":[{"op":"increment"}]}',
  };

  test("counts once where its answer gets lost", async () => {
    const { starling, node, asked } = await served({}, (n) => n === 1);
    await starling.send({ ...increment, path: "/v1/ops/b/hits" });
    expect(asked).toHaveLength(2);
    expect(await node.json("GET", "/v1/kv/b/hits")).toBe(1);
  });

  test("is not sent again where it can have no name, and may have arrived", async () => {
    const { starling, asked } = await served({}, (n) => n === 1);
    const deletion = starling.send({ method: "DELETE", path: "/v1/kv/b?all" });
    await expect(deletion).rejects.toBeInstanceOf(OutcomeUnknownError);
    expect(asked).toEqual(["DELETE /v1/kv/b?all"]);
  });
});

test("a node that failed at a write may have written it", async () => {
  for (const slug of ["internal", "storage-failed", "outcome-unknown"]) {
    const { shop, starling, asked } = recording(() => problem(slug, slug === "internal" ? 500 : 503));
    await expect(shop.at("notice").set("a")).rejects.toBeInstanceOf(OutcomeUnknownError);
    const unnamed = starling.send({ method: "POST", path: "/cluster/tokens" });
    await expect(unnamed).rejects.toBeInstanceOf(OutcomeUnknownError);
    expect(asked.map(({ path }) => path.slice(0, 8))).toEqual(["/v1/kv/s", "/v1/kv/s", "/cluster"]);
  }
});

test("a refusal by another node than the one that may have written doesn't say that nothing changed", async () => {
  const { shop } = recording(({ node }, n) => {
    if (n === 1) throw new TypeError("fetch failed", { cause: { code: "ECONNRESET" } });
    return node === "eu" && n > 2 ? value(n) : problem("out-of-bounds", 409);
  });
  const error = await caught(shop.at("sold").edit((it) => it.decrement()));
  expect(error).toMatchObject({ slug: "outcome-unknown", cause: { slug: "out-of-bounds" } });
});

describe("after a node was lost, a record", () => {
  const behind = ({ path, node }: { path: string; node: string }, n: number): Response => {
    if (n === 1) return done(n);
    if (node === "eu") return refusedConnection();
    return path.includes("r=session") ? problem("session-not-met", 504) : value(n);
  };

  test("that another node may have in an older state is refused with that node's reason, however often it is read", async () => {
    const { shop } = recording(behind);
    await shop.at("notice").set("a");
    for (let i = 0; i < 3; i++)
      await expect(shop.at("sold").get()).rejects.toMatchObject({ slug: "session-not-met", status: 504 });
  });

  test("is read all the same by those who take an older one", async () => {
    const { shop } = recording(behind);
    await shop.at("notice").set("a");
    expect(await shop.at("sold").get({ evenIfOlder: true })).toBe(1);
    const all = await served({ evenIfOlder: true });
    await all.starling.bucket("b").at("k").set(1);
    expect(await all.starling.bucket("b").at("k").get()).toBe(1);
    expect(all.asked.at(-1)).toBe("GET /v1/kv/b/k?&r=session&timeoutMs=200");
  });
});

test("a write that meets the 408 of an idle connection goes to the next node", async () => {
  const { asked, shop } = recording(({ node }, n) => (node === "eu" ? problem("request-timeout", 408) : done(n)));
  await shop.at("notice").set("a");
  expect(asked.map(({ node }) => node)).toEqual(["eu", "us"]);
});
