import type { Entry } from "../../../crdt/index.ts";
import { toHex } from "../../../src/kernel/bytes.ts";
import type { Excuses, Loss } from "./excuses.ts";

export type Increment = Loss & { readonly entry: Pick<Entry, "request"> };

/** A counter that each request increments by 1, and that clients retry until they get a response. */
export interface Increments<T extends Increment> {
  readonly requests: number;
  /** The writes that nodes made for the requests. */
  readonly writes: readonly T[];
  /** True if a move has carried the counter. The carried sum doesn't say which writes it includes. */
  readonly wasCarried: boolean;
  /** Whether the nodes have the write in the end. */
  isKept(write: T): boolean;
  /** The write itself if it is lost, or else a lost entry that has carried it. */
  lossOf(write: T): Loss | undefined;
  /** The home that accepted the write, if the counter has left it for good. */
  formerHomeOf(write: T): string | undefined;
}

/** The values that the counter may have in the end. That is a single value, unless a move has met a loss, or two moves
 *  have met a retry. */
export function allowedCount<T extends Increment>(
  { requests, writes, wasCarried, isKept, lossOf, formerHomeOf }: Increments<T>,
  counted: number,
  excuses: Excuses,
): { readonly least: number; readonly most: number } {
  const byRequest = new Map<string, T[]>();
  for (const write of writes) {
    const id = write.entry.request && toHex(write.entry.request.id);
    if (id) byRequest.set(id, [...(byRequest.get(id) ?? []), write]);
  }
  let [least, most] = [requests, requests];
  for (const duplicates of byRequest.values()) {
    const losses = duplicates.flatMap((write) => lossOf(write) ?? []);
    const isLost = losses.length === duplicates.length;
    if (!wasCarried) {
      if (!isLost || duplicates.some(isKept) || !excuses.forLost("request-missing", losses[0])) continue;
      [least, most] = [least - 1, most - 1];
    } else if (counted < requests && isLost && excuses.forLost("request-missing", losses[0])) least -= 1;
    else if (counted > requests && duplicates.length > 1 && excuses.forLost("retry-applied-twice", losses[0]))
      most += Math.min(losses.length, duplicates.length - 1);
    else if (counted > requests && new Set(duplicates.flatMap((write) => formerHomeOf(write) ?? [])).size > 1)
      most += Number(excuses.forLimit("retry-moved-twice", duplicates.at(-1) as T));
  }
  return { least, most };
}
