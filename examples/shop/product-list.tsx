// The products of a shop with their buttons, and the sum of the cart.

import { Picture } from "./pictures.tsx";
import { euros } from "./products.ts";

interface Product {
  readonly id: string;
  readonly name: string;
  readonly price: number;
  readonly stock: number;
  readonly wanted: number;
}

interface ProductListProps {
  readonly products: readonly Product[];
  readonly onTake: (id: string, count: number) => void;
}

export function ProductList({ products, onTake }: ProductListProps) {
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
                {euros(price)} · <Stock count={stock} />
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
    </>
  );
}

/** Both sides may sell the last one during a cut. Nobody is told a wrong number: it shows, and somebody orders more. */
function Stock({ count }: { count: number }) {
  if (count < 0) return <b className="short">{-count} sold twice: order more</b>;
  return <span className={count === 0 ? "short" : ""}>{count === 0 ? "none left" : `${count} left`}</span>;
}
