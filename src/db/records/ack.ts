import type { Dot } from "../../../crdt/index.ts";
import { dotKey, EMPTY_ROW, namedAmong, type Row } from "../../../crdt/index.ts";
import type { ProblemError } from "../../kernel/problem-error.ts";
import type { ClientWrite, WriteResult } from "../../replica/api.ts";
import type { RowKey } from "../../storage/store.ts";
import { durableAtOnce, durableText, holdersText, notMet, waitsFor } from "../consistency/durability.ts";
import type { WriteLevel } from "../consistency/levels.ts";
import { type SessionState, sessionAfter } from "../consistency/session.ts";
import type { LocalShard } from "../local-shard.ts";
import type { Outcome, ResultKind } from "../shard/idempotency.ts";
import { wroteOf } from "../shard/write-position.ts";
import { etag } from "../tokens/etag.ts";
import type { RecordView } from "../values/record-view.ts";
import { type RecordSummary, summaryOf } from "../values/record-view.ts";
import type { Representation } from "../values/representation.ts";
import type { WriteTerms } from "./write-terms.ts";

// The acknowledgement of a write. It is plain data, so that it can be cached for retries of the request, and sent between nodes.

export interface Ack extends SessionState {
  /** The request that made the write. A retry gets the id of the first request while that response is cached. */
  readonly requestId: string;
  /** Null if the key is absent now. */
  readonly record: RecordSummary | null;
  /** Null also if the record has values that the writer has not seen. */
  readonly etag: string | null;
  /** The causal context for the writer's next write; null if it is too large. */
  readonly context: string | null;
  /** The new value, if it was requested. */
  readonly value: Representation | null;
  /** The owners that have the write, by region: `eu=2, us=0`. */
  readonly durable: string;
  /** True if the request had already been applied. */
  readonly isRepeated: boolean;
}

/** Builds a protocol's response from an acknowledgement. It runs in the write's own promise, which saves a promise on the hot path.
 *  @param unmet the 504 for a write that was committed, but did not reach its consistency level */
export type RenderAck<T> = (ack: Ack, unmet?: ProblemError) => T;

/** A caller who gets an acknowledgement can rely on its level. */
export const ackOrThrow: RenderAck<Ack> = (ack, unmet) => {
  if (unmet) throw unmet;
  return ack;
};

export const ACKS: ResultKind<Ack> = { bytesOf: ({ value }) => value?.body.length ?? 0 };

export function ackOf(
  local: LocalShard,
  key: RowKey,
  written: Written,
  { requestId, before }: Pick<WriteTerms, "requestId" | "before">,
  value: Representation | null = null,
): Ack {
  const { result, recordView: view } = written;
  const tokens = view && tokensOfWriter(local, key, view, written);
  return {
    requestId,
    record: view && summaryOf(view),
    etag: tokens?.tag ? etag(tokens.tag, "value") : null,
    // After a removal, the context names the removal itself. If a write with this context reaches a node that has not received the
    // removal, that node knows that the write came later.
    context: tokens ? tokens.context : local.tokens.contexts.ofAbsence(key, result.dots),
    value,
    session: sessionAfter(local, before, [{ partition: result.partition, vector: result.vector }]),
    dependsOnSession: before.length > 0,
    durable: durableAtOnce(local, result),
    isRepeated: false,
  };
}

export function outcomeOf<A>(result: WriteResult, response: A): Outcome<A> {
  return { answer: response, wrote: wroteOf(result), isRepeated: result.isRepeated };
}

/** Waits until the write reaches its consistency level, or until the timeout. */
export function acknowledge<T>(
  local: LocalShard,
  awaited: WriteLevel,
  outcome: Outcome<Ack>,
  render: RenderAck<T>,
): T | Promise<T> {
  const { answer: response, wrote, isRepeated } = outcome;
  if (awaited.level === "auto" && wrote.isNew) {
    const second = local.replica.durability.secondReplica.reach([wrote]);
    if (!second) return render(response);
    return second.then((holders) =>
      render({ ...response, durable: holders ? holdersText(local, holders) : durableText(local, [wrote]) }),
    );
  }
  const waits = waitsFor(local, awaited, [wrote], wrote.isNew);
  // A cached response lists the replicas that had the write back then, so they must be counted again.
  if (!waits && wrote.isNew) return render(response);
  return (waits ?? Promise.resolve(true)).then((isMet) => {
    const ack = { ...response, durable: durableText(local, [wrote]), isRepeated };
    return render(ack, isMet ? undefined : notMet(local, awaited, [wrote]));
  });
}

/** A write and the view of its record; `recordView` is null if the key is absent now. */
export interface Written {
  readonly result: WriteResult;
  readonly recordView: RecordView | null;
  /** What the writer had seen, if the response doesn't include the record. */
  readonly seen?: ClientWrite["seen"];
}

/** The tokens with which a writer may replace the record. A writer that sent a context knows only the values that it covers, and the new
 *  value; no response has shown it other concurrent values. With a context for all values, or with the record's tag, its next write
 *  would remove those values unseen. */
export function tokensOfWriter(
  local: LocalShard,
  key: RowKey,
  view: RecordView,
  { result, seen = "blind" }: Written,
): { readonly context: string | null; readonly tag: string | null } {
  const known = seen === "blind" ? null : knownCells(result, seen);
  if (known === null) return { context: view.context, tag: view.revisedTag };
  if (known.size === result.row.cells.size) return { context: view.contextOfAll, tag: view.revisedTag };
  return { context: local.tokens.contexts.ofCells(key, { ...EMPTY_ROW, cells: known }), tag: null };
}

function knownCells({ row, dots }: WriteResult, seen: Exclude<ClientWrite["seen"], "blind">): Row["cells"] {
  const named = "names" in seen && seen.names ? namedAmong([...row.cells.values()], seen.names, row) : [];
  const known = new Set([...dots, ...("dots" in seen ? seen.dots : []), ...named.map(({ dot }) => dot)].map(dotKey));
  const isSeen = (dot: Dot): boolean => known.has(dotKey(dot)) || ("vector" in seen && seen.vector.covers(dot));
  return new Map([...row.cells].filter(([, { dot }]) => isSeen(dot)));
}
