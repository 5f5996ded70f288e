import { dotKey, type Part, type Row, rowDigest } from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";
import { toBase64Url } from "../../kernel/bytes.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import type { WriteResult } from "../../replica/api.ts";
import type { Editor } from "../../replica/documents/edits.ts";
import type { EngineName } from "../../replica/documents/engine.ts";
import type { Room } from "../../replica/documents/room.ts";
import { partsSeen, putText } from "../../replica/documents/server-edits.ts";
import type { RowKey } from "../../storage/store.ts";
import type { Context } from "../context.ts";
import type { LocalShard } from "../local-shard.ts";
import { type Ack, acknowledge, ackOf, outcomeOf, type RenderAck } from "../records/ack.ts";
import { writeDerived } from "../records/derived-write.ts";
import { requestOf, termsOf, type WriteOptions, type WriteTerms } from "../records/write-terms.ts";
import { mustEditDocument } from "../rules/documents.ts";
import type { ResultKind } from "../shard/idempotency.ts";
import { type Absent, absentAt } from "./read.ts";
import { engineAt } from "./stored-document.ts";

// Edits of a document by clients without a socket. They go through the document's room, so that open editors receive them.

/** Edits always merge, so preconditions are refused. */
export type EditOptions = Omit<WriteOptions, "claim" | "ttlMs">;

export interface Edited {
  readonly ack: Ack;
  /** The 504 of an edit that was made, and is not as durable as it should be. */
  readonly unmet: ProblemError | undefined;
}

const asEdited: RenderAck<Edited> = (ack, unmet) => ({ ack, unmet });

/** Applies an update in the library's format. Rejects with 409 `no-base` if it depends on edits that the replica is missing. */
export async function applyUpdate(
  local: LocalShard,
  context: Context,
  options: EditOptions,
  engine: EngineName,
  update: Uint8Array,
): Promise<Edited | Absent> {
  const key = { bucket: options.bucket, key: options.key };
  const terms = editTermsOf(local, context, options);
  const edit = async (room: Room): Promise<WriteResult | null> => {
    try {
      return await room.edit(update, editorOf(terms));
    } catch (error) {
      if (!(error instanceof InputError && error.slug === "no-base")) throw error;
      const stateVector = toBase64Url(await room.inspect((doc) => doc.summary()));
      throw new ProblemError("no-base", error.message, { members: { stateVector } });
    }
  };
  const result = await local.documents.use(key, engine, edit);
  if (result) return acknowledgeEdit(local, key, result, terms);
  const read = await local.replica.read(key);
  // The update contains only edits that the deletion had already seen. Editors that stayed open send such updates.
  if (read.row.cells.size === 0) return absentAt(local, key, read, terms.before);
  return acknowledgeEdit(local, key, null, terms);
}

export interface Merged {
  /** True if the document now contains what others wrote and the writer hasn't seen. The writer gets no context and no tag then. */
  readonly isMerged: boolean;
}

const TEXT_ACKS: ResultKind<Ack & Merged> = { bytesOf: () => 0 };

/** Sets a text by changing only the parts that differ. With a causal context it compares with the text that the client had read. The
 *  replica must be readable. */
export async function replaceText(
  local: LocalShard,
  context: Context,
  options: EditOptions,
  text: string,
  field?: string,
): Promise<Edited & Merged> {
  const key = { bucket: options.bucket, key: options.key };
  const terms = editTermsOf(local, context, options);
  const read = await local.replica.read(key);
  const outcome = await writeDerived(local, context, key, {
    request: [text, field ?? null],
    kind: TEXT_ACKS,
    write: async (named) => {
      const editor = { ...editorOf(terms), ...named };
      const put = (seen?: readonly Part[]): Promise<WriteResult | null> =>
        putText(local.documents, key, engineAt(read) ?? "yjs", { text, seen, field, sha256: local.env.sha256 }, editor);
      const { seen } = terms;
      const result = await (seen === "blind"
        ? put()
        : local.documents.memory.reading(
            () => local.replica.documents.read(key),
            ({ parts }) => parts,
            ({ parts }) => put(partsSeen(parts, seen)),
          ));
      if (result) return result;
      // A request with an idempotency key is stored even if it changed nothing, because the text may differ when the request is retried.
      return named.idempotencyKey
        ? local.replica.write({ ...requestOf(key, [], terms), ...named })
        : asWritten(local, key);
    },
    answer: (result) => {
      const ack = editAckOf(local, key, result, terms);
      if (sawAll(read.row, terms.seen)) return { ...ack, isMerged: false };
      return { ...ack, context: null, etag: null, isMerged: true };
    },
  });
  return { ...(await acknowledge(local, terms.awaited, outcome, asEdited)), isMerged: outcome.answer.isMerged };
}

function sawAll({ cells }: Row, seen: WriteTerms["seen"]): boolean {
  if (seen === "blind") return true;
  const known = new Set("dots" in seen ? seen.dots.map(dotKey) : []);
  return [...cells.values()].every(
    ({ dot }) => known.has(dotKey(dot)) || ("vector" in seen && seen.vector.covers(dot)),
  );
}

/** Also checks the caller's right. */
export function editTermsOf(local: LocalShard, context: Context, options: EditOptions): WriteTerms {
  mustEditDocument(context.caller, options);
  const terms = termsOf(local, context, options);
  if (terms.guard)
    throw new InputError(
      "precondition-not-offered",
      "If-Match and If-None-Match are not supported, because edits of a document merge: send the Starling-Context of your read instead",
    );
  return terms;
}

export function editorOf({ author, requestId, reason }: Pick<WriteTerms, "author" | "requestId" | "reason">): Editor {
  return { author, requestId, ...(reason !== undefined && { reason }) };
}

/** @param result null if the edit changed nothing */
export async function acknowledgeEdit(
  local: LocalShard,
  key: RowKey,
  result: WriteResult | null,
  terms: WriteTerms,
): Promise<Edited> {
  const known = result ?? (await asWritten(local, key));
  return acknowledge(local, terms.awaited, outcomeOf(known, editAckOf(local, key, known, terms)), asEdited);
}

function editAckOf(local: LocalShard, key: RowKey, result: WriteResult, terms: WriteTerms): Ack {
  return ackOf(local, key, { result, recordView: local.writtenViewOf(key, result) }, terms);
}

/** Describes the current document as if it had just been written. */
export async function asWritten({ replica, env, config }: LocalShard, key: RowKey): Promise<WriteResult> {
  const { row, keyHash, partition, sessionVector: vector } = await replica.read(key);
  const digest = rowDigest(env.sha256, config.cluster.salt, keyHash, row);
  return { row, keyHash, digest, partition, dots: [], isRepeated: false, stamp: null, vector };
}
