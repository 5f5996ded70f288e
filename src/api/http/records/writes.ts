import type { Dot, Op, Row } from "../../../../crdt/index.ts";
import { dotKey } from "../../../../crdt/index.ts";
import { InputError } from "../../../core/kernel/assert.ts";
import { durableAtOnce } from "../../../db/consistency/durability.ts";
import { type WriteLevel, writeLevel } from "../../../db/consistency/levels.ts";
import { sessionOf } from "../../../db/consistency/session.ts";
import { hashOf } from "../../../db/local-shard.ts";
import { claimIn, meetClaim } from "../../../db/records/seen.ts";
import { lifeFrom } from "../../../db/records/ttl.ts";
import { etag, matchesRecord, parseTags, type TagList, tagOfRow, whyTooWeak } from "../../../db/values/etag.ts";
import type { RecordView } from "../../../db/values/record-view.ts";
import type { PartitionSeen, WriteRequest, WriteResult } from "../../../replica/api.ts";
import type { RowKey } from "../../../storage/store.ts";
import { type Api, addContext, addSession, addShown, baseHeaders, type HeaderMap } from "../handler/api.ts";
import { contextOf } from "../request/context.ts";
import { reasonOf } from "../request/reason.ts";
import type { HttpRequest, Query } from "../request/request.ts";

export const WRITE_PARAMETERS = ["key64", "w", "timeoutMs"];
/** The parameters of writes that leave a record. */
export const VALUE_PARAMETERS: readonly string[] = [...WRITE_PARAMETERS, "ttl"];

/** What a request says about its write, besides the operations. */
export interface WriteTerms {
  readonly author: string;
  readonly requestId: string;
  readonly seen: WriteRequest["seen"];
  readonly reason?: string;
  readonly guard?: NonNullable<WriteRequest["guard"]>;
  readonly life?: WriteRequest["life"];
  /** What the session had seen before this write. */
  readonly before: readonly PartitionSeen[];
  readonly awaited: WriteLevel;
  /** The header `Starling-Seen`. Until `withClaimMet` has read it, the writer counts as having seen nothing. */
  readonly claim?: string;
}

/** Reads the headers and parameters of a write. The write doesn't wait for what its session has seen, because behind a network
 *  partition that may take days. To replace values that this node doesn't have yet, a client names them with `Starling-Context`. */
export function writeTerms(api: Api, call: HttpRequest, key: RowKey, query: Query): WriteTerms {
  const { headers } = call;
  const awaited = writeLevel(api, contextOf(call, query), key.bucket);
  const context = headers.get("starling-context");
  const guard = guardOf(api, key, headers.get("if-match"), headers.get("if-none-match"));
  const reason = reasonOf(headers.get("starling-reason"));
  const claim = headers.get("starling-seen");
  const seen: WriteTerms["seen"] =
    claim !== null ? { dots: [] } : context === null ? "blind" : api.tokens.openContext(key, context);
  const ttl = query.get("ttl");
  const life = ttl === undefined ? null : lifeFrom(api, ttl);
  const terms = {
    author: call.caller.name,
    requestId: call.id,
    seen,
    awaited,
    before: sessionOf(api, contextOf(call)),
  };
  if (!life && reason === undefined && !guard && claim === null) return terms;
  const more = { ...(reason !== undefined && { reason }), ...(guard && { guard }), ...(claim !== null && { claim }) };
  return { ...life, ...more, ...terms };
}

/** The terms of a writer that follows changes, once this node has what it saw. */
export async function withClaimMet(api: Api, call: HttpRequest, key: RowKey, all: WriteTerms): Promise<WriteTerms> {
  const { claim, ...terms } = all;
  if (claim === undefined) return all;
  const target = { ...key, context: call.headers.get("starling-context") ?? undefined };
  const [seen = terms.seen] = (await meetClaim(api, call.caller, claimIn(claim), [target])).seen;
  return { ...terms, seen };
}

/** Refuses `Starling-Seen` where it has no effect. If it were ignored, the write might replace what its writer never saw. */
export function refuseClaim({ headers }: HttpRequest): void {
  if (headers.has("starling-seen"))
    throw new InputError(
      "seen-not-offered",
      "this call takes no Starling-Seen: writes of a key and operations do, and a batch names the token in `seen`",
    );
}

/** Refuses a request with an Idempotency-Key. Its sender relies on the key: if the key were ignored, an increment might count
 *  twice. */
export function refuseIdempotencyKey({ headers }: HttpRequest): void {
  if (headers.get("idempotency-key") !== null)
    throw new InputError(
      "idempotency-not-offered",
      "this call takes no Idempotency-Key: writes of a key, operations, batches and imports do",
    );
}

export function requestOf(key: RowKey, ops: readonly Op[], terms: WriteTerms): WriteRequest {
  const { author, requestId, seen, reason, guard, life } = terms;
  const { bucket, key: name } = key;
  if (reason === undefined && !guard && life === undefined) return { bucket, key: name, ops, seen, author, requestId };
  return {
    bucket,
    key: name,
    ops,
    seen,
    author,
    requestId,
    ...(reason !== undefined && { reason }),
    ...(guard && { guard }),
    ...(life !== undefined && { life }),
  };
}

/** Checks `If-Match` and `If-None-Match` against this node's row, inside the write's transaction. */
export function guardOf(
  api: Api,
  key: RowKey,
  ifMatch: string | null,
  ifNoneMatch: string | null,
): WriteRequest["guard"] {
  if (ifMatch === null && ifNoneMatch === null) return undefined;
  const wanted = ifMatch === null ? null : parseTags(ifMatch);
  const unwanted = ifNoneMatch === null ? null : parseTags(ifNoneMatch);
  const marking = { sha256: api.env.sha256, salt: api.config.cluster.salt, keyHash: hashOf(api, key) };
  return (row, alike = []) => {
    const tagOf = (one: Row): string | null => tagOfRow(marking, one, api.policies.of(key.bucket, key.key));
    const tag = tagOf(row);
    let others: (string | null)[] | undefined;
    const isIn = (tags: TagList, comparison: "strong" | "weak"): boolean => {
      if (tag === null || matchesRecord(tags, tag, comparison)) return tag !== null;
      others ??= Array.from(alike, tagOf);
      return others.some((other) => matchesRecord(tags, other, comparison));
    };
    if (wanted !== null && !isIn(wanted, "strong"))
      throw new InputError(
        "precondition-failed",
        tag === null
          ? "If-Match asks for a record, and there is none"
          : (whyTooWeak(wanted) ?? "this node's record is not the one in If-Match: read it again"),
      );
    if (unwanted !== null && isIn(unwanted, "weak"))
      throw new InputError("precondition-failed", "this node's record is one that If-None-Match rules out");
  };
}

/** A write and the facts of its record; `facts` is null if the key is absent now. */
export interface Written {
  readonly result: WriteResult;
  readonly facts: RecordView | null;
  /** What the writer had seen, if the answer doesn't show the record. */
  readonly seen?: WriteRequest["seen"];
}

export function writeHeaders(
  api: Api,
  call: HttpRequest,
  key: RowKey,
  written: Written,
  before: readonly PartitionSeen[],
): HeaderMap {
  const { result, facts } = written;
  const headers = baseHeaders(api, call);
  if (facts) addWritten(headers, facts, tokensOfWriter(api, key, facts, written));
  // The context names the removal itself. If a write with this context reaches a node that lacks the removal, that node knows
  // that the write came later.
  else addContext(headers, api.tokens.contextOfDots(key, result.dots));
  const seen = { partition: result.partition, vector: result.vector };
  addSession(api, headers, before, [seen]);
  headers["starling-durable"] = durableAtOnce(api, result);
  return headers;
}

/** The tokens with which a writer may replace the record. A writer that sent a context knows the values it covers, and the new
 *  value. No answer has shown it any other concurrent values. With a context for all values, or with the record's tag, the next
 *  write would remove them unseen. */
export function tokensOfWriter(
  api: Api,
  key: RowKey,
  facts: RecordView,
  { result, seen = "blind" }: Written,
): { readonly context: string | null; readonly tag: string | null } {
  const known = seen === "blind" ? null : knownDots(result, seen);
  if (known === null || known.length === result.row.cells.size)
    return { context: facts.context, tag: facts.revisedTag };
  return { context: api.tokens.contextOfDots(key, known), tag: null };
}

function knownDots({ row, dots }: WriteResult, seen: Exclude<WriteRequest["seen"], "blind">): Dot[] {
  const known = new Set([...dots, ...("dots" in seen ? seen.dots : [])].map(dotKey));
  const isSeen = (dot: Dot): boolean => known.has(dotKey(dot)) || ("vector" in seen && seen.vector.covers(dot));
  return [...row.cells.values()].map(({ dot }) => dot).filter(isSeen);
}

function addWritten(headers: HeaderMap, facts: RecordView, { context, tag }: ReturnType<typeof tokensOfWriter>): void {
  if (tag !== null) headers.etag = etag(tag, "value");
  addShown(headers, facts);
  addContext(headers, context);
}
