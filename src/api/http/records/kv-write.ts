import type { DotKey, Op, Row } from "../../../../crdt/index.ts";
import { InputError } from "../../../core/kernel/assert.ts";
import { failedWith, type Span } from "../../../core/kernel/span.ts";
import { isDurableAtOnce } from "../../../db/consistency/durability.ts";
import { mustBeReadable } from "../../../db/consistency/readiness.ts";
import { wroteOf } from "../../../db/consistency/write-position.ts";
import { mergePatchOps } from "../../../db/records/merge-patch.ts";
import { withoutUndone } from "../../../db/records/seen.ts";
import { opsFrom, tooManyOps } from "../../../db/values/ops.ts";
import { check } from "../../../db/values/validate.ts";
import { BYTES_TYPE, checkContentType } from "../../../db/values/values.ts";
import type { WriteRequest, WriteResult } from "../../../replica/api.ts";
import { Unavailable } from "../../../replica/api.ts";
import type { BufferedResponse } from "../../../runtime/env/env.ts";
import type { RowKey } from "../../../storage/store.ts";
import type { Api } from "../handler/api.ts";
import { opsSchema } from "../handler/op-schemas.ts";
import { bodyAtHand, checkType, readBody, readJson, readList } from "../request/body.ts";
import { contextOf } from "../request/context.ts";
import { MINIMAL, wantsMinimal } from "../request/prefer.ts";
import { checkParameters, type HttpRequest, type Query } from "../request/request.ts";
import { whenDurable } from "./durable.ts";
import { sendValue } from "./kv-read.ts";
import { writeMadeHere } from "./named.ts";
import {
  requestOf,
  VALUE_PARAMETERS,
  WRITE_PARAMETERS,
  type WriteTerms,
  withClaimMet,
  writeHeaders,
  writeTerms,
} from "./writes.ts";

export const OPS_TYPE = "application/vnd.starling.ops+json";
export const MERGE_PATCH_TYPE = "application/merge-patch+json";
const ACCEPT_PATCH = `${OPS_TYPE}, ${MERGE_PATCH_TYPE}`;

/** `PUT /v1/kv/{bucket}/{key}`: assigns a register. Body and Content-Type are stored as they are. */
export function putKey(api: Api, call: HttpRequest, key: RowKey, query: Query): Promise<BufferedResponse> {
  checkParameters(query, VALUE_PARAMETERS);
  const contentType = checkContentType(call.headers.get("content-type") ?? BYTES_TYPE);
  const assign = (bytes: Uint8Array): Promise<BufferedResponse> =>
    write(api, call, key, query, [{ path: [], slot: { op: "assign", contentType, bytes } }]);
  const limit = {
    bytes: api.config.limits.valueBytes,
    slug: "value-too-large",
    setting: "limits.value_bytes",
  } as const;
  // Most bodies have arrived already, so there is no need to wait for one.
  const atHand = bodyAtHand(call, limit);
  return atHand ? assign(atHand) : readBody(call, limit).then(assign);
}

/** Answers 204 even if there was nothing to delete. */
export function deleteKey(api: Api, call: HttpRequest, key: RowKey, query: Query): Promise<BufferedResponse> {
  checkParameters(query, WRITE_PARAMETERS);
  return write(api, call, key, query, [{ path: [], removeAll: true }]);
}

function write(
  api: Api,
  call: HttpRequest,
  key: RowKey,
  query: Query,
  ops: readonly Op[],
  terms = writeTerms(api, call, key, query),
): Promise<BufferedResponse> {
  if (terms.claim !== undefined)
    return withClaimMet(api, call, key, terms).then((met) => write(api, call, key, query, ops, met));
  const answer = (result: WriteResult): BufferedResponse => {
    const facts = api.writtenFactsOf(key, result);
    const written = { result, facts, seen: terms.seen };
    return { status: 204, headers: writeHeaders(api, call, key, written, terms.before), body: null };
  };
  if (!terms.guard) return once(api, call, key, ops, terms, answer);
  return mustBeReadable(api).then(() => once(api, call, key, ops, terms, answer));
}

/** Makes a write, or finds that the same request counted before. Then waits until the write is as durable as the request asks. */
async function once(
  api: Api,
  call: HttpRequest,
  key: RowKey,
  ops: readonly Op[],
  terms: WriteTerms,
  answer: (result: WriteResult) => BufferedResponse,
): Promise<BufferedResponse> {
  // A repeated answer may hold a value, so this node must be allowed to serve the bucket.
  api.replica.owners.mustServe(key.bucket);
  const request = requestOf(key, ops, terms);
  const mark = api.idempotency.markOf(contextOf(call), terms.author, request);
  if (!mark) {
    // The short way, which most writes take: each promise more costs a hundredth of a write.
    if (call.span) return traced(api, call, call.span, request, terms, answer);
    const result = await api.replica.write(request);
    const whole = answer(result);
    if (isDurableAtOnce(api, terms.awaited, result)) return whole;
    return whenDurable(api, call, terms.awaited, wroteOf(result), whole) ?? whole;
  }
  const outcome = await api.idempotency.once(mark, async () => {
    const result = await api.replica.write({ ...request, mark });
    return { answer: answer(result), wrote: wroteOf(result), isRepeated: result.isRepeated };
  });
  return whenDurable(api, call, terms.awaited, outcome.wrote, outcome.answer) ?? outcome.answer;
}

/** The same for a request that is traced: its parts are spans of their own. */
async function traced(
  api: Api,
  call: HttpRequest,
  span: Span,
  request: WriteRequest,
  { awaited }: WriteTerms,
  answer: (result: WriteResult) => BufferedResponse,
): Promise<BufferedResponse> {
  const commit = span.child("commit");
  const result = await api.replica.write({ ...request, span: commit }).catch((error: unknown) => {
    commit.end(failedWith(error));
    throw error;
  });
  commit.end();
  const whole = answer(result);
  const durable = whenDurable(api, call, awaited, wroteOf(result), whole);
  if (!durable) return whole;
  const wait = span.child(`wait for w=${awaited.name}`);
  const final = await durable.catch((error: unknown) => {
    wait.end(failedWith(error));
    throw error;
  });
  wait.end(final.status >= 500 ? { "error.type": String(final.status) } : {});
  return final;
}

/** `PATCH /v1/kv/{bucket}/{key}`. */
export async function patchKey(api: Api, call: HttpRequest, key: RowKey, query: Query): Promise<BufferedResponse> {
  checkParameters(query, VALUE_PARAMETERS);
  const type = checkType(call, [OPS_TYPE, MERGE_PATCH_TYPE], { "accept-patch": ACCEPT_PATCH });
  if (type === OPS_TYPE) return applyOps(api, call, key, query);
  return applyMergePatch(api, call, key, query, await readJson(call, api.config.limits.bodyBytes));
}

/** `POST /v1/ops/{bucket}/{key}`. */
export async function postOps(api: Api, call: HttpRequest, key: RowKey, query: Query): Promise<BufferedResponse> {
  checkParameters(query, VALUE_PARAMETERS);
  checkType(call, ["application/json", OPS_TYPE]);
  return applyOps(api, call, key, query);
}

async function applyOps(api: Api, call: HttpRequest, key: RowKey, query: Query): Promise<BufferedResponse> {
  const { bodyBytes, opsPerRequest } = api.config.limits;
  const body = await readList(call, bodyBytes, opsPerRequest, () => tooManyOps(opsPerRequest));
  const ops = opsFrom(check(opsSchema, body, "bad-op").ops, opsPerRequest);
  const said = writeTerms(api, call, key, query);
  const terms = said.claim === undefined ? said : await withClaimMet(api, call, key, said);
  if (terms.guard) await mustBeReadable(api);
  const kept = withoutUndone(ops, terms.seen);
  return once(api, call, key, kept, terms, (result) => newValue(api, call, key, result, terms));
}

/** The value after the write; 204 if the key is absent now, or if the client doesn't want the value. */
function newValue(api: Api, call: HttpRequest, key: RowKey, result: WriteResult, terms: WriteTerms): BufferedResponse {
  const facts = api.writtenFactsOf(key, result);
  const isShown = facts !== null && !wantsMinimal(call);
  const written = isShown ? { result, facts } : { result, facts, seen: terms.seen };
  const headers = writeHeaders(api, call, key, written, terms.before);
  if (isShown) return sendValue(facts, headers);
  if (facts) headers["preference-applied"] = MINIMAL;
  return { status: 204, headers, body: null };
}

/** A merge patch is made from the record that was read. If another write came in between, the transaction refuses it, and it is
 *  made again. More tries: fewer 503 for a key that changes often; each try costs a read. */
const PATCH_TRIES = 8;

async function applyMergePatch(
  api: Api,
  call: HttpRequest,
  key: RowKey,
  query: Query,
  patch: unknown,
): Promise<BufferedResponse> {
  const terms = await withClaimMet(api, call, key, writeTerms(api, call, key, query));
  await mustBeReadable(api);
  return writeMadeHere(api, call, key, terms, {
    asked: patch,
    write: (named) => patchOnce(api, key, patch, { ...terms, ...named }),
    answer: (result) => newValue(api, call, key, result, terms),
  });
}

async function patchOnce(
  api: Api,
  key: RowKey,
  patch: unknown,
  terms: WriteTerms & Pick<WriteRequest, "mark" | "hasOwnValues">,
): Promise<WriteResult> {
  const { mark, hasOwnValues } = terms;
  for (let attempt = 0; attempt < PATCH_TRIES; attempt++) {
    const { row } = await api.replica.read(key);
    const { ops, unseen } = mergePatchOps(row, patch, ACCEPT_PATCH, api.policies.of(key.bucket, key.key));
    if (ops.length > api.config.limits.opsPerRequest)
      throw new InputError("too-many-ops", `a patch changes at most ${api.config.limits.opsPerRequest} fields`);
    const guard = (now: Row, alike?: Iterable<Row>): void => {
      if (!sameDots(row, now)) throw new Moved();
      terms.guard?.(now, alike);
    };
    try {
      const seen = terms.seen === "blind" && unseen.size > 0 ? allBut(row, unseen) : terms.seen;
      const request = requestOf(key, ops, { life: "kept", ...terms, seen, guard });
      return await api.replica.write(mark ? { ...request, mark, ...(hasOwnValues && { hasOwnValues }) } : request);
    } catch (error) {
      if (!(error instanceof Moved)) throw error; // only a row that changed meanwhile is worth another try
    }
  }
  throw new Unavailable("contended", "this key changes faster than it can be patched: try again, or use operations");
}

function allBut({ cells }: Row, unseen: ReadonlySet<DotKey>): WriteTerms["seen"] {
  return { dots: [...cells].filter(([key]) => !unseen.has(key)).map(([, { dot }]) => dot) };
}

class Moved extends InputError {
  constructor() {
    super("contended", "the record changed while it was patched");
  }
}

function sameDots(a: Row, b: Row): boolean {
  return a.cells.size === b.cells.size && [...a.cells.keys()].every((dot) => b.cells.has(dot));
}
