import { createElement, type ReactElement } from "react";
import { createRoot } from "react-dom/client";
import { renderToString } from "react-dom/server";
import { expect, onTestFinished, test, vi } from "vitest";
import { connect, type Options } from "../../src/client/index.ts";
import { openOffline } from "../../src/client/offline/index.ts";
import { useEntries, useOffline, useSync } from "../../src/client/offline/react.ts";
import { select } from "../../src/client/offline/select.ts";
import { preload } from "../../src/client/preload.ts";
import { useQuery, useRecord, useRecords } from "../../src/client/react.ts";
import { withPersons } from "../security/oidc/persons.ts";
import { type Copy, deviceKit, type Shop } from "./offline/kit.ts";
import { lasting, ofNode, recording, row, snapshot } from "./recording.ts";
import { served } from "./served.ts";

// Selections, and hooks on a server.

const component = (use: () => string): ReactElement => createElement(use);

/** Mounts a component that draws nothing. Returns what each render gave. */
function mounted<T>(use: () => T): T[] {
  vi.stubGlobal("window", { HTMLIFrameElement: Object });
  const page = { nodeType: 9, addEventListener: () => {}, activeElement: null, body: null };
  const root = createRoot({ ...page, nodeType: 1, tagName: "MAIN", ownerDocument: page } as unknown as Element);
  const seen: T[] = [];
  root.render(createElement(() => void seen.push(use())));
  onTestFinished(async () => {
    root.unmount();
    // React cleans up in a later turn.
    let looks = 0;
    await expect.poll(() => ++looks).toBe(2);
    vi.unstubAllGlobals();
  });
  return seen;
}

test("a selection orders values of all kinds, keeps equals in order, and puts missing ones last", () => {
  const entries = Object.entries({ a: 10, b: undefined, c: "x", d: 9, e: 10, f: true, g: null });
  const keysOf = (selection: Parameters<typeof select<(typeof entries)[number]>>[1]): string =>
    select(entries, selection).reduce((keys, [key]) => keys + key, "");
  expect(keysOf({ orderBy: (value) => value })).toBe("fdaecbg");
  expect(keysOf({ orderBy: (value) => value, descending: true })).toBe("caedfbg");
  expect(keysOf({ where: (value, key) => value && key < "f", descending: true })).toBe("edca");
  expect(keysOf({ where: Number, orderBy: (value, key) => [new Date(Number(value)), -key.charCodeAt(0)] })).toBe(
    "fdea",
  );
  expect(keysOf({ orderBy: (_, key) => -BigInt(key.charCodeAt(0)) })).toBe("gfedcba");
  for (const wrong of [
    { where: { done: true } },
    { orderBy: "due" },
    { orderBy: (a: number, b: number) => a - b },
    { orderBy: (a: { n: number } | null, b: { n: number }) => ((a?.n ?? 0) > b.n ? 1 : -1) },
    { limit: 1 },
    () => true,
    { where: async () => false },
  ])
    expect(() => keysOf(wrong as never)).toThrow(expect.objectContaining({ slug: "bad-option" }));
});

test("useEntries selects among unsent edits, and keeps its array while others change", async () => {
  const kit = await deviceKit();
  kit.fate = () => "down";
  const copy = await kit.open();
  const add = (key: `cart/${string}`, milk: number) => copy.at(key).edit((it) => it.milk.increment(milk));
  await Promise.all([add("cart/a", 5), add("cart/b", 1), add("cart/c", 3)]);
  const seen = mounted(() =>
    useEntries(copy, "cart/", { where: ({ milk = 0 }) => milk > 2, orderBy: ({ milk }) => milk }),
  );
  const keys = (): unknown => seen.at(-1)?.map(([key]) => key);
  await expect.poll(keys).toEqual(["cart/c", "cart/a"]);
  const { length } = seen;
  await add("cart/d", 1);
  await expect.poll(() => seen.length).toBeGreaterThan(length);
  expect(seen.at(-1)).toBe(seen[length - 1]);
  await add("cart/b", 3);
  await expect.poll(keys).toEqual(["cart/c", "cart/b", "cart/a"]);
  const page = (of?: Copy): string =>
    renderToString(
      component(() => `${useOffline(of, "cart/a").value} ${useEntries(of).length} ${useSync(of).isLoaded}`),
    );
  expect([page(), page(copy)]).toEqual(["undefined 0 false", "undefined 0 false"]);
});

test("the server renders preloaded records, and the browser goes on from their token", async () => {
  const { starling, asked } = await served();
  const shop = starling.bucket<Shop>("shop");
  for (const key of ["product/a", "product/b", "note/1"] as const) await shop.at(key as "product/a").set(key.slice(-1));
  const initial = JSON.parse(JSON.stringify(await preload(shop, "product/")));
  const use = (): string => {
    const { records, isLive } = useRecords(shop, "product/", { initial: { ...initial } });
    return `${[...records.values()]} ${useRecord(shop, "product/b", { initial })} ${isLive}`;
  };
  asked.length = 0;
  expect(renderToString(component(use))).toBe("a,b b false");
  expect(renderToString(component(() => `${useRecords(shop, "", { initial }).records.size}`))).toBe("0");
  expect(asked).toEqual([]);
  await shop.at("product/b").delete();
  await shop.at("product/c").set("c");
  const seen = mounted(use);
  await expect.poll(() => seen.at(-1)).toBe("a,c undefined true");
  expect([seen[0], seen.filter((one) => !one.startsWith("a,"))]).toEqual(["a,b b false", []]);
  expect(asked.filter((one) => one.includes("/changes"))).toEqual([expect.stringContaining("&since=")]);
});

test("records that the server read with other rights leave when the browser is live", async () => {
  const { node, starling } = await served();
  const issuer = await withPersons(node.around);
  const all = starling.bucket<Shop>("shop");
  for (const key of ["cart/ada/1", "cart/bob/1"] as const) await all.at(key).edit((it) => it.milk.increment());
  const initial = await preload(all, "cart/");
  const send: NonNullable<Options["fetch"]> = (url, init) => node.call(init?.method ?? "GET", String(url), init);
  const hers = connect({ nodes: [""], token: issuer.token("ada"), fetch: send }).bucket<Shop>("shop");
  const seen = mounted(() => useRecords(hers, "cart/", { initial }));
  await expect.poll(() => seen.at(-1)?.isLive).toBe(true);
  expect([...(seen.at(-1)?.records.keys() ?? [])]).toEqual(["cart/ada/1"]);
});

test("preload rejects when its wait ends", async () => {
  const end = new AbortController();
  const { shop } = recording(() => {
    end.abort();
    throw new TypeError("fetch failed");
  });
  await expect(preload(shop, "", end)).rejects.toMatchObject({ slug: "unreachable" });
});

test("a query shows its initial rows on the server, and until its own have come", async () => {
  const { starling } = recording(() => lasting(snapshot(row("cup", 3))));
  const use = (): string => `${useQuery(starling, "SELECT", [], { initial: [{ stock: 2 }] }).rows[0]?.stock}`;
  expect(renderToString(component(use))).toBe("2");
  const seen = mounted(use);
  await expect.poll(() => [...new Set(seen)]).toEqual(["2", "3"]);
});

test("one online client serves both a query and a local store", async () => {
  const kit = await deviceKit();
  await kit.shop.at("note/a").set("stored");
  // The kit's node runs no statements.
  const fetch: Options["fetch"] = async (url, init) => {
    const path = String(url).slice("http://eu".length);
    if (path.startsWith("/v1/query")) return ofNode(lasting(snapshot(row("cup", 3))));
    return kit.node.call(init?.method ?? "GET", path, init);
  };
  const starling = connect({ nodes: ["http://eu"], fetch });
  const storage = { open: async () => kit.device.tab(), names: async () => [] };
  const copy = await openOffline(starling.bucket<Shop>("shop"), { person: "ada", storage });
  onTestFinished(() => copy.close());
  const seen = mounted(() => `${useQuery(starling, "SELECT").rows[0]?.stock} ${useOffline(copy, "note/a").value}`);
  await expect.poll(() => seen.at(-1)).toBe("3 stored");
});
