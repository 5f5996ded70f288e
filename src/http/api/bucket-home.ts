import { homeOf, isInside } from "../../control/homes.ts";
import { EVERYWHERE, type Shard } from "../../placement/map.ts";
import type { Api } from "./api.ts";

// What a lasting stream must know of its bucket's home: the bucket may move while the stream goes on.

/** False once the bucket lives in another home than this shard's, or if its home lets no values pass through this node any more. */
export function isServedBy({ plane, replica }: Pick<Api, "plane" | "replica">, bucket: string, shard: Shard): boolean {
  const home = plane.state && homeOf(plane.state, bucket);
  if (!home) return shard.number === EVERYWHERE.number;
  return home.first === shard.number - shard.index && (home.outside !== "refuse" || isInside(home, replica.region));
}

/** Calls `listener` when `isServedBy` turns false, or at once if it is. Returns the function that ends the watch. */
export function onLeaving(api: Api, bucket: string, shard: Shard, listener: () => void): () => void {
  const look = (): void => void (isServedBy(api, bucket, shard) || listener());
  const stop = api.plane.onChange(look);
  look();
  return stop;
}

/** After a move the old home deletes its copy, and those deletions may come to a node before the news of the move. Each node knows of the
 *  closing before that. So while this is true, a stream holds deletions back: the closing ends in a move, or in a cancellation. */
export function isClosing({ plane }: Pick<Api, "plane">, bucket: string): boolean {
  return plane.state?.moves.get(bucket)?.phase === "closing";
}
