import { z } from "zod";
import { NAME } from "../../core/kernel/ids.ts";

// The schemas of the bootstrap protocol, by which nodes without a cluster find one.

const node = z.string().regex(NAME);
const clusterName = z.string().min(1).max(64);

export const NONCE_BYTES = 16;

export const questionSchema = z.strictObject({
  /** The node that asks. */
  node,
  /** Random, and new in each question. */
  nonce: z.string().regex(/^[0-9a-f]{32}$/),
  /** When it asks, by its own clock. */
  atMs: z.int().min(0),
  /** `news`: does the answering node know of a cluster? `token`: let me in. */
  wants: z.enum(["news", "token"]),
});
export type BootstrapRequest = z.infer<typeof questionSchema>;

/** Most nodes that `cluster.expect` names. */
export const EXPECTED_MAX = 64;

const shared = { node };
export const answerSchema = z.discriminatedUnion("state", [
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
    /** True if the asking node is or was a member, too. */
    isKnown: z.boolean(),
    /** How long the asking node's old self must still be silent before it can be replaced. */
    waitMs: z.int().min(0),
  }),
  /** Lets one node in. */
  z.strictObject({ ...shared, state: z.literal("token"), token: z.string().min(1).max(512) }),
  /** The node is of a cluster, or may be, but can't let anybody in now. */
  z.strictObject({ ...shared, state: z.literal("unable"), why: z.string().max(1_000) }),
  /** The question's time is too far from the answering node's clock. */
  z.strictObject({ ...shared, state: z.literal("other-time"), atMs: z.int().min(0) }),
]);
export type BootstrapResponse = z.infer<typeof answerSchema>;

/** Only a node that waits for its cluster has this path. GET answers its terms, and POST makes an offer. */
export const OFFER_PATH = "/cluster/offer";

export const termsSchema = z.object({
  node,
  /** How the node gets in: with a token in the offer, or by the cluster's secret. Null: it takes no offer. */
  takes: z.enum(["token", "secret"]).nullable(),
  waitsFor: z.string(),
});
export type OfferTerms = z.infer<typeof termsSchema>;

/** Asks a waiting node to join the cluster of the member at a client address. */
export const offerSchema = z.strictObject({ member: z.string().max(300), token: z.string().max(512).optional() });
export type JoinOffer = z.infer<typeof offerSchema>;
