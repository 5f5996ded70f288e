import type { Row } from "../../../crdt/index.ts";
import { dotKey, hasCounterOf } from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";
import { toHex } from "../../kernel/bytes.ts";
import { type ClientWrite, type ReadResult, RefusedItem, Unavailable, type WriteResult } from "../../replica/api.ts";
import { ending, firstShare, type Hold, holdsIn, isKept, taking } from "../../replica/escrow/hold.ts";
import type { RowKey } from "../../storage/store.ts";
import { isReadable, mustBeReadable } from "../consistency/readiness.ts";
import { catchesUp } from "../consistency/staleness.ts";
import { followSession } from "../consistency/write-order.ts";
import type { Context } from "../context.ts";
import { checkBucket, checkKey } from "../keys.ts";
import type { LocalShard } from "../local-shard.ts";
import { judgedBy, judgeOf } from "../rules/judge.ts";
import type { Outcome } from "../shard/idempotency.ts";
import { wroteOf } from "../shard/write-position.ts";
import { integerFrom } from "../values/values.ts";
import { ACKS, type Ack, acknowledge, ackOf, outcomeOf, type RenderAck } from "./ack.ts";
import { mustBeTogether } from "./colocation.ts";
import { countedBefore } from "./derived-write.ts";
import { termsOf, type WriteOptions, type WriteTerms } from "./write-terms.ts";

// Escrow with a lease. A hold reserves an amount of a bounded counter for some time, and is stored as a separate record. It is later
// kept permanently, or given back.

export type HoldAction =
  | {
      readonly op: "take";
      readonly counter: RowKey & { readonly path?: readonly string[] | undefined };
      /** 1 by default. Beyond 2^53 it is text. */
      readonly by?: number | string | undefined;
    }
  | { readonly op: "keep" | "giveBack" };

/** The key is that of the hold's record. The action `take` requires `ttlMs`. */
export interface HoldRequest extends WriteOptions {
  readonly action: HoldAction;
}

export async function changeHold<T>(
  local: LocalShard,
  context: Context,
  request: HoldRequest,
  render: RenderAck<T>,
): Promise<T> {
  const { bucket, key, action } = request;
  context.caller.mustRecord("write", bucket, key);
  local.replica.owners.mustServe(bucket);
  const options = termsOf(local, context, request);
  const following = followSession(
    local,
    context,
    options.before,
    action.op === "take" ? [request, action.counter] : [request],
  );
  if (following) await following;
  const outcome = await (action.op === "take"
    ? take(local, context, { bucket, key }, { action, options })
    : end(local, context, { bucket, key }, { how: action.op === "keep" ? "kept" : "given back", options }));
  return acknowledge(local, options.awaited, outcome, render);
}

// ---- taking

interface Take {
  readonly action: Extract<HoldAction, { readonly op: "take" }>;
  readonly options: WriteTerms;
}

async function take(
  local: LocalShard,
  context: Context,
  place: RowKey,
  { action, options }: Take,
): Promise<Outcome<Ack>> {
  const { bucket, key, path = [] } = action.counter;
  const counter = { bucket: checkBucket(bucket), key: checkKey(key, local.config.limits.keyBytes), path };
  context.caller.mustRecord("write", bucket, key);
  mustBeTogether(local, "a hold and its counter", [place, counter], context.idempotencyKey);
  const by = integerFrom(action.by ?? 1, "by");
  const { life: lifetime } = options;
  if (!lifetime || lifetime === "kept" || !("ttlMs" in lifetime))
    throw new InputError("bad-ttl", "a hold must expire: give it a TTL, as in ?ttl=10m");
  const idempotencyKeys = local.idempotency.keysOf(context, options.author, [
    { ...place, ops: action, life: lifetime },
    { ...counter, ops: action, life: lifetime },
  ]);
  const id = toHex(idempotencyKeys?.[0]?.id ?? local.env.secretBytes(16));
  return local.idempotency.once(idempotencyKeys?.[0], ACKS, async () => {
    const heldFrom = firstShare((await local.replica.read(counter)).row, path);
    const writes = taking(
      place,
      { id, counter, by, heldFrom },
      { ...attributionOf(options), ttlMs: lifetime.ttlMs, guard: mustBeFree },
    );
    const keyed = writes.map((write, i) => ({
      ...write,
      ...judgedBy(judgeOf(local, context.caller, write)),
      ...(idempotencyKeys?.[i] && { idempotencyKey: idempotencyKeys[i] }),
    }));
    const [record, taken] = await writeAtomically(local, keyed);
    // The hold ended before its request was retried.
    if (record.isRepeated && record.row.cells.size === 0) throw hasEnded();
    return outcomeOf(record, ackFor(local, place, options, taken ? [record, taken] : [record]));
  });
}

function mustBeFree({ cells }: Row): void {
  if (cells.size > 0)
    throw new InputError("key-in-use", "there is a record at this key: a hold needs a key of its own");
}

// ---- ending

interface End {
  readonly how: "kept" | "given back";
  readonly options: WriteTerms;
}

/** Attempts to end a hold. Other requests may end it at the same time. */
const TRIES = 8;

/** Clients may use one idempotency key for a take and for ending the hold. The writes of a take are parts 0 and 1 of that key. */
const PARTS = { kept: 2, "given back": 3 };

async function end(local: LocalShard, context: Context, place: RowKey, { how, options }: End): Promise<Outcome<Ack>> {
  // The key may have a newer hold when the request is retried.
  const idempotencyKey = local.idempotency.keyOf(context, options.author, { ...place, ops: how }, PARTS[how]);
  const named = idempotencyKey && { idempotencyKey, hasOwnValues: true };
  const idle = { ...place, ...attributionOf(options), ...named, ops: [], seen: { dots: [] } };
  for (let attempt = 0; attempt < TRIES; attempt++) {
    const read = await (how === "kept" ? local.replica.read(place) : readAfterArrival(local, place));
    const earlier = idempotencyKey && (await countedBefore(local, idle));
    if (earlier) return ended(local, place, options, [earlier]);
    const live = holdsIn(read.row).filter(({ isOver }) => !isOver);
    if (live.length === 0 && !isReadable(local)) {
      // This node may not have received the hold, or may treat it as expired by a clock that it has not compared with its peers yet.
      await mustBeReadable(local);
      continue;
    }
    if (live.length === 0) {
      mustHaveEnded(read, how);
      const unwritten = { ...read, vector: read.sessionVector, dots: [], isRepeated: true, stamp: null };
      return ended(local, place, options, [idempotencyKey ? await local.replica.write(idle) : unwritten]);
    }
    if (how === "given back") await mustHaveCounter(local, live);
    const guard = ({ cells }: Row): void => {
      if (!live.every(({ dots }) => dots.some((dot) => cells.has(dotKey(dot))))) throw new HoldChanged();
    };
    try {
      const writes = ending(place, live, how, { ...attributionOf(options), sha256: local.env.sha256, guard });
      // The write back to the counter is not checked against rules or schemas, because the hold's expiry would do the same.
      const judged = writes.map((write, at) => (at === 0 ? { ...write, ...named, ...judgedBy(options.judge) } : write));
      const [record, ...released] = await writeAtomically(local, judged);
      return ended(local, place, options, [record, ...released]);
    } catch (error) {
      if (!(error instanceof HoldChanged)) throw error; // the hold changed meanwhile: read it again
    }
  }
  throw new Unavailable("contended", "this hold changes faster than it can be ended: try again");
}

/** A key without a record looks like a hold that has ended, so this waits for the other owners' writes. If an owner is unreachable,
 *  it throws, unless this node has seen a record at that key expire or be deleted. */
async function readAfterArrival({ replica }: LocalShard, place: RowKey): Promise<ReadResult> {
  const first = await replica.read(place);
  if (first.row.cells.size > 0) return first;
  const hasAll = await catchesUp({ replica });
  const read = await replica.read(place);
  if (hasAll || read.row.cells.size > 0 || read.ended || (await replica.deletion(place))) return read;
  throw new Unavailable(
    "catching-up",
    "this node knows no such hold, but a node that it can't reach may have taken it. Nothing was given back: retry later, or at another node",
  );
}

/** Throws if none of these holds has a counter to give back to. */
async function mustHaveCounter(local: LocalShard, live: readonly Hold[]): Promise<void> {
  for (const { counter, heldFrom } of live)
    if (hasCounterOf((await local.replica.read(counter)).row, counter.path, heldFrom)) return;
  // A node that is catching up may not have the counter yet.
  await mustBeReadable(local);
  throw new InputError(
    "no-bounds",
    "the counter that this hold took from was deleted or recreated, for example by a restore, so the hold can give nothing back: end it with `keep`, and use the counter's own `giveBack`",
  );
}

class HoldChanged extends InputError {
  constructor() {
    super("contended", "the hold was ended meanwhile");
  }
}

/** Throws unless the hold has ended in the requested way. */
function mustHaveEnded(read: ReadResult, how: End["how"]): void {
  const wasKept = isKept(read.row);
  if (how === "kept" && !wasKept) throw hasEnded();
  if (!wasKept && read.row.cells.size > 0 && holdsIn(read.row).length === 0)
    throw new InputError(
      "wrong-type",
      "this record is not a hold, so it has nothing to give back. An import or a restore stores a hold as a plain value: use the counter's own `giveBack`",
    );
  if (how === "given back" && wasKept)
    throw new InputError(
      "hold-kept",
      "this hold was already kept: to return the amount, use the counter's own `giveBack`",
    );
}

function hasEnded(): InputError {
  return new InputError(
    "hold-ended",
    "there is no such hold at this node: it has ended or was given back, or it has not arrived here yet",
  );
}

// ---- both

function attributionOf({
  author,
  requestId,
  reason,
}: WriteTerms): Pick<ClientWrite, "author" | "requestId" | "reason"> {
  return { author, requestId, ...(reason !== undefined && { reason }) };
}

type Results = readonly [WriteResult, ...WriteResult[]];

async function writeAtomically(local: LocalShard, writes: readonly ClientWrite[]): Promise<Results> {
  const results = await local.replica.writeAll(writes, true);
  for (const result of results) {
    if (result instanceof RefusedItem) throw result.refusal;
    if (result instanceof Error) throw result;
  }
  return results as unknown as Results;
}

/** Acknowledges with the record's current state. A node that has the record's write also has the writes that are atomic with it. */
function ackFor(
  local: LocalShard,
  place: RowKey,
  { requestId, before }: WriteTerms,
  [record, ...others]: Results,
): Ack {
  const view = local.writtenViewOf(place, record);
  const seen = others.map(({ partition, vector }) => ({ partition, vector }));
  return ackOf(
    local,
    place,
    { result: record, recordView: view },
    { requestId, before: [...before, ...seen] },
    view?.representation,
  );
}

/** Ending a hold twice is not an error, with or without an idempotency key, so the response is never marked as repeated. */
function ended(local: LocalShard, place: RowKey, options: WriteTerms, results: Results): Outcome<Ack> {
  return { answer: ackFor(local, place, options, results), wrote: wroteOf(results[0]), isRepeated: false };
}
