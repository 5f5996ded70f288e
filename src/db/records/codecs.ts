import { z } from "zod";
import { decodeRow, ENGINES, encodePartialRow, type Op } from "../../../crdt/index.ts";
import type { Shard } from "../../cluster/placement/shard-map.ts";
import { fromBase64Url, toBase64Url } from "../../kernel/bytes.ts";
import { isPreferred } from "../../kernel/prefer-header.ts";
import type { PartitionSeen } from "../../replica/api.ts";
import { parseBody } from "../../runtime/transport/frames.ts";
import type { RowKey } from "../../storage/store.ts";
import type { DurabilityStatus } from "../consistency/durability.ts";
import type { WriteLevel } from "../consistency/levels.ts";
import { seenFrom, seenText } from "../router/fan-out.ts";
import { asIs, type Codec, type JsonForm, jsonCodec } from "../router/wire.ts";
import { RawJson, toJson } from "../values/json.ts";
import type { OpJson } from "../values/ops.ts";
import type { RecordSummary, ViewOf } from "../values/record-view.ts";
import type { Ack } from "./ack.ts";
import type { BatchPart, BatchResult } from "./batch.ts";
import { editSchema, editsSchema } from "./edits/schemas.ts";
import type { Read } from "./read.ts";
import { spreadSchema } from "./receipts.ts";
import type { OfflineTerms } from "./seen.ts";
import type { Write } from "./write.ts";

// The wire format of record operations between nodes: JSON, with bytes in base64 and large integers as text. The calling node has
// validated its client's input, so these schemas only guard the types.

const text = z.string();
const bytes = text.transform(fromBase64Url);
const bigint = text.regex(/^-?\d+$/).transform(BigInt);
const path = z.array(text);
const rowKey = { bucket: text, key: text };

/** Converts a value that may contain bytes and bigints to JSON. `schema` converts it back. */
function withBytes<T>(schema: z.ZodType<T>): JsonForm<T> {
  // A Buffer's `toJSON` runs before the replacer, so this reads the original member.
  function replacer(this: Record<string, unknown>, name: string, value: unknown): unknown {
    const given = this[name];
    if (given instanceof Uint8Array) return toBase64Url(given);
    return typeof value === "bigint" ? String(value) : value;
  }
  return { encode: (value) => JSON.parse(JSON.stringify(value, replacer)), decode: (json) => parseBody(schema, json) };
}

// ---- writes

/** Only the operations of clients. Those that nodes generate, for documents and shares, are never sent this way. */
const slot = z.discriminatedUnion("op", [
  z.strictObject({ op: z.literal("assign"), contentType: text, bytes }),
  z.strictObject({ op: z.literal("increment"), by: bigint, needsBounds: z.boolean().exactOptional() }),
  z.strictObject({ op: z.literal("bound"), value: bigint, min: bigint.nullable(), max: bigint.nullable() }),
  z.strictObject({ op: z.enum(["add", "remove"]), elements: z.array(bytes) }),
  z.strictObject({ op: z.enum(["reset", "enable", "disable", "clear"]) }),
]);
const op: z.ZodType<Op> = z.union([
  z.object({ path, slot, sellAlone: z.literal(true).exactOptional() }),
  z.object({ path, removeAll: z.literal(true), needsMap: z.literal(true).exactOptional() }),
]);

const WRITE_OPTIONS = {
  ...rowKey,
  causalContext: text.optional(),
  claim: z.object({ token: text, isLate: z.boolean() }).optional(),
  ifMatch: text.optional(),
  ifNoneMatch: text.optional(),
  ttlMs: z.number().nullish(),
};
const session = { session: text.nullable(), dependsOnSession: z.boolean() };

const ackJson = z.object({
  ...session,
  requestId: text,
  record: z
    .object({
      type: z.custom<RecordSummary["type"]>(),
      bounds: text.nullable(),
      expires: text.optional(),
      conflict: text.nullable(),
    })
    .transform(({ expires, ...rest }) => ({ ...rest, expires }))
    .nullable(),
  etag: text.nullable(),
  context: text.nullable(),
  value: z
    .object({
      contentType: text,
      isAttachment: z.boolean(),
      length: text,
      body: z.union([text, z.tuple([bytes]).transform(([decoded]) => decoded)]),
    })
    .nullable(),
  durable: text,
  isRepeated: z.boolean(),
});

const ACK_FORM: JsonForm<Ack> = {
  // A value is text or bytes. Bytes are wrapped in a list to tell the two apart.
  encode: ({ value, ...rest }) => ({
    ...rest,
    value: value && { ...value, body: typeof value.body === "string" ? value.body : [toBase64Url(value.body)] },
  }),
  decode: (json) => parseBody(ackJson, json),
};

const change = z.union([z.array(op), z.object({ mergePatch: z.unknown() })]);

export const WRITE_CODEC: Codec<Write, Ack> = jsonCodec(
  withBytes<Write>(z.object({ ...WRITE_OPTIONS, change, returnsValue: z.boolean().optional() })),
  ACK_FORM,
);

// ---- reads

const readJson = z.object({
  ...session,
  key: z.object(rowKey),
  shard: z.object({ home: text, index: z.int(), name: text, number: z.int() }),
  found: z.object({ row: bytes, keyHash: bytes, digest: bytes.optional(), expiresMs: z.number().optional() }),
  documents: z.array(z.tuple([z.enum(ENGINES), text])).optional(),
  absence: z
    .object({
      context: text.nullable(),
      deletion: z.object({ by: text, node: text, at: text, reason: text.optional() }).nullable(),
    })
    .nullable(),
  staleness: text,
  late: z.array(text).optional(),
});

const KEY_FORM: JsonForm<RowKey> = {
  encode: ({ bucket, key }) => ({ bucket, key }),
  decode: (json) => parseBody(z.object(rowKey), json),
};

/** A read is sent as its row, and the calling node builds the view from it.
 *  @param viewsOf builds views with the tokens of a shard */
export function readCodec(viewsOf: (shard: Shard) => ViewOf): Codec<RowKey, Read> {
  return jsonCodec<RowKey, Read>(KEY_FORM, {
    encode: ({ view, found: { row, keyHash, digest }, ...rest }) => ({
      ...rest,
      found: {
        row: toBase64Url(encodePartialRow(row)),
        keyHash: toBase64Url(keyHash),
        digest: digest && toBase64Url(digest),
        // The caller of a read reports only this expiry.
        expiresMs: view?.valueExpires === undefined ? undefined : Date.parse(view.valueExpires),
      },
      documents: view?.documents && [...view.documents],
    }),
    decode(json) {
      const {
        documents,
        found: { row, keyHash, digest, expiresMs },
        ...rest
      } = parseBody(readJson, json);
      const found = { row: decodeRow(row), keyHash, digest, expiresMs };
      const view = rest.absence ? null : viewsOf(rest.shard)(rest.key, found);
      return { ...rest, found, view: view && documents ? view.withDocuments(new Map(documents)) : view };
    },
  });
}

// ---- batches

/** One shard's result for its part of a batch. Partitions are numbered as in tokens. */
export interface PartResult extends Pick<BatchResult, "results" | "isLate"> {
  /** See `BatchOutcome`. */
  readonly refusal?: string | undefined;
  readonly seen: readonly PartitionSeen[];
  readonly waits: readonly {
    readonly level: Pick<WriteLevel, "name" | "timeoutMs">;
    readonly isMet: boolean;
    readonly wrote: readonly PartitionSeen[];
    readonly spread: DurabilityStatus;
  }[];
}

const integer = z.union([z.number(), text]).optional();
const opJson: z.ZodType<OpJson> = z.lazy(() =>
  z.discriminatedUnion("op", [
    z.object({
      op: z.literal("assign"),
      value: z.unknown().optional(),
      $b64: text.optional(),
      contentType: text.optional(),
    }),
    z.strictObject({
      op: z.literal("attach"),
      upload: text,
      size: z.int(),
      type: text,
      name: text.optional(),
      hash: text.optional(),
    }),
    z.object({ op: z.enum(["increment", "decrement", "take", "giveBack"]), by: integer }),
    z.object({ op: z.literal("bound"), value: integer, min: integer, max: integer, sellAlone: z.boolean().optional() }),
    z.object({ op: z.enum(["reset", "enable", "disable", "clear"]) }),
    z.object({ op: z.enum(["add", "remove"]), elements: z.array(z.unknown()) }),
    z.object({ op: z.literal("removeField"), field: text }),
    z.object({ op: z.literal("update"), field: text, ops: z.array(opJson) }),
  ]),
);
const assigned = z.object({ path, ageMs: z.int(), maxAgeMs: z.int().optional(), changed: z.array(path).nullish() });
// A member that is missing here would be dropped on the way to a holder.
const offline = z
  .object({
    revision: text.nullish(),
    expires: text.nullish(),
    sentMs: z.number().nullish(),
    assigned: z.array(assigned).optional(),
  } satisfies Record<keyof OfflineTerms, z.ZodType>)
  .optional();
const itemOptions = {
  ...rowKey,
  context: text.optional(),
  ifMatch: text.optional(),
  ifNoneMatch: text.optional(),
  reason: text.optional(),
};
const item = z.discriminatedUnion("action", [
  z.object({
    action: z.literal("put"),
    ...itemOptions,
    value: z.unknown(),
    contentType: text.optional(),
    ttl: text.optional(),
  }),
  z.object({
    action: z.literal("ops"),
    ...itemOptions,
    ops: z.array(opJson),
    ttl: text.optional(),
    offline,
    edit: editSchema.optional(),
  }),
  z.object({ action: z.literal("delete"), ...itemOptions, offline, edit: editSchema.optional() }),
  z.object({ action: z.literal("get"), ...rowKey }),
]);
const partJson = z.object({
  items: z.array(item),
  numbers: z.array(z.int()),
  valueBytes: z.int(),
  isAtomic: z.boolean().optional(),
  terms: z
    .object({
      seen: text.optional(),
      edits: editsSchema.optional(),
      late: z.boolean().optional(),
    })
    .optional(),
});

const seen = text.transform(seenFrom);
const wait = z.object({
  level: z.object({ name: text, timeoutMs: z.int() }),
  isMet: z.boolean(),
  wrote: seen,
  spread: spreadSchema,
});
const partResultJson = z.object({
  results: z.array(text.transform((json) => new RawJson(json))),
  seen,
  waits: z.array(wait),
  isLate: z.boolean().optional(),
  refusal: text.optional(),
});

const inBody = jsonCodec<BatchPart, PartResult>(asIs<BatchPart>(partJson), {
  encode: (result) => ({
    ...result,
    results: result.results.map(toJson),
    seen: seenText(result.seen),
    waits: result.waits.map((one) => ({ ...one, wrote: seenText(one.wrote) })),
  }),
  decode: (json) => parseBody(partResultJson, json),
});

/** Nodes of 0.2.0 send and expect `isMinimal` as a `Prefer` header. */
export const BATCH_CODEC: Codec<BatchPart, PartResult> = {
  ...inBody,
  request: ({ isMinimal, ...part }) => ({
    ...inBody.request(part),
    headers: isMinimal ? { prefer: "return=minimal" } : {},
  }),
  input: (request) => ({ ...inBody.input(request), isMinimal: isPreferred(request.headers.prefer, "return=minimal") }),
};
