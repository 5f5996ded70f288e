import type { Row } from "../../../../crdt/index.ts";
import { COPIES_LEVEL, dotKey, hasCounterOf } from "../../../../crdt/index.ts";
import { InputError } from "../../../core/kernel/assert.ts";
import { toHex } from "../../../core/kernel/bytes.ts";
import { needsLevel } from "../../../core/metadata/state.ts";
import { isReadable, mustBeReadable } from "../../../db/consistency/readiness.ts";
import { wroteOf } from "../../../db/consistency/write-position.ts";
import { checkBucket, checkKey } from "../../../db/keys.ts";
import { mustBeTogether } from "../../../db/records/colocation.ts";
import { check } from "../../../db/values/validate.ts";
import { integerFrom } from "../../../db/values/values.ts";
import {
  type ReadResult,
  RefusedItem,
  Unavailable,
  type WriteRequest,
  type WriteResult,
} from "../../../replica/api.ts";
import { ending, firstShare, type Hold, holdsIn, isKept, taking } from "../../../replica/escrow/hold.ts";
import type { BufferedResponse } from "../../../runtime/env/env.ts";
import type { RowKey } from "../../../storage/store.ts";
import type { Api } from "../handler/api.ts";
import { type HoldJson, holdSchema } from "../handler/schemas.ts";
import { checkType, readJson } from "../request/body.ts";
import { contextOf } from "../request/context.ts";
import { checkParameters, type HttpRequest } from "../request/request.ts";
import { keyOf } from "../request/target.ts";
import { whenDurable } from "./durable.ts";
import { sendValue } from "./kv-read.ts";
import { VALUE_PARAMETERS, WRITE_PARAMETERS, type WriteTerms, writeHeaders, writeTerms } from "./writes.ts";

export const HOLDS = "/v1/holds";

/** `POST /v1/holds/{bucket}/{key}`: takes an amount from a counter with bounds for some time, and stores that in this record; or
 *  keeps the amount for good, or gives it back. */
export async function holds(api: Api, call: HttpRequest): Promise<BufferedResponse> {
  const { key: place, query } = keyOf(call, HOLDS, api.config.limits.keyBytes);
  call.caller.mustRecord("write", place.bucket, place.key);
  checkType(call, ["application/json"]);
  const asked = check(holdSchema, await readJson(call, api.config.limits.bodyBytes), "bad-hold");
  checkParameters(query, asked.op === "take" ? VALUE_PARAMETERS : WRITE_PARAMETERS);
  needsLevel(api.plane.state, COPIES_LEVEL, "holds");
  api.replica.owners.mustServe(place.bucket);
  const terms = writeTerms(api, call, place, query);
  return asked.op === "take"
    ? take(api, call, place, { asked, terms })
    : end(api, call, place, { how: asked.op === "keep" ? "kept" : "given back", terms });
}

// ---- taking

interface Take {
  readonly asked: Extract<HoldJson, { readonly op: "take" }>;
  readonly terms: WriteTerms;
}

async function take(api: Api, call: HttpRequest, place: RowKey, { asked, terms }: Take): Promise<BufferedResponse> {
  const { bucket, key, path = [] } = asked.counter;
  const counter = { bucket: checkBucket(bucket), key: checkKey(key, api.config.limits.keyBytes), path };
  call.caller.mustRecord("write", bucket, key);
  mustBeTogether(api, "a hold and its counter", [place, counter]);
  const by = integerFrom(asked.by ?? 1, "by");
  const { life } = terms;
  if (!life || life === "kept" || !("ttlMs" in life))
    throw new InputError("bad-ttl", "a hold has an end: say when, as in ?ttl=10m");
  const marks = api.idempotency.marksOf(contextOf(call), terms.author, [
    { ...place, ops: asked, life },
    { ...counter, ops: asked, life },
  ]);
  const id = toHex(marks?.[0]?.id ?? api.env.secretBytes(16));
  const outcome = await api.idempotency.once(marks?.[0], async () => {
    const heldFrom = firstShare((await api.replica.read(counter)).row, path);
    const writes = taking(
      place,
      { id, counter, by, heldFrom },
      { ...said(terms), ttlMs: life.ttlMs, guard: mustBeFree },
    );
    const marked = writes.map((write, i) => ({ ...write, ...(marks?.[i] && { mark: marks[i] }) }));
    const [record, taken] = await together(api, marked);
    // The hold has ended before its request was repeated.
    if (record.isRepeated && record.row.cells.size === 0) throw hasEnded();
    const answer = answerOf(api, call, place, terms, taken ? [record, taken] : [record]);
    return { answer, wrote: wroteOf(record), isRepeated: record.isRepeated };
  });
  return whenDurable(api, call, terms.awaited, outcome.wrote, outcome.answer) ?? outcome.answer;
}

function mustBeFree({ cells }: Row): void {
  if (cells.size > 0)
    throw new InputError("key-in-use", "there is a record at this key: a hold needs a key of its own");
}

// ---- ending

interface End {
  readonly how: "kept" | "given back";
  readonly terms: WriteTerms;
}

/** Attempts to end a hold. Other requests may end it at the same time. */
const TRIES = 8;

async function end(api: Api, call: HttpRequest, place: RowKey, { how, terms }: End): Promise<BufferedResponse> {
  for (let attempt = 0; attempt < TRIES; attempt++) {
    const read = await api.replica.read(place);
    const live = holdsIn(read.row).filter(({ isOver }) => !isOver);
    if (live.length === 0 && !isReadable(api)) {
      // This node may lack the hold, or hide it by a clock that it has not compared yet.
      await mustBeReadable(api);
      continue;
    }
    if (live.length === 0) return endedBefore(api, call, place, { how, terms }, read);
    if (how === "given back") await mustHaveCounter(api, live);
    const guard = ({ cells }: Row): void => {
      if (!live.every(({ dots }) => dots.some((dot) => cells.has(dotKey(dot))))) throw new Moved();
    };
    try {
      const writes = ending(place, live, how, { ...said(terms), sha256: api.env.sha256, guard });
      const [record, ...released] = await together(api, writes);
      return await whenWritten(api, call, place, terms, [record, ...released]);
    } catch (error) {
      if (!(error instanceof Moved)) throw error; // the hold changed meanwhile: look at it again
    }
  }
  throw new Unavailable("contended", "this hold changes faster than it can be ended: try again");
}

/** Throws if none of these holds has a counter to give back to. */
async function mustHaveCounter(api: Api, live: readonly Hold[]): Promise<void> {
  for (const { counter, heldFrom } of live)
    if (hasCounterOf((await api.replica.read(counter)).row, counter.path, heldFrom)) return;
  // A node that catches up may lack the counter.
  await mustBeReadable(api);
  throw new InputError(
    "no-bounds",
    "the counter that this hold took from was deleted or begun anew, as by a restore, so the hold can give nothing back: end it with `keep`, and use the counter's own `giveBack`",
  );
}

class Moved extends InputError {
  constructor() {
    super("contended", "the hold was ended meanwhile");
  }
}

/** Answers a request for a hold that has ended. A repetition gets the same answer again; any other request is refused. */
function endedBefore(
  api: Api,
  call: HttpRequest,
  place: RowKey,
  { how, terms }: End,
  read: ReadResult,
): Promise<BufferedResponse> | BufferedResponse {
  const wasKept = isKept(read.row);
  if (how === "kept" && !wasKept) throw hasEnded();
  if (!wasKept && read.row.cells.size > 0 && holdsIn(read.row).length === 0)
    throw new InputError(
      "wrong-type",
      "this record is no hold, so it has nothing to give back. An import or a restore stores a hold as a plain value: use the counter's own `giveBack`",
    );
  if (how === "given back" && wasKept)
    throw new InputError("hold-kept", "this hold was kept: `giveBack` returns to the counter what is free again");
  const { sessionVector: vector } = read;
  return whenWritten(api, call, place, terms, [{ ...read, vector, dots: [], isRepeated: true, stamp: null }]);
}

function hasEnded(): InputError {
  return new InputError(
    "hold-ended",
    "there is no such hold at this node: it has ended or was given back, or it has not arrived here yet",
  );
}

// ---- both

function said({ author, requestId, reason }: WriteTerms): Pick<WriteRequest, "author" | "requestId" | "reason"> {
  return { author, requestId, ...(reason !== undefined && { reason }) };
}

type Results = readonly [WriteResult, ...WriteResult[]];

async function together(api: Api, writes: readonly WriteRequest[]): Promise<Results> {
  const results = await api.replica.writeAll(writes, true);
  for (const result of results) {
    if (result instanceof RefusedItem) throw result.refusal;
    if (result instanceof Error) throw result;
  }
  return results as unknown as Results;
}

/** Answers with the record as it is now. A node that has the record's write has also the writes that count together with it. */
function answerOf(
  api: Api,
  call: HttpRequest,
  place: RowKey,
  { before }: WriteTerms,
  [record, ...others]: Results,
): BufferedResponse {
  const facts = api.writtenFactsOf(place, record);
  const seen = others.map(({ partition, vector }) => ({ partition, vector }));
  const headers = writeHeaders(api, call, place, { result: record, facts }, [...before, ...seen]);
  return facts ? sendValue(facts, headers) : { status: 204, headers, body: null };
}

function whenWritten(
  api: Api,
  call: HttpRequest,
  place: RowKey,
  terms: WriteTerms,
  results: Results,
): Promise<BufferedResponse> | BufferedResponse {
  const answer = answerOf(api, call, place, terms, results);
  return whenDurable(api, call, terms.awaited, wroteOf(results[0]), answer) ?? answer;
}
