// What both devices show: the products, the person's cart, and a note for the delivery.

import type { Counter, EditOf, MapOf, Register } from "starlingdb/client";
import { ProductList } from "../shop/product-list.tsx";
import { FIRST_DELIVERY } from "../shop/products.ts";
import { TextForm } from "../text-form.tsx";

/** The role `customer` may change the stock, and its own cart. */
export interface Shop {
  [stock: `stock/${string}`]: Counter;
  [cart: `cart/${string}/items`]: MapOf<{ [product: string]: Counter }>;
  [note: `cart/${string}/note`]: Register<string>;
}

/** The only nest box can be sold on both devices. */
export const PRODUCTS = FIRST_DELIVERY.map((product) => (product.id === "box" ? { ...product, stock: 1 } : product));

/** The keys of a person. Rules encode `%` and `/` in a name in the same way. */
export function keysOf(person: string): { cart: `cart/${string}/items`; note: `cart/${string}/note` } {
  const name = person.replace(/[%/]/g, encodeURIComponent);
  return { cart: `cart/${name}/items`, note: `cart/${name}/note` };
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
  readonly cart: { readonly [id: string]: number | undefined } | undefined;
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
