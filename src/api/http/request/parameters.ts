import { z } from "@hono/zod-openapi";
import { BUCKET_TYPES, TYPE_NAMES } from "../../../../crdt/index.ts";
import { OWNERS_MAX } from "../../../replica/types/replica-set.ts";

// The OpenAPI descriptions of query parameters, request headers and response headers, each defined once.

/** `?dryRun` means `?dryRun=true`. */
const flag = z.boolean().openapi({ param: { allowEmptyValue: true } });
const milliseconds = z.int().min(0).max(30_000);

export const QUERY: Readonly<Record<string, z.ZodType>> = {
  after: z.string().openapi({
    description: "The listing begins after this key or folder, in the listing's direction. The key need not exist.",
  }),
  all: flag.openapi({ description: "Deletes the whole bucket." }),
  at: z.string().openapi({ format: "date-time", description: "Shows the data as it was at this time." }),
  atomic: flag.openapi({
    description:
      "Applies all writes of the batch, or none. An error names the refused `item`. The writes become visible together on every node. A batch has at most 256 writes.",
  }),
  author: z.string().openapi({ description: "Only values that this author wrote." }),
  bucket: z.string().openapi({ description: "Only data of this bucket." }),
  bytes: flag.openapi({
    description: "Also counts the bytes of buckets without a quota. This reads all their records.",
  }),
  cluster: z
    .string()
    .openapi({ description: "The name of the cluster. A node of another cluster refuses the request." }),
  consistent: flag.openapi({
    description:
      "The response includes every change that any node had confirmed before. Without a majority of the voters, the status is 503.",
  }),
  cursor: z
    .string()
    .openapi({ description: "The `cursor` of the previous page. The response continues after that page." }),
  delimiter: z.string().openapi({
    description:
      "Groups keys like files in folders: keys that are equal up to this text are listed once, in `folders`.",
  }),
  dryRun: flag.openapi({ description: "Reports what the request would do. Nothing changes." }),
  each: flag.openapi({
    description: "Lists each edit separately. Otherwise, edits that were made in quick succession are listed together.",
  }),
  evenAlive: flag.openapi({ description: "Also removes a member that is alive, as gossip sees it." }),
  field: z.string().openapi({ description: "The field of the document that has the text." }),
  file: z.string().openapi({ description: "The id of a file, as in `$file`." }),
  name: z.string().openapi({
    description: "The name of the file, which a download suggests. With `segment`: the exact text of that segment.",
  }),
  segment: z.int().min(1).openapi({
    description: "Only keys that have `name` as this segment. Segments are separated by `/`, and counted from 1.",
  }),
  contentType: z
    .string()
    .openapi({ description: "The `type` of the reference, if a record has one file several times." }),
  part: z.int().min(0).openapi({ description: "The number of the part, from 0." }),
  offset: z.int().min(0).openapi({ description: "The body is a fragment that begins at this byte of the part." }),
  partSize: z.int().min(1).openapi({ description: "With `offset`: the size of the whole part, at most 4 MiB." }),
  upload: z
    .string()
    .openapi({ description: "A name that you choose for the upload: 16 to 64 letters, digits and `-`." }),
  firstLine: z.int().min(1).openapi({
    description:
      "For a file that is sent in parts: the number of the first line of this part. With an Idempotency-Key, each line number is applied once.",
  }),
  node: z.string().openapi({ description: "The id of the node." }),
  for: z.enum(["read", "write"]).openapi({
    description:
      "Whether the node should be ready for reads or for writes; the default is `write`. A node with a full disk still serves reads.",
  }),
  from: z
    .string()
    .openapi({ description: "The id of a member; the default is this node. For a history: the earliest time." }),
  int: z.enum(["string"]).openapi({
    description: "Sends integers beyond 2^53 as text. Without this parameter, such a value is refused with 406.",
  }),
  olderThanMs: z.int().min(0).openapi({ description: "Only conflicts that have been open for at least this time." }),
  order: z
    .enum(["key", "age"])
    .openapi({ description: "`key` (the default) sorts by bucket and key, `age` puts the oldest first." }),
  type: z.enum(TYPE_NAMES).openapi({ description: "Only conflicts in which a value of this type takes part." }),
  key64: z.string().openapi({
    description: "The key in base64url, for keys that a path can't contain. Leave the key in the path empty.",
  }),
  lease: z.string().openapi({ description: "The lease that the request for the lock has returned." }),
  level: z.enum(["quorum", "local-quorum", "node"]).openapi({
    description:
      "Which nodes must agree on a lock. Only `quorum`, the default, keeps the lock exclusive during a network partition.",
  }),
  live: flag.openapi({ description: "Sends the rows first, and then each change of them." }),
  limit: z.int().min(1).max(1_000).openapi({ description: "The most items in one page; the default is 100." }),
  maxStaleness: z.string().openapi({
    description:
      "A duration such as `2s`. The response includes every write that any member confirmed longer ago than this, or it is 504 `staleness-not-met`.",
  }),
  without: z.int().min(0).max(OWNERS_MAX).openapi({
    description:
      "With maxStaleness: how many lagging members' writes the response may miss. Starling-Late names those members.",
  }),
  partial: flag.openapi({
    description:
      "For a bucket in a home: lists the keys of the shards that respond, and names the others in `missing`. For an export of all buckets: leaves out the homes that this node may not serve, and names them in `Starling-Left-Out`.",
  }),
  prefix: z.string().openapi({ description: "Only keys that begin with this text." }),
  chunk: z.string().openapi({
    description:
      "The body is the chunk of an object with this SHA-256. With an empty body, the node looks for the chunk. `Starling-Record: bucket/key` sends it to the shard of that record.",
  }),
  runs: z
    .literal("true")
    .openapi({ description: "The body names runs, one on each line. Returns their entries in the vectors." }),
  wantedAfter: z.string().openapi({ description: "Lists records after this `bucket/key` that are missing chunks." }),
  proof: z.string().openapi({
    description:
      "`saltProof` in the configuration of the cluster that the changes belong to. Another cluster refuses them.",
  }),
  r: z.string().openapi({
    description:
      "`node` (the default) reads what this node has. `session` waits until this node has everything that the tokens in Starling-Session have seen. Other levels are named as for `w`, and merge the data of that many owners. `session,LEVEL` waits for both.",
  }),
  device: z.string().openapi({
    description:
      "The id of one of the caller's devices. The stream also reports the device's mark, and each token says that the device is up to date.",
  }),
  region: z.string().openapi({ description: "Only values that were written in this region." }),
  reverse: flag.openapi({ description: "Lists the keys in descending order." }),
  service: z.string().openapi({ description: "Only instances of this service." }),
  siblings: flag.openapi({ description: "Returns all concurrent values, not just the winner." }),
  since: z.union([z.int().min(0), z.string()]).openapi({
    description:
      "With ?watch: only versions after this one. For changes: a token of the stream, or `now`. For the audit log: a time. For a document: the state vector of the edits that you have.",
  }),
  shard: z.string().openapi({
    description:
      "A shard of a home, such as `eu.7`. One of its holders responds. For an offer: the number of the shard.",
  }),
  timeoutMs: milliseconds.openapi({ description: "The longest time to wait for other nodes." }),
  to: z.string().openapi({ description: "The id of a member. For a history: the latest time." }),
  ttl: z.string().openapi({
    description:
      "After this time the record expires: 90s, 12h, 30d; `none`: never. Without this parameter, operations don't change when the record expires, and a new record lives as long as the settings of its bucket say.",
  }),
  values: flag.openapi({ description: "Adds the value of each record." }),
  version: z.int().min(0).openapi({ description: "One of the last versions, by its number." }),
  view: z.enum(["record"]).openapi({ description: "Returns everything that is known about the record, as JSON." }),
  w: z.string().openapi({
    description:
      "The nodes that must have the write on disk before the response. `auto` is the default, unless the bucket's policy or the node's settings name another level: this node, and one more of its region if that takes less than 50 ms. Other levels: `node`, a number of owners, `quorum`, `all`, `region:2`, `local-quorum`, `each-region`, `regions:2`, `regions:eu,us`, or the names that Cassandra has for these.",
  }),
  what: z.string().openapi({ description: "Only events with this name, or with names that begin with it and a dot." }),
  who: z.string().openapi({ description: "Only events that this user or token caused." }),
  watch: flag.openapi({ description: "Sends each new version as soon as the cluster has agreed on it." }),
};

export const REQUEST_HEADERS: Readonly<Record<string, z.ZodType>> = {
  Accept: z.string().openapi({ description: "The content type that you want, one of those listed for the response." }),
  "Content-Digest": z.string().openapi({
    description:
      "A hash of the body, such as `sha-256=:BASE64:`. If it doesn't match, the response is 400, and nothing changes.",
  }),
  "Idempotency-Key": z.string().openapi({
    description:
      "A name that you choose for this request. If you repeat the request with the same name, at any node, it is applied once.",
  }),
  "If-Match": z.string().openapi({
    description:
      "Reads or writes only if the record, the file or the version still has this tag. Otherwise the status is 412.",
  }),
  "If-None-Match": z
    .string()
    .openapi({ description: "If the record still has this tag, a read gets 304 and a write gets 412." }),
  "If-Range": z
    .string()
    .openapi({ description: "If the file no longer has this tag, the response is the whole file." }),
  Range: z.string().openapi({ description: "One range of the file, such as `bytes=0-1023`." }),
  "Last-Event-ID": z.string().openapi({ description: "The stream continues after this event." }),
  Prefer: z.string().openapi({
    description:
      "With `return=minimal`, the response omits the new value. This saves much time if the value is large. With `default-level`, a read with `r=session` also meets the default level of its bucket. With `session`, a node starts a change stream or accepts a write only if it has what `Starling-Session` has seen. With `retry-age-ms=N`, a retried write says how long ago it was first sent, so that a node behind a network partition keeps newer values.",
  }),
  "Starling-Context": z.string().openapi({
    description:
      "The token from the response to your read. The write replaces the values that you read; other values remain as siblings of the new one.",
  }),
  "Starling-Seen": z.string().openapi({
    description:
      "A token of /v1/changes, or `none`. The write replaces only values that the stream had sent by then, and those of Starling-Context. A node that is missing some of them responds 504, unless `; late` follows the token.",
  }),
  "Starling-Forward": z.enum(["yes", "no"]).openapi({
    description: "With `no`, a node that isn't the leader responds 307 with the address of the leader.",
  }),
  "Starling-Reason": z
    .string()
    .openapi({ description: "A reason, which is stored with the change: UTF-8, at most 256 characters." }),
  "Starling-Session": z.string().openapi({
    description:
      "The token of your last response. After concurrent requests, send all their tokens, separated by commas, at most 16. The tokens of the next response replace them.",
  }),
};

/** The schema of the parameters or headers that a route takes.
 *  @param names the keys of `described` that the route takes */
export function parametersOf(
  names: readonly string[],
  described: Readonly<Record<string, z.ZodType>>,
  required: readonly string[] = [],
): z.ZodObject {
  const schemaOf = (name: string): z.ZodType => {
    const schema = described[name] ?? z.string();
    return required.includes(name) ? schema : schema.optional();
  };
  return z.object(Object.fromEntries(names.map((name) => [name, schemaOf(name)])));
}

/** The headers that responses may have, with their descriptions. */
export const RESPONSE_HEADERS = {
  "Cache-Control":
    "no-cache: a cache may store the response, but must revalidate it before each use. no-store: the response depends on one session, has a bound on its staleness, has a secret or a file, or goes to a browser that has sent a token.",
  ETag: "The tag of the record; it is equal on all nodes that have the same values. For the configuration: the number of the version.",
  Location: "The address where you can follow the operation, or the address of the leader.",
  "Preference-Applied": "return=minimal: the response omits the new value.",
  "Retry-After": "After how many seconds to try again.",
  "Starling-Bounds": "The bounds of the counter, if there are any: min=0, max=500.",
  "Starling-Conflict": "The id of the record's conflict. The record has other concurrent values besides the winner.",
  "Starling-Context":
    "Send this token with your next write of the key. The write then replaces exactly the values in this response.",
  "Starling-Context-Omitted": "too-large: the token doesn't fit into a header.",
  "Starling-Durable": "How many owners in each region have the write on disk now: eu=1, us=0.",
  "Starling-Expires": "When the returned value expires. The header is absent if it never does.",
  "Starling-Late": "With ?without: the members whose writes the response may miss despite maxStaleness.",
  "Starling-Left-Out":
    "The homes whose buckets are missing from the response, because only nodes of other regions serve them.",
  "Starling-Node":
    "The node that responded. While the node that you called is still catching up, this is another node.",
  "Starling-Region": "The region of that node.",
  "Starling-Clock": "For a `device`: the time of this node, in milliseconds since 1970.",
  "Starling-Caller":
    "For a `device`: the caller's name, percent-encoded. Marks and idempotency keys are scoped to this name.",
  "Starling-Ids": "For a `device`: the stream names values. The header changes when the bucket moves.",
  "Starling-Rights": "For a `device`: it changes when the caller may read other keys.",
  "Starling-Value-Bytes-Max": "For a `device`: the size of the largest value that this node takes.",
  "Starling-Request-Id": "The id of the request. The log of the node has it, too.",
  "Starling-Session":
    "Send this token with your next request. With r=session, any node then shows you your own writes. In a cluster with homes it may be a list of up to 4 tokens.",
  "Starling-Session-Omitted": "too-large: continue to use the tokens that you have.",
  "Starling-Shard-Map":
    "The version of the bucket's shard map, if clients can route its keys: see GET /v1/buckets/{bucket}/shards.",
  "Starling-Staleness":
    "How old this node's data can be, in ms: the node provably has every earlier write of every owner. `unknown` until all owners have reported to it.",
  "Starling-Type": `The type of the value: ${BUCKET_TYPES.join(", ")}.`,
} as const;
export type ResponseHeader = keyof typeof RESPONSE_HEADERS;
