// What both devices show: the products, the person's cart, and a note for the delivery.

import type { KeysOf, RecordOf } from "starlingdb/app";
import { type EditOf, keySegment } from "starlingdb/client";
import { ProductList } from "../shop/product-list.tsx";
import { FIRST_DELIVERY } from "../shop/products.ts";
import { TextForm } from "../text-form.tsx";
import type app from "./starling.config.ts";

export type Shop = KeysOf<typeof app.buckets.market>;

/** The only nest box can be sold on both devices. */
export const PRODUCTS = FIRST_DELIVERY.map((product) => (product.id === "box" ? { ...product, stock: 1 } : product));

/** The keys that the role `shopper` gives to this user. */
export function keysOf(person: string): { cart: `cart/${string}`; note: `note/${string}` } {
  return { cart: `cart/${keySegment(person)}`, note: `note/${keySegment(person)}` };
}

/** Puts a product into the cart, or with a negative count back on the shelf. Both records change, or none. */
export function take(person: string, id: string, count: number) {
  return (at: <K extends keyof Shop>(key: K) => EditOf<Shop[K]>): void => {
    at(keysOf(person).cart)[id]?.increment(count);
    if (count > 0) at(`stock/${id}`).take(count);
    else at(`stock/${id}`).giveBack(-count);
  };
}

interface ShelfProps {
  readonly stockOf: (id: string) => number | undefined;
  readonly cart: RecordOf<typeof app.buckets.market, "cart/"> | undefined;
  readonly note: string | undefined;
  readonly onTake: (id: string, count: number) => void;
  readonly onNote: (text: string) => void;
  readonly children?: React.ReactNode;
}

export function Shelf({ stockOf, cart, note = "", onTake, onNote, children }: ShelfProps) {
  const products = PRODUCTS.map((one) => ({ ...one, stock: stockOf(one.id) ?? 0, wanted: cart?.[one.id] ?? 0 }));
  return (
    <>
      <ProductList products={products} onTake={onTake} />
      <TextForm key={note} label="Note for the delivery" value={note} action="Save" onText={onNote} />
      {children}
    </>
  );
}
