import { z } from "zod";
import { ENGINES } from "../../../crdt/index.ts";
import { fromBase64Url } from "../../core/kernel/bytes.ts";
import type { EngineName } from "../../replica/documents/engine.ts";
import { parseBody } from "../../runtime/transport/frames.ts";
import { LinkError } from "../../runtime/transport/link.ts";
import type { RowKey } from "../../storage/store.ts";
import { mustBeReadable } from "../consistency/readiness.ts";
import { type Ack, ackOrThrow } from "../records/ack.ts";
import { ACK_FORM, KEY_FORM, readForm, VIEW_FORM, WRITE_OPTIONS, withBytes } from "../records/codecs.ts";
import type { ShardOp } from "../router/shard-op.ts";
import { asIs, type JsonForm, jsonCodec, jsonIn } from "../router/wire.ts";
import type { View } from "../values/json.ts";
import { eventsOf } from "./events.ts";
import { type EditsQuery, listEdits, type Undo, undoEdits } from "./history.ts";
import { type Absent, type DocumentQuery, type DocumentRead, readDocument, type Selection } from "./read.ts";
import { applyUpdate, type EditOptions, type Merged, replaceText } from "./write.ts";

// The operations on documents, with their forms between nodes. Holders know them from feature level 4 on.

export interface ContentQuery extends Omit<DocumentQuery, "select">, Selection {}

export interface Content extends Omit<DocumentRead, "view"> {
  /** The causal context for `replaceText`; null for a document of the past, or if it is too large. */
  readonly context: string | null;
}

export interface Update extends EditOptions {
  readonly engine: EngineName;
  readonly update: Uint8Array;
}

export interface TextReplacement extends EditOptions {
  readonly text: string;
  readonly field?: string | undefined;
}

export interface Undone {
  readonly view: View;
  /** Null if nothing was written. */
  readonly ack: Ack | null;
}

const text = z.string();
const bytes = text.transform(fromBase64Url);
const engine = z.enum(ENGINES);
const form = z.enum(["json", "text", "update"]);
const timeMs = z.number().optional();
const key = z.object({ bucket: text, key: text });
const edit = z.object(WRITE_OPTIONS).omit({ claim: true, ttlMs: true });

const malformed = (): never => {
  throw new LinkError("the holder's answer is malformed");
};

function orAbsent<T extends object>(present: JsonForm<T>): JsonForm<T | Absent> {
  // The read of an absent key has no view.
  const absent = readForm(malformed);
  const either = z.object({ isAbsent: z.boolean(), value: z.unknown() });
  return {
    encode: (value) =>
      "absent" in value
        ? { isAbsent: true, value: absent.encode(value.absent) }
        : { isAbsent: false, value: present.encode(value) },
    decode(json) {
      const { isAbsent, value } = parseBody(either, json);
      return isAbsent ? { absent: absent.decode(value) } : present.decode(value);
    },
  };
}

const taggedContent = withBytes(
  z.object({
    session: text.nullable(),
    dependsOnSession: z.boolean(),
    engine,
    form,
    context: text.nullable(),
    etag: text.nullable(),
    isUnchanged: z.boolean(),
    body: z.union([text, z.tuple([bytes])]).nullable(),
    staleness: text,
  }),
);

/** A body is text or bytes. Bytes stand in a list, to tell them apart. */
const CONTENT_FORM: JsonForm<Content> = {
  encode: ({ body, ...rest }) => taggedContent.encode({ ...rest, body: body instanceof Uint8Array ? [body] : body }),
  decode(json) {
    const { body, ...rest } = taggedContent.decode(json);
    return { ...rest, body: Array.isArray(body) ? body[0] : body };
  },
};

const contentQuery = key.extend({
  atMs: timeMs,
  engines: z.array(engine).exactOptional(),
  ifNoneMatch: text.optional(),
  form,
  field: text.optional(),
  since: bytes.optional(),
});

export const READ: ShardOp<ContentQuery, Content | Absent> = {
  name: "document-read",
  isRead: true,
  codec: jsonCodec(withBytes<ContentQuery>(contentQuery), orAbsent(CONTENT_FORM)),
  async run(local, context, query) {
    await mustBeReadable(local);
    const read = await readDocument(local, context, { ...query, select: () => query });
    if ("absent" in read) return read;
    const { view, ...rest } = read;
    return { ...rest, context: view?.context ?? null };
  },
};

export const UPDATE: ShardOp<Update, Ack | Absent> = {
  name: "document-update",
  isRead: false,
  codec: jsonCodec(withBytes<Update>(edit.extend({ engine, update: bytes })), orAbsent(ACK_FORM)),
  async run(local, context, input) {
    const edited = await applyUpdate(local, context, input, input.engine, input.update);
    return "absent" in edited ? edited : ackOrThrow(edited.ack, edited.unmet);
  },
};

const merged = z.object({ isMerged: z.boolean() });

export const REPLACE_TEXT: ShardOp<TextReplacement, Ack & Merged> = {
  name: "document-replace-text",
  isRead: false,
  codec: jsonCodec<TextReplacement, Ack & Merged>(
    asIs<TextReplacement>(edit.extend({ text, field: text.optional() })),
    {
      encode: ACK_FORM.encode,
      decode: (json) => ({ ...ACK_FORM.decode(json), ...parseBody(merged, json) }),
    },
  ),
  async run(local, context, input) {
    await mustBeReadable(local);
    const { ack, unmet, isMerged } = await replaceText(local, context, input, input.text, input.field);
    return { ...ackOrThrow(ack, unmet), isMerged };
  },
};

const editsQuery = key.extend({
  author: text.optional(),
  region: text.optional(),
  fromMs: timeMs,
  toMs: timeMs,
  limit: z.int(),
  isEach: z.boolean().exactOptional(),
  cursor: text.optional(),
});

export const HISTORY: ShardOp<RowKey & EditsQuery, View> = {
  name: "document-history",
  isRead: true,
  codec: jsonCodec(asIs<RowKey & EditsQuery>(editsQuery), VIEW_FORM),
  async run(local, context, { bucket, key, ...query }) {
    await mustBeReadable(local);
    return listEdits(local, context, { bucket, key }, query);
  },
};

const undo = edit.extend({
  author: text,
  fromMs: z.number(),
  toMs: timeMs,
  reason: text.optional(),
  isDryRun: z.boolean().exactOptional(),
});
const undone = z.object({ view: z.unknown(), ack: z.unknown() });

export const UNDO: ShardOp<EditOptions & Undo, Undone> = {
  name: "document-undo",
  isRead: false,
  codec: jsonCodec<EditOptions & Undo, Undone>(asIs<EditOptions & Undo>(undo), {
    encode: ({ view, ack }) => ({ view: VIEW_FORM.encode(view), ack: ack && ACK_FORM.encode(ack) }),
    decode(json) {
      const { view, ack } = parseBody(undone, json);
      return { view: VIEW_FORM.decode(view), ack: ack === null ? null : ACK_FORM.decode(ack) };
    },
  }),
  async run(local, context, input) {
    await mustBeReadable(local);
    const { view, edited } = await undoEdits(local, context, input, input);
    return { view, ack: edited && ackOrThrow(edited.ack, edited.unmet) };
  },
};

export const EVENTS: ShardOp<RowKey, ReadableStream<Uint8Array>> = {
  name: "document-events",
  isRead: true,
  codec: {
    request: (key) => ({ body: JSON.stringify(KEY_FORM.encode(key)) }),
    input: ({ body }) => KEY_FORM.decode(jsonIn(body)),
    reply: (body) => ({ status: 200, headers: {}, body }),
    output: ({ body }) => (body instanceof Uint8Array ? malformed() : body),
  },
  run: async (local, context, key) => eventsOf(local, context, key),
};
