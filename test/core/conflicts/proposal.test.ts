import { expect, it } from "vitest";
import { type Json, propose } from "../../../src/core/conflicts/three-way-merge.ts";

type Plain = null | boolean | number | string | readonly Plain[] | { readonly [name: string]: Plain };

function json(value: Plain | undefined): Json | undefined {
  if (Array.isArray(value)) return (value as readonly Plain[]).map((inside) => json(inside) as Json);
  if (typeof value !== "object" || value === null) return value as Json | undefined;
  return new Map(Object.entries(value).map(([name, inside]) => [name, json(inside) as Json]));
}

const teapot = { name: "Teapot", price: 30, stock: 12, at: { shelf: 1, row: 2 } };
/** base, one side, the side that shows; what is joined, and what is contested. */
const CASES: readonly (readonly [string, Plain | undefined, Plain, Plain, Plain, string[][]])[] = [
  [
    "each changed a field",
    teapot,
    { ...teapot, price: 32 },
    { ...teapot, stock: 7 },
    { ...teapot, price: 32, stock: 7 },
    [],
  ],
  ["both changed one alike", teapot, { ...teapot, price: 32 }, { ...teapot, price: 32 }, { ...teapot, price: 32 }, []],
  [
    "both changed one",
    teapot,
    { ...teapot, price: 32 },
    { ...teapot, price: 35 },
    { ...teapot, price: 35 },
    [["price"]],
  ],
  ["one took a field out", { a: 1, b: 2 }, { a: 1 }, { a: 1, b: 2, c: 3 }, { a: 1, c: 3 }, []],
  ["one took out what the other changed", { a: 1, b: 2 }, { a: 1 }, { a: 1, b: 3 }, { a: 1, b: 3 }, [["b"]]],
  [
    "both changed one deep inside",
    teapot,
    { ...teapot, at: { shelf: 5, row: 2 } },
    { ...teapot, at: { shelf: 6, row: 3 } },
    { ...teapot, at: { shelf: 6, row: 3 } },
    [["at", "shelf"]],
  ],
  ["nothing was there before", undefined, { a: 1, c: 1 }, { b: 2, c: 2 }, { a: 1, c: 2, b: 2 }, [["c"]]],
  [
    "a name is one of JavaScript's",
    { constructor: 1 },
    { constructor: 2 },
    { constructor: 1, toString: 1 },
    { constructor: 2, toString: 1 },
    [],
  ],
  ["lists are whole", [1], [1, 2], [0, 1], [0, 1], [[]]],
  ["one said nothing new", "a", "a", "b", "b", []],
];

it.each(CASES)("%s", (_, base, one, shown, value, contested) => {
  const found = propose(json(base), [json(one), json(shown)], 1);
  expect([found.value, found.contested]).toEqual([json(value), contested]);
});
