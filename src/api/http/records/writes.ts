import {
  type Ack,
  ackOf,
  type PartitionSeen,
  parseTtlMs,
  type SeenClaim,
  type Write,
  type Written,
} from "../../../db/api.ts";
import { InputError } from "../../../kernel/assert.ts";
import type { ProblemError } from "../../../kernel/problem-error.ts";
import type { BufferedResponse } from "../../../runtime/env/env.ts";
import type { RowKey } from "../../../storage/store.ts";
import { checkParameters, type HttpRequest, parseQuery, type Query } from "../../listener/request.ts";
import {
  type Api,
  addContext,
  addSessionState,
  addSummary,
  baseHeaders,
  type HeaderMap,
  jsonResponse,
  problemAnswer,
} from "../handler/api.ts";
import { contextOf, MINIMAL } from "../request/context.ts";
import { sendValue } from "./kv-read.ts";

// Shared by the write handlers: parses a write's headers and parameters, and builds its response. Also serves receipts.

export const WRITE_PARAMETERS = ["key64", "w", "timeoutMs"];
/** The parameters of writes that leave a record. */
export const VALUE_PARAMETERS: readonly string[] = [...WRITE_PARAMETERS, "ttl"];

/** Refuses `Starling-Seen` where it has no effect. If it were ignored, the write might replace what its writer never saw. */
export function refuseClaim({ headers }: HttpRequest): void {
  if (headers.has("starling-seen"))
    throw new InputError(
      "seen-not-offered",
      "this call takes no Starling-Seen: writes of a key and operations do, and a batch names the token in `seen`",
    );
}

/** Refuses single-record precondition headers in a request that doesn't support them. If they were ignored, the request would replace
 *  values that the client meant to keep.
 *  @param instead the alternative that the error suggests */
export function refuseConditions({ headers }: HttpRequest, instead: string): void {
  const name = ["If-Match", "If-None-Match", "Starling-Context"].find((header) => headers.has(header.toLowerCase()));
  if (name) throw new InputError("precondition-not-offered", `this call takes no ${name}: ${instead}`);
}

/** Refuses a request with an Idempotency-Key. The client relies on the key: if the key were ignored, an increment might be applied
 *  twice. */
export function refuseIdempotencyKey({ headers }: HttpRequest): void {
  if (headers.get("idempotency-key") !== null)
    throw new InputError(
      "idempotency-not-offered",
      "this call takes no Idempotency-Key: writes of a key, operations, batches and imports do",
    );
}

/** Reads the headers and parameters of a write. */
export function writeOf(
  { headers }: HttpRequest,
  { bucket, key }: RowKey,
  query: Query,
  change: Write["change"] = [],
  returnsValue = false,
): Write {
  const claim = headers.get("starling-seen");
  const ttl = query.get("ttl");
  return {
    bucket,
    key,
    change,
    returnsValue,
    causalContext: headers.get("starling-context") ?? undefined,
    claim: claim === null ? undefined : claimIn(claim),
    ifMatch: headers.get("if-match") ?? undefined,
    ifNoneMatch: headers.get("if-none-match") ?? undefined,
    ttlMs: ttl === undefined ? undefined : ttl === "none" ? null : parseTtlMs(ttl),
  };
}

/** Reads the header `Starling-Seen`: a token or `none`, and perhaps `; late`. */
function claimIn(header: string): SeenClaim {
  const [, token, late] = /^([^\s;]+)\s*(;\s*late)?$/.exec(header) ?? [];
  if (token === undefined)
    throw new InputError("bad-feed", "Starling-Seen is a token of /v1/changes or `none`, perhaps followed by `; late`");
  return { token: token === "none" ? "" : token, isLate: late !== undefined };
}

/** 200 with the new value, 204 without one, or 504 with the headers of the write that was made.
 *  @param offersValue true if the value is omitted only when the client prefers that */
export function sendAck(
  api: Api,
  call: HttpRequest,
  ack: Ack,
  unmet?: ProblemError,
  offersValue = false,
): BufferedResponse {
  const headers = ackHeaders(api, call, ack);
  if (offersValue && ack.record && !ack.value) headers["preference-applied"] = MINIMAL;
  if (unmet) return problemAnswer(api, call, unmet, headers);
  return ack.value ? sendValue(ack.value, headers) : { status: 204, headers, body: null };
}

function ackHeaders(api: Api, call: HttpRequest, ack: Ack): HeaderMap {
  const headers = baseHeaders(api, call);
  headers["starling-request-id"] = ack.requestId;
  if (ack.etag !== null) headers.etag = ack.etag;
  if (ack.record) addSummary(headers, ack.record);
  addContext(headers, ack.context);
  addSessionState(headers, ack);
  headers["starling-durable"] = ack.durable;
  if (ack.isRepeated) headers["idempotent-replayed"] = "true";
  return headers;
}

export function writeHeaders(
  api: Api,
  call: HttpRequest,
  key: RowKey,
  written: Written,
  before: readonly PartitionSeen[],
): HeaderMap {
  return ackHeaders(api, call, ackOf(api, key, written, { requestId: call.id, before }));
}

/** `GET /v1/receipts/{id}`: which owners have a write by now. */
export async function getReceipt(api: Api, call: HttpRequest, id: string): Promise<Response> {
  const query = parseQuery(call.search);
  checkParameters(query, ["timeoutMs"]);
  return jsonResponse(api, call, { ...(await api.db.records.receipt(contextOf(call, query), id)) });
}
