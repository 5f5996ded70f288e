import { z } from "zod";

// A home that is resharded gets a new generation, with its own shards. The control plane and all replicas treat each generation as a home.
// The first generation's id is the home's name, and later ids add the number of the cluster's resharding: `eu`, `eu_1`, `eu_2`.

/** No name has an underscore, so no home can take the id of another home's generation. */
export const generationId = z.string().regex(/^[a-z0-9][a-z0-9-]{0,31}(?:_[1-9]\d{0,9})?$/, "must name a home");

/** The name by which users know the home of this generation. */
export function nameOfHome(generation: string): string {
  return generation.split("_", 1)[0] ?? generation;
}

export function namesOfHomes(generations: Iterable<string>): string[] {
  return [...new Set([...generations].map(nameOfHome))];
}

/** True for a move between two generations of one home. */
export function isWithinHome({ from, to }: { readonly from: string; readonly to: string }): boolean {
  return nameOfHome(from) === nameOfHome(to);
}
