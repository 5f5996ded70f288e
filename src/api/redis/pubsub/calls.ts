import { z } from "zod";
import { count } from "../../../runtime/transport/frames.ts";
import { type ChannelLinks, type ChannelRpc, inBytes, serveOnChannel } from "../../../runtime/transport/rpc.ts";

// The calls between nodes for pub/sub. They use the links for forwarded requests, and not those for replication.

/** Sharded channels work like the others, but have their own names. */
const kindSchema = z.enum(["channel", "shard", "pattern"]);
export type Kind = z.infer<typeof kindSchema>;

const publicationSchema = z.tuple([kindSchema.exclude(["pattern"]), z.string(), z.string()]);
export type Publication = readonly [kind: Exclude<Kind, "pattern">, channel: string, message: string];

const batchSchema = z.object({
  /** The bucket of the channels. Nodes with different buckets don't share channels. */
  bucket: z.string(),
  /** The run of the sender, and the number of the first message within that run. */
  origin: count,
  first: count,
  publications: z.array(publicationSchema),
  /** Only this run of the receiver may deliver the batch, and only until it has this uptime. Null asks for a receipt. */
  lease: z.object({ run: count, untilMs: z.number() }).nullable(),
});
export type Batch = z.infer<typeof batchSchema>;

const receiptSchema = z.object({ run: count, uptimeMs: z.number(), isAccepted: z.boolean() });
export type Receipt = z.infer<typeof receiptSchema>;

const surveySchema = z.object({
  bucket: z.string(),
  kind: kindSchema,
  /** The names to count, or a pattern for them, or null for all. */
  names: z.union([z.array(z.string()), z.string(), z.null()]),
  /** The rights of the client that asks. */
  grants: z.string().nullable(),
});
export type Survey = z.infer<typeof surveySchema>;
/** Names with their numbers of subscribers. */
export type Counts = [name: string, subscribers: number][];

/** The response is null at a node that has no Redis port for the bucket. */
export const DELIVER: ChannelRpc<Batch, Receipt | null> = {
  channel: "redis-deliver",
  request: inBytes(batchSchema),
  response: inBytes(receiptSchema.nullable()),
};

export const SURVEY: ChannelRpc<Survey, Counts> = {
  channel: "redis-survey",
  request: inBytes(surveySchema),
  response: inBytes(z.array(z.tuple([z.string(), count]))),
};

export interface Receiver {
  readonly bucket: string;
  receive(batch: Batch): Promise<Receipt>;
  count(survey: Survey): Counts;
}

/** Nodes without a Redis port respond too, because a detour can't tell an unknown call from a broken link. */
export function servePubSub(links: Pick<ChannelLinks, "serve">, receiver: () => Receiver | undefined): void {
  const receiverOf = (bucket: string): Receiver | undefined => (receiver()?.bucket === bucket ? receiver() : undefined);
  serveOnChannel(links, DELIVER, (batch) => receiverOf(batch.bucket)?.receive(batch) ?? null);
  serveOnChannel(links, SURVEY, (survey) => receiverOf(survey.bucket)?.count(survey) ?? []);
}
