import { z } from "zod";
import { count, MAX, name } from "./schemas.ts";

// The balancer's state besides the table of holders. It is agreed, so that a new leader goes on where the old one stopped.

/** The most transfers of one rebalance: they fit in one command. */
export const ASKED_MAX = 512;

/** Causes that a shard remembers after its transfer, so that the balancer doesn't undo it. */
export const PLACING_CAUSES = ["operator", "load"] as const;
export const PLACING_LEVEL = 4;

export function isPlacing(cause: string | undefined): cause is (typeof PLACING_CAUSES)[number] {
  return PLACING_CAUSES.some((one) => one === cause);
}

/** Why a holder comes or goes, the most urgent first. */
export const CAUSES = [
  "missing",
  "drain",
  "outside",
  "surplus",
  "all",
  "newcomer",
  "disk",
  "uneven",
  ...PLACING_CAUSES,
] as const;
export const causeSchema = z.enum(CAUSES);
export type Cause = z.infer<typeof causeSchema>;

const askedSchema = z.strictObject({ shard: count, from: name, to: name });
/** A copy that an operator's rebalance takes from one node to another. */
export type RequestedTransfer = z.infer<typeof askedSchema>;
const askedList = z.array(askedSchema).max(ASKED_MAX);
const members = z.array(name).max(MAX.members);

/** Fields of `sharding`. Each is left out while it has nothing to say. */
export const rebalancingFields = {
  /** The balancer begins nothing. It ends the rest after a cancel by itself; only an operator ends a pause. */
  halt: z.strictObject({ kind: z.enum(["paused", "cancelled"]), since: count }).exactOptional(),
  /** Members that have not got their share of the shards yet. Sorted. */
  newcomers: members.min(1).exactOptional(),
  /** The transfers of a rebalance that have not begun. A fixed list ends, also while sizes and load change. */
  asked: askedList.min(1).exactOptional(),
};

export const orderSchema = z.discriminatedUnion("what", [
  z.strictObject({ what: z.literal("begin"), asked: askedList }),
  z.strictObject({ what: z.enum(["pause", "resume", "cancel"]) }),
  /** The balancer names newcomers that have their share, and asked transfers that can't be made any more. */
  z.strictObject({ what: z.literal("forget"), newcomers: members, asked: askedList }),
]);
export type Order = z.infer<typeof orderSchema>;
