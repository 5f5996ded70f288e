import { type GivenSince, type Held, OutOfBounds, type Side } from "../../../crdt/index.ts";
import type { NodeId } from "../../kernel/ids.ts";
import { RefusedItem } from "../types/records.ts";
import { NOBODY } from "../types/share-owners.ts";
import type { Accepted } from "../write/jobs.ts";

// Finds the writes that were refused for lack of escrow, and explains where the rest of the counter is.

/** Part of the refusal's detail. Programs read `waitsForReplication` instead. */
const UNHEARD = "until all nodes have heard of it";

const IF_UNOPENED =
  ". Another node may have created the same stock, so retry when the nodes reach each other. Only a counter that is created with `sellAlone` sells without a majority";

/** A write was refused because this node's share of a bounded counter is too small. */
interface Shortage {
  /** The index of the refused request among those that were made together. */
  readonly at: number;
  readonly refusal: OutOfBounds;
}

export function shortageIn(results: readonly (Accepted | Error)[]): Shortage | null {
  for (const [at, result] of results.entries()) {
    if (result instanceof OutOfBounds) return { at, refusal: result };
    if (result instanceof RefusedItem && result.refusal instanceof OutOfBounds)
      return { at: result.at, refusal: result.refusal };
  }
  return null;
}

export interface Holders {
  /** May the writer use that share? */
  isOwn(share: Held): boolean;
  /** No replication makes a lost share usable, so a client must not wait for it. */
  isLost(share: Held): boolean;
  whyNot(node: NodeId): string;
}

/** Adds to a refusal which nodes hold the rest, and why it couldn't be transferred. */
export function explainRefusal(result: Accepted | Error, holders: Holders): Accepted | Error {
  const { isOwn, isLost, whyNot } = holders;
  if (result instanceof RefusedItem) {
    const refusal = explainRefusal(result.refusal, holders);
    return refusal instanceof Error ? new RefusedItem(result.at, refusal) : result;
  }
  if (!(result instanceof OutOfBounds)) return result;
  const { held, side } = result;
  const whyUnopened = held.some(({ isOutranked }) => isOutranked)
    ? ` ${UNHEARD}, because the counter was created twice`
    : ` until it has reached a majority of the nodes with the new counter, at the latest ${UNHEARD}`;
  // A node has one share for each run that counted while an owner was down.
  const amounts = new Map<string, { readonly holder: string; readonly why: string; readonly amount: bigint }>();
  let waitsForReplication = false;
  for (const share of held) {
    const unopened = share.unopened?.[side] ?? 0n;
    const waits = sumOf(share.waiting, side) + unopened;
    const amount = isOwn(share) ? waits : (share[side] ?? 1n);
    if (amount <= 0n) continue;
    const mayWait = waits > 0n && !isLost(share);
    waitsForReplication ||= mayWait;
    const [holder, why] =
      share.run === NOBODY
        ? ["nobody", " (it may have been sold already)"]
        : [share.node, !mayWait ? whyNot(share.node) : unopened > 0n ? whyUnopened : ` ${UNHEARD}`];
    amounts.set(holder + why, { holder, why, amount: amount + (amounts.get(holder + why)?.amount ?? 0n) });
  }
  const names = [...amounts.values()].map(({ holder, why, amount }) => `${holder} ${amount}${why}`);
  if (names.length === 0) return result;
  const advice = [...amounts.values()].some(({ why }) => why === whyUnopened) ? IF_UNOPENED : "";
  return new OutOfBounds(result, `; the rest is held by ${names.join(", ")}${advice}`, waitsForReplication);
}

export function waitingIn(held: readonly Held[], side: Side): GivenSince[] {
  return held.flatMap(({ waiting }) => waiting.filter((rights) => rights[side] > 0n));
}

export function sumOf(held: readonly Partial<Record<Side, bigint | null>>[], side: Side): bigint {
  return held.reduce((sum, { [side]: amount }) => sum + (amount ?? 0n), 0n);
}
