import { createElement, Fragment, type ReactNode, useLayoutEffect } from "react";
import { createRoot } from "react-dom/client";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import type { Starling } from "../../src/client/index.ts";
import { type QueriedRows, useQuery, useRecord, useRecords } from "../../src/client/react.ts";
import { lasting, recording, refused, row, type Shop, snapshot } from "./recording.ts";

// Components that draw nothing: of a page they need no more than this.

let root: ReturnType<typeof createRoot>;

beforeEach(() => {
  vi.stubGlobal("window", { HTMLIFrameElement: Object });
  const page = { nodeType: 9, addEventListener: () => {}, activeElement: null, body: null };
  root = createRoot({ ...page, nodeType: 1, tagName: "MAIN", ownerDocument: page } as unknown as Element);
});

afterEach(async () => {
  root.unmount();
  // React cleans up in a later turn.
  let looks = 0;
  await expect.poll(() => ++looks).toBe(2);
  vi.unstubAllGlobals();
});

interface ShelfProps {
  readonly starling: Starling;
  readonly least: number;
  readonly seen: QueriedRows<unknown>[];
}

function Shelf({ starling, least, seen }: ShelfProps): null {
  seen.push(useQuery(starling, "SELECT key, stock FROM shop WHERE stock > ?", [least]));
  return null;
}

test("a query shows nothing, then its rows as they are; or why there are none", async () => {
  const { starling } = recording((_, n) => (n === 1 ? lasting(snapshot(row("cup", 3))) : refused()));
  const seen: QueriedRows<unknown>[] = [];
  root.render(createElement(Shelf, { starling, least: 2, seen }));
  await expect.poll(() => seen.at(-1)).toEqual({ rows: [{ key: "cup", stock: 3 }], isLive: true });
  expect(seen[0]).toEqual({ rows: [], isLive: false });
  root.render(createElement(Shelf, { starling, least: 3, seen }));
  await expect.poll(() => seen.at(-1)).toMatchObject({ rows: [], isLive: false, error: { slug: "bad-sql" } });
});

test("a query drops its rows when its person loses the table, and gets them back with her rights", async () => {
  const answers = [
    () => new Response(snapshot(row("cup", 3))),
    () => Response.json({ type: "bad-sql", detail: "no such table: shop", because: "unknown-table" }, { status: 400 }),
    () => lasting(snapshot(row("cup", 4))),
  ];
  const { starling } = recording((_, n) => answers[n - 1]?.() ?? refused());
  const seen: QueriedRows<unknown>[] = [];
  root.render(createElement(Shelf, { starling, least: 2, seen }));
  await expect.poll(() => seen.at(-1)?.rows, { timeout: 20_000 }).toEqual([{ key: "cup", stock: 4 }]);
  expect(seen.at(-2)).toMatchObject({ rows: [], isLive: false, error: { slug: "bad-sql" } });
});

test("a parameter that JSON would turn into null is refused, and nothing is asked", async () => {
  const { starling } = recording(() => lasting(snapshot(row("cup", 3))));
  const seen: QueriedRows<unknown>[] = [];
  root.render(createElement(Shelf, { starling, least: Number.POSITIVE_INFINITY, seen }));
  await expect.poll(() => seen.at(-1)).toMatchObject({ rows: [], error: { slug: "bad-value" } });
});

interface StockProps {
  readonly starling: Starling;
  readonly sql: string;
  readonly least: number;
  readonly seen: string[];
}

function Stock({ starling, sql, least, seen }: StockProps): null {
  const { rows, isLive } = useQuery<{ stock: number }>(starling, sql, [least]);
  const said = `${sql} ${least}: ${isLive ? rows[0]?.stock : rows.length}`;
  seen.push(said);
  useLayoutEffect(() => void seen.push(said));
  return null;
}

test("rows of earlier parameters are shown in no render and no layout effect", async () => {
  const stocks = [3, 30, 300];
  const { starling } = recording((_, n) => lasting(snapshot(row("cup", stocks[n - 1] ?? 0))));
  const seen: string[] = [];
  const steps = [
    { sql: "a", least: 1 },
    { sql: "a", least: 2 },
    { sql: "b", least: 2 },
  ];
  for (const [n, { sql, least }] of steps.entries()) {
    root.render(createElement(Stock, { starling, sql, least, seen }));
    await expect.poll(() => seen.at(-1)).toBe(`${sql} ${least}: ${stocks[n]}`);
  }
  expect([...new Set(seen)]).toEqual(["a 1: 0", "a 1: 3", "a 2: 0", "a 2: 30", "b 2: 0", "b 2: 300"]);
});

interface FollowerProps {
  readonly starling: Starling;
  readonly id?: string;
  readonly seen: Map<string, unknown>;
}

// The bucket is asked for at each turn, as many components do.
function Product({ starling, id = "", seen }: FollowerProps): null {
  seen.set(id, useRecord(starling.bucket<Shop>("shop"), `product/${id}`)?.stock);
  return null;
}

function Products({ starling, seen }: FollowerProps): null {
  const { records, error } = useRecords(starling.bucket<Shop>("shop"), "product/");
  seen.set("all", error ?? records.size);
  return null;
}

const changed = (key: string, stock: number): string =>
  `${JSON.stringify({ kind: "record", data: { key, type: "map", value: { stock } } })}\n`;
const SNAPSHOT = '{"kind":"snapshot"}\n';
const LIVE = '{"kind":"token","token":"t"}\n';

test("ten components with a record each share one stream, and a list under their prefix takes its place", async () => {
  const ids = Array.from({ length: 10 }, (_, i) => `1${i}`);
  const records = ids.map((id) => changed(`product/${id}`, Number(id)));
  const { asked, starling } = recording(() => lasting(SNAPSHOT, ...records, LIVE));
  const seen = new Map<string, unknown>();
  const ones: ReactNode[] = ids.map((id) => createElement(Product, { key: id, starling, id, seen }));
  root.render(createElement(Fragment, null, ones));
  await expect.poll(() => seen).toEqual(new Map(ids.map((id) => [id, Number(id)])));
  root.render(createElement(Fragment, null, ones, createElement(Products, { starling, seen })));
  await expect.poll(() => seen.get("all")).toBe(10);
  expect(asked.map(({ path }) => path.replace(/.*prefix=/, ""))).toEqual(["product%2F1", "product%2F"]);
});

test("a component hears why a node refuses its records, and asks once", async () => {
  const { asked, starling } = recording(refused);
  const seen = new Map<string, unknown>();
  root.render(createElement(Products, { starling, seen }));
  await expect.poll(() => seen.get("all")).toMatchObject({ slug: "bad-sql" });
  expect(asked).toHaveLength(1);
});
