import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import { OutcomeUnknownError } from "../../src/client/index.ts";
import { done, recording, value } from "./recording.ts";

const problem = (type: string, status: number): Response =>
  Response.json({ type, detail: `detail of ${type}` }, { status, headers: { "retry-after": "1" } });

/** Lets the client's pauses pass. Resolves with the result, or with the error. */
async function ended(doing: Promise<unknown>): Promise<unknown> {
  const outcome = doing.catch((error: unknown) => error);
  await vi.advanceTimersByTimeAsync(20_000);
  return outcome;
}

beforeEach(() => void vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] }));
afterEach(() => void vi.useRealTimers());

describe("for a bucket in a home, the client", () => {
  test("goes on to a node that serves the bucket, and asks that node first from then on", async () => {
    const isRefused = (node: string, path: string): boolean => node === "eu" && path.includes("/shop/");
    const { asked, starling, shop } = recording(({ node, path }, n) =>
      isRefused(node, path) ? problem("lives-elsewhere", 421) : done(n),
    );
    for (const text of ["a", "b"]) await ended(shop.at("notice").set(text));
    await ended(starling.send({ method: "PUT", path: "/v1/kv/other/k" }));
    expect(asked.map(({ node }) => node)).toEqual(["eu", "us", "us", "eu"]);
  });

  test("says where the bucket lives if none of its nodes serves it", async () => {
    const { shop } = recording(() => problem("lives-elsewhere", 421));
    expect(await ended(shop.at("notice").get())).toMatchObject({ slug: "lives-elsewhere", status: 421 });
  });

  test("asks again while a shard has no holder, under one name, and not for ever", async () => {
    const back = recording((_, n) => (n < 4 ? problem("no-holder", 503) : value(n)));
    expect(await ended(back.shop.at("sold").edit((it) => it.increment()))).toBe(1);
    expect(new Set(back.asked.map(({ name }) => name)).size).toBe(1);
    const gone = recording(() => problem("no-holder", 503));
    expect(await ended(gone.shop.at("notice").get())).toMatchObject({ slug: "no-holder" });
    // A holder may have taken a named write before it was lost.
    expect(await ended(gone.shop.at("notice").set("a"))).toBeInstanceOf(OutcomeUnknownError);
  });

  test("sends at most 16 tokens, though each answer may have several", async () => {
    const { asked, shop } = recording(
      (_, n) => new Response(null, { status: 204, headers: { "starling-session": `a${n}, b${n}, c${n}` } }),
    );
    await ended(Promise.all(Array.from({ length: 10 }, () => shop.at("sold").edit((it) => it.increment()))));
    await ended(shop.at("notice").set("b"));
    expect(asked.at(-1)?.session).toHaveLength(16);
  });
});
