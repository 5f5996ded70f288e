import { BRINGS_VALUES, type DotKey, EMPTY_ROW, type Op, type Row } from "../../../crdt/index.ts";
import { asReadPlainly } from "../../core/conflicts/hidden-values.ts";
import { InputError, present } from "../../kernel/assert.ts";
import { toHex } from "../../kernel/bytes.ts";
import { hasFeature } from "../../kernel/features.ts";
import { failedWith, type Span } from "../../kernel/span.ts";
import type { ClientWrite, WriteResult } from "../../replica/api.ts";
import { NoUniqueRecord, ReplacedRecord, Unavailable } from "../../replica/api.ts";
import type { RowKey } from "../../storage/store.ts";
import { isDurableAtOnce } from "../consistency/durability.ts";
import { isCounting, writeLevel } from "../consistency/levels.ts";
import { mustBeReadable } from "../consistency/readiness.ts";
import { followSession } from "../consistency/write-order.ts";
import type { Context } from "../context.ts";
import type { LocalShard } from "../local-shard.ts";
import { parseTags } from "../tokens/etag.ts";
import { ACKS, type Ack, acknowledge, ackOf, outcomeOf, type RenderAck } from "./ack.ts";
import { writeForClient } from "./client-writes.ts";
import { BY_MAJORITY, catchUpWithMajority } from "./contention.ts";
import { writeDerived } from "./derived-write.ts";
import { mergePatchOps } from "./merge-patch.ts";
import { seenAfter } from "./read-basis.ts";
import { withoutUndone } from "./seen.ts";
import { createUnique } from "./unique-create.ts";
import { requestOf, termsOf, ttlOnlyGuard, type WriteOptions, type WriteTerms, withClaimMet } from "./write-terms.ts";

// Writes one key at its replica: commits once per idempotency key, and then waits for the consistency level.

export interface Write extends WriteOptions {
  /** Operations that are applied as one change, or a JSON merge patch (RFC 7386). */
  readonly change: readonly Op[] | { readonly mergePatch: unknown };
  /** True if the acknowledgement should include the new value. */
  readonly returnsValue?: boolean | undefined;
}

/** The state of one write, passed between the functions of this file. */
interface Writing<T> {
  readonly local: LocalShard;
  readonly context: Context;
  readonly write: Write;
  readonly terms: WriteTerms;
  readonly render: RenderAck<T>;
}

/** May throw before it returns its promise. */
export function writeRecord<T>(local: LocalShard, context: Context, write: Write, render: RenderAck<T>): Promise<T> {
  context.caller.mustRecord("write", write.bucket, write.key);
  const writing = { local, context, write, terms: termsOf(local, context, write), render };
  return followSession(local, context, writing.terms.before, [write])?.then(() => begin(writing)) ?? begin(writing);
}

function begin<T>(writing: Writing<T>): Promise<T> {
  return writing.local.replica.owners.rules.isUnique(writing.write) ? writeUnique(writing) : beginChange(writing);
}

function beginChange<T>(writing: Writing<T>): Promise<T> {
  const { write } = writing;
  const { change } = write;
  if ("mergePatch" in change) return applyPatch(writing, change.mergePatch);
  if (change.length === 0 && write.ttlMs !== undefined) {
    const terms = { ...writing.terms, guard: ttlOnlyGuard(write, writing.terms.guard) };
    return commitWhenReady({ ...writing, terms }, change);
  }
  return write.claim || writing.terms.guard ? commitWhenReady(writing, change) : commit(writing, change);
}

async function commitWhenReady<T>(writing: Writing<T>, ops: readonly Op[]): Promise<T> {
  const { local, context, write } = writing;
  const terms = await withClaimMet(local, context, write, writing.terms);
  if (terms.guard) await mustBeReadable(local);
  return commit({ ...writing, terms }, ops);
}

/** Commits a write, unless the same request was already applied. */
async function commit<T>(writing: Writing<T>, ops: readonly Op[]): Promise<T> {
  const { local, context, write, terms, render } = writing;
  // A cached response may contain a value, so this node must be allowed to serve the bucket.
  local.replica.owners.mustServe(write.bucket);
  const effective = withoutUndone(ops, terms.seen);
  const request = requestOf(write, effective, terms);
  const idempotencyKey = local.idempotency.keyOf(context, terms.author, request);
  if (!idempotencyKey) {
    // The fast path, which most writes take: each extra promise adds about 1 % to the cost of a write.
    if (context.span) return commitTraced(writing, request, context.span);
    const result = await writeForClient(local, context, request);
    const ack = ackFor(writing, result);
    if (isDurableAtOnce(local, terms.awaited, result)) return render(ack);
    return acknowledge(local, terms.awaited, outcomeOf(result, ack), render);
  }
  const outcome = await local.idempotency.once(idempotencyKey, ACKS, async () => {
    const result = await writeForClient(local, context, requestOf(write, effective, terms, idempotencyKey));
    return outcomeOf(result, ackFor(writing, result));
  });
  return acknowledge(local, terms.awaited, outcome, render);
}

/** Like `commit`, for a traced request: each step gets its own span. */
async function commitTraced<T>(writing: Writing<T>, request: ClientWrite, span: Span): Promise<T> {
  const { local, context, render } = writing;
  const { awaited } = writing.terms;
  const committing = span.child("commit");
  const result = await writeForClient(local, context, { ...request, span: committing }).catch(endWithError(committing));
  committing.end();
  const durable = acknowledge(local, awaited, outcomeOf(result, ackFor(writing, result)), (ack, unmet) => ({
    ack,
    unmet,
  }));
  if (!(durable instanceof Promise)) return render(durable.ack);
  const wait = span.child(`wait for w=${awaited.name}`);
  const { ack, unmet } = await durable.catch(endWithError(wait));
  wait.end(unmet ? { "error.type": "504" } : {});
  return render(ack, unmet);
}

function endWithError(span: Span): (error: unknown) => never {
  return (error) => {
    span.end(failedWith(error));
    throw error;
  };
}

function ackFor({ local, write, terms }: Writing<unknown>, result: WriteResult): Ack {
  const view = local.writtenViewOf(write, result);
  const value = write.returnsValue && view ? view.representation : null;
  const { change } = write;
  const { basis } = terms;
  const seen =
    basis && !("mergePatch" in change) ? seenAfter({ ...basis, seen: terms.seen, ops: change }, result) : terms.seen;
  // A writer who is shown the value has seen as much as a reader.
  return ackOf(local, write, { result, recordView: view, seen: value ? "blind" : seen }, terms, value);
}

// ---- unique keys

async function writeUnique<T>(writing: Writing<T>): Promise<T> {
  const { local, write, terms } = writing;
  const needsAbsence = (write.ifNoneMatch && parseTags(write.ifNoneMatch)) === "*" || sawNoRecord(terms.seen);
  const ops = needsAbsence && write.ifMatch === undefined ? creatingOps(writing) : [];
  if (ops.some((op) => "slot" in op && BRINGS_VALUES[op.slot.op])) return create(writing, ops);
  try {
    return await beginChange(writing);
  } catch (error) {
    if (!(error instanceof NoUniqueRecord || error instanceof ReplacedRecord)) throw error;
    // The record that the writer means may not have arrived yet, but a majority has it.
    await catchUpWithMajority(local, write);
    return beginChange(writing);
  }
}

const sawNoRecord = (seen: WriteTerms["seen"]): boolean => seen !== "blind" && "sawNoRecord" in seen;

function creatingOps({ local, write: { bucket, key, change } }: Writing<unknown>): readonly Op[] {
  if (!("mergePatch" in change)) return change;
  const policy = local.policies.of(bucket, key);
  return mergePatchOps(EMPTY_ROW, change.mergePatch, policy, local.config.limits.opsPerRequest).ops;
}

/** The contest replaces the write's condition. It recognizes its request by the idempotency key, so each creation gets one. */
async function create<T>(writing: Writing<T>, ops: readonly Op[]): Promise<T> {
  const { local, context, write, render } = writing;
  const terms = { ...writing.terms, seen: "blind", guard: undefined, basis: undefined, retry: undefined } as const;
  const request = requestOf(write, ops, terms);
  const named = { ...context, idempotencyKey: context.idempotencyKey ?? toHex(local.env.secretBytes(16)) };
  const idempotencyKey = present(local.idempotency.keyOf(named, terms.author, request), "the request has a name");
  local.replica.owners.mustServe(request.bucket);
  await mustBeReadable(local);
  const outcome = await local.idempotency.once(idempotencyKey, ACKS, async () => {
    const result = await createUnique(local, context, { ...request, idempotencyKey });
    return outcomeOf(result, ackFor({ ...writing, terms }, result));
  });
  const awaited = isCounting(terms.awaited.name) ? terms.awaited : writeLevel(local, BY_MAJORITY, write.bucket);
  return acknowledge(local, awaited, outcome, render);
}

// ---- merge patches

async function applyPatch<T>(writing: Writing<T>, patch: unknown): Promise<T> {
  const { local, context, write, render } = writing;
  const terms = await withClaimMet(local, context, write, writing.terms);
  await mustBeReadable(local);
  const outcome = await writeDerived(local, context, write, {
    request: patch,
    write: (named) =>
      patchOnce(local, context, { bucket: write.bucket, key: write.key }, patch, { ...terms, ...named }),
    kind: ACKS,
    answer: (result) => ackFor({ ...writing, terms }, result),
  });
  return acknowledge(local, terms.awaited, outcome, render);
}

/** A merge patch is computed from the record that was read. If another write came in between, the transaction refuses the patch, and it
 *  is recomputed. More tries mean fewer 503s for a key that changes often, but each try costs a read. */
const PATCH_TRIES = 8;

async function patchOnce(
  local: LocalShard,
  context: Context,
  key: RowKey,
  patch: unknown,
  terms: WriteTerms & Pick<ClientWrite, "idempotencyKey">,
): Promise<WriteResult> {
  const { idempotencyKey } = terms;
  for (let attempt = 0; attempt < PATCH_TRIES; attempt++) {
    const { row } = await local.replica.read(key);
    const policy = local.policies.of(key.bucket, key.key);
    const { ops, merges, unseen, hasOwnValues } = mergePatchOps(row, patch, policy, local.config.limits.opsPerRequest);
    const guard = (now: Row, alike?: Iterable<Row>): void => {
      if (!sameDots(row, now)) throw new RowChanged();
      terms.guard?.(now, alike);
    };
    try {
      const read = terms.basis?.keepsHidden ? asReadPlainly(row, policy) : row;
      const seen = terms.seen === "blind" && unseen.size > 0 ? allBut(read, unseen) : terms.seen;
      const life = terms.life === undefined ? "kept" : terms.life;
      // A patch of a register writes the whole value, but is an operation on the record, also if it has a TTL.
      const request: ClientWrite = {
        ...requestOf(key, ops, { ...terms, seen, guard, life }),
        continuesRecord: true,
        ...(merges.length > 0 && hasFeature(local.plane.state, "mergedPatches") && { patched: merges }),
      };
      return await writeForClient(
        local,
        context,
        idempotencyKey ? { ...request, idempotencyKey, ...(hasOwnValues && { hasOwnValues }) } : request,
      );
    } catch (error) {
      if (!(error instanceof RowChanged)) throw error; // only a row that changed meanwhile is worth another try
    }
  }
  throw new Unavailable("contended", "this key changes faster than it can be patched: try again, or use operations");
}

function allBut({ cells }: Row, unseen: ReadonlySet<DotKey>): WriteTerms["seen"] {
  return { dots: [...cells].filter(([key]) => !unseen.has(key)).map(([, { dot }]) => dot) };
}

class RowChanged extends InputError {
  constructor() {
    super("contended", "the record changed while it was patched");
  }
}

function sameDots(a: Row, b: Row): boolean {
  return a.cells.size === b.cells.size && [...a.cells.keys()].every((dot) => b.cells.has(dot));
}
