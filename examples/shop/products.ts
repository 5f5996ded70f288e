/** What the shop sells. */
export const FIRST_DELIVERY = [
  { id: "seed", name: "Seed mix", price: 4.5, stock: 12 },
  { id: "box", name: "Nest box", price: 24, stock: 5 },
  { id: "guide", name: "Field guide", price: 18, stock: 7 },
  { id: "glass", name: "Binoculars", price: 95, stock: 2 },
] as const;

export function euros(amount: number): string {
  return `€ ${amount.toFixed(2)}`;
}
