// A shop whose cart and stock are shared by two regions. Each side talks to its own region's node only.

import { useEffect } from "react";
import { createRoot } from "react-dom/client";
import type { KeysOf } from "starlingdb/app";
import { type Bucket, connect } from "starlingdb/client";
import { useRecords } from "starlingdb/client/react";
import { openStage } from "../stage.ts";
import { ProductList } from "./product-list.tsx";
import { FIRST_DELIVERY } from "./products.ts";
import app from "./starling.config.ts";

type Shop = KeysOf<typeof app.buckets.shop>;

const stage = await openStage();
const shops = stage.sides.map(({ url }) => connect({ nodes: [url] }).bucket(app.buckets.shop));
if (shops[0]) await deliver(shops[0]);
const seen = ["", ""];
for (const [at, shop] of shops.entries()) {
  const side = stage.sides[at];
  if (side) createRoot(side.element).render(<Counterside shop={shop} onSeen={(records) => compare(at, records)} />);
}

/** Fills the shelves when the shop opens for the first time. */
async function deliver(shop: Bucket<Shop>): Promise<void> {
  const there = new Set<string>();
  for await (const [key] of shop.entries("product/")) there.add(key);
  for (const { id, name, price, stock } of FIRST_DELIVERY) {
    if (there.has(`product/${id}`)) continue;
    await shop.at(`product/${id}`).edit((it) => {
      it.name.set(name);
      it.price.set(price);
      it.stock.increment(stock);
    });
  }
}

function compare(at: number, records: string): void {
  seen[at] = records;
  stage.compare(seen[0] === seen[1]);
}

function Counterside({ shop, onSeen }: { shop: Bucket<Shop>; onSeen: (records: string) => void }) {
  const { records, isLive } = useRecords(shop);
  const cart = records.get("shared-cart") ?? {};
  const products = FIRST_DELIVERY.flatMap(({ id }) => {
    const { name, price = 0, stock = 0 } = records.get(`product/${id}`) ?? {};
    return name ? [{ id, name, price, stock, wanted: Math.max(0, cart[id] ?? 0) }] : [];
  });
  const all = JSON.stringify(products);
  useEffect(() => {
    if (isLive) onSeen(all);
  }, [all, isLive, onSeen]);

  // Counters add up what both sides do, in whichever order it arrives.
  const take = (id: string, count: number): void => {
    void shop.edit((at) => {
      at("shared-cart")[id]?.increment(count);
      at(`product/${id}`).stock.decrement(count);
    });
  };
  return <ProductList products={products} onTake={take} />;
}
