import { z } from "zod";
import { NAME } from "../../kernel/ids.ts";

// The schemas of the bootstrap protocol, by which nodes without a cluster find one.

const node = z.string().regex(NAME);
const clusterName = z.string().min(1).max(64);

export const NONCE_BYTES = 16;

export const bootstrapRequestSchema = z.strictObject({
  /** The calling node. */
  node,
  /** Random, and new in each request. */
  nonce: z.string().regex(/^[0-9a-f]{32}$/),
  /** When the request was sent, by the caller's clock. */
  atMs: z.int().min(0),
  /** `news`: does the called node know of a cluster? `token`: the caller wants a join token. */
  wants: z.enum(["news", "token"]),
});
export type BootstrapRequest = z.infer<typeof bootstrapRequestSchema>;

/** The most nodes that `cluster.expect` may name. */
export const EXPECTED_MAX = 64;

const shared = { node };
export const bootstrapResponseSchema = z.discriminatedUnion("state", [
  /** The node knows of no cluster. */
  z.strictObject({
    ...shared,
    state: z.literal("none"),
    /** The nodes that it expects, in the order of its settings. */
    expects: z.array(node).max(EXPECTED_MAX),
    /** The cluster that it was a member of before its data directory was emptied. */
    before: clusterName.nullable(),
  }),
  /** The node is a member of a cluster. */
  z.strictObject({
    ...shared,
    state: z.literal("member"),
    cluster: z.strictObject({ id: z.string().min(1).max(64), name: clusterName }),
    /** True if the caller is or was a member, too. */
    isKnown: z.boolean(),
    /** How much longer the member with the caller's id must be unreachable before the caller can replace it. */
    waitMs: z.int().min(0),
  }),
  /** A join token for one node. */
  z.strictObject({ ...shared, state: z.literal("token"), token: z.string().min(1).max(512) }),
  /** The node belongs to a cluster, or may, but can't admit nodes now. */
  z.strictObject({ ...shared, state: z.literal("unable"), why: z.string().max(1_000) }),
  /** The request's time is too far from the called node's clock. */
  z.strictObject({ ...shared, state: z.literal("other-time"), atMs: z.int().min(0) }),
]);
export type BootstrapResponse = z.infer<typeof bootstrapResponseSchema>;

/** Only a node that waits for its cluster serves this path. GET returns how it can be admitted, and POST offers it a cluster. */
export const OFFER_PATH = "/cluster/offer";

export const termsSchema = z.object({
  node,
  /** How the node is admitted: with a token in the offer, or by the cluster's secret. Null: it accepts no offer. */
  takes: z.enum(["token", "secret"]).nullable(),
  waitsFor: z.string(),
});
export type OfferTerms = z.infer<typeof termsSchema>;

/** Asks a waiting node to join the cluster of the member at a client address. */
export const offerSchema = z.strictObject({ member: z.string().max(300), token: z.string().max(512).optional() });
export type JoinOffer = z.infer<typeof offerSchema>;
