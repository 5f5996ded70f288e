// What both devices show: the products, the person's cart, and a note for the delivery.

import type { Counter, EditOf, MapOf, Register } from "starlingdb/client";
import { Picture } from "../shop/pictures.tsx";
import { euros, FIRST_DELIVERY } from "../shop/products.ts";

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
  const things = products.reduce((sum, { wanted }) => sum + wanted, 0);
  const total = products.reduce((sum, { wanted, price }) => sum + wanted * price, 0);
  return (
    <>
      <ul className="products">
        {products.map(({ id, name, price, stock, wanted }) => (
          <li key={id}>
            <Picture id={id} />
            <div className="about">
              <strong>{name}</strong>
              <span>
                {euros(price)} · <span className={stock ? "" : "short"}>{stock || "none"} left</span>
              </span>
            </div>
            <div className="wanted">
              <button
                type="button"
                aria-label={`One ${name} less`}
                disabled={wanted <= 0}
                onClick={() => onTake(id, -1)}
              >
                −
              </button>
              <output aria-label={`${name} in the cart`}>{wanted}</output>
              <button type="button" aria-label={`One ${name} more`} disabled={stock <= 0} onClick={() => onTake(id, 1)}>
                +
              </button>
            </div>
          </li>
        ))}
      </ul>
      <div className="cart">
        <span>{things === 1 ? "1 thing in the cart" : `${things} things in the cart`}</span>
        <strong>{euros(total)}</strong>
      </div>
      <TextForm key={note} label="Note for the delivery" value={note} action="Save" onText={onNote} />
      {children}
    </>
  );
}

interface TextFormProps {
  readonly label: string;
  readonly value: string;
  readonly action: string;
  readonly onText: (text: string) => void;
}

export function TextForm({ label, value, action, onText }: TextFormProps) {
  return (
    <form
      className="row"
      onSubmit={(event) => {
        event.preventDefault();
        onText(String(new FormData(event.currentTarget).get("text")).trim());
      }}
    >
      <input name="text" aria-label={label} placeholder={label} defaultValue={value} required />
      <button type="submit">{action}</button>
    </form>
  );
}
