import { z } from "zod";
import { count, MAX, name } from "./schemas.ts";

// The balancer's state apart from the holder table. It is committed through Raft, so that a new leader continues where the old one stopped.

/** The maximum number of transfers in one rebalance, so that they fit in one command. */
export const ASKED_MAX = 512;

/** Causes that a shard remembers after its transfer, so that the balancer doesn't undo it. */
export const PLACING_CAUSES = ["operator", "load"] as const;

export function isPlacing(cause: string | undefined): cause is (typeof PLACING_CAUSES)[number] {
  return PLACING_CAUSES.some((placing) => placing === cause);
}

/** Why a holder joins or leaves, the most urgent first. */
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

const transferSchema = z.strictObject({ shard: count, from: name, to: name });
/** The transfer of a replica from one node to another, as part of an operator's rebalance. */
export type RequestedTransfer = z.infer<typeof transferSchema>;
const transferList = z.array(transferSchema).max(ASKED_MAX);
const members = z.array(name).max(MAX.members);

/** Fields of `sharding`. Each is omitted while it is empty. */
export const rebalancingFields = {
  /** The balancer starts no transfers. After a cancel it resumes by itself; after a pause, only an operator resumes it. */
  halt: z.strictObject({ kind: z.enum(["paused", "cancelled"]), since: count }).exactOptional(),
  /** Members that have not got their share of the shards yet. Sorted. */
  newcomers: members.min(1).exactOptional(),
  /** The transfers of a rebalance that have not begun. The list is fixed, so the rebalance ends even while sizes and load change. */
  asked: transferList.min(1).exactOptional(),
};

export const orderSchema = z.discriminatedUnion("what", [
  z.strictObject({ what: z.literal("begin"), asked: transferList }),
  z.strictObject({ what: z.enum(["pause", "resume", "cancel"]) }),
  /** The balancer lists newcomers that have their share, and requested transfers that are no longer possible. */
  z.strictObject({ what: z.literal("forget"), newcomers: members, asked: transferList }),
]);
export type Order = z.infer<typeof orderSchema>;
