import type { Part } from "../../../crdt/index.ts";
import { compareDots, compareHlc, dotKey, parseDotKey } from "../../../crdt/index.ts";
import { InputError, present } from "../../kernel/assert.ts";
import { nodeOfActor } from "../../kernel/ids.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import {
  isMixed,
  newestFirst,
  type Session,
  sessionsOf,
  undoneIn,
  undoReason,
} from "../../replica/documents/history.ts";
import { inspectDocument } from "../../replica/documents/inspect.ts";
import { findUndo } from "../../replica/documents/server-edits.ts";
import type { RowKey } from "../../storage/store.ts";
import type { Context } from "../context.ts";
import { checkReason } from "../keys.ts";
import type { LocalShard } from "../local-shard.ts";
import { documentJson } from "../shard/document-loader.ts";
import { RawJson, type View } from "../values/json.ts";
import { rfc3339 } from "../values/rfc3339.ts";
import { type StoredDocument, withStoredDocument } from "./stored-document.ts";
import { acknowledgeEdit, type Edited, type EditOptions, editorOf, editTermsOf } from "./write.ts";

// The history of a document, and selective undo. Each stored edit has its author and time, so neither feature needs a separate log.

export interface EditFilter {
  readonly author?: string | undefined;
  readonly region?: string | undefined;
  readonly fromMs?: number | undefined;
  readonly toMs?: number | undefined;
}

export interface EditsQuery extends EditFilter {
  readonly limit: number;
  /** Lists each edit alone. Otherwise the edits by one author at one node form one item until a pause. */
  readonly isEach?: boolean;
  readonly cursor?: string | undefined;
}

export interface Undo {
  readonly author: string;
  readonly fromMs: number;
  /** Absent: now. */
  readonly toMs?: number | undefined;
  readonly reason?: string | undefined;
  readonly isDryRun?: boolean;
}

function withStored<T>(local: LocalShard, key: RowKey, work: (stored: StoredDocument) => Promise<T>): Promise<T> {
  return withStoredDocument(local, key, async (stored) => {
    if (stored) return work(stored);
    throw new ProblemError("unknown", `there is no document ${key.bucket}/${key.key} at this node`);
  });
}

function historyFromMs({ env, config, replica }: LocalShard, { bucket }: RowKey): number {
  return env.clock.wallMs() - replica.owners.rules.historyMsOf(bucket, config.replication.historyMs);
}

function regionOf(local: LocalShard, { dot }: Part): string | null {
  return local.replica.owners.regions.get(nodeOfActor(dot.actor)) ?? null;
}

/** Who edited the document and when, the newest edit first. The replica must be readable. */
export async function listEdits(local: LocalShard, { caller }: Context, key: RowKey, query: EditsQuery): Promise<View> {
  caller.mustRecord("read", key.bucket, key.key);
  const { limit, isEach, cursor } = query;
  const isWanted = wantedBy(local, key, query);
  const scope = `history\0${key.bucket}\0${key.key}`;
  const after = cursor === undefined ? null : local.tokens.cursors.open(scope, cursor);
  return withStored(local, key, async ({ parts, engine, deletion }) => {
    const undone = undoneIn(parts);
    const left = newestFirst(parts).filter((part) => isWanted(part) && (after === null || isAfter(part, after)));
    const sessions = isEach
      ? left.map((part): Session => ({ parts: [part], isUndone: undone.has(part) }))
      : sessionsOf(left, undone);
    const shown = sessions.slice(0, limit);
    const last = sessions.length > shown.length ? shown.at(-1)?.parts.at(-1) : undefined;
    const view: View = {
      bucket: key.bucket,
      key: key.key,
      engine,
      deleted: deletion ? { by: deletion.author, at: rfc3339(deletion.atMs), reason: deletion.reason } : undefined,
      edits: shown.map((session) => sessionView(local, key, session)),
      cursor: last && local.tokens.cursors.issue(scope, cursorPositionOf(last)),
    };
    return view;
  });
}

function wantedBy(local: LocalShard, key: RowKey, filter: EditFilter): (part: Part) => boolean {
  const { author, region, fromMs = Number.NEGATIVE_INFINITY, toMs = Number.POSITIVE_INFINITY } = filter;
  const since = historyFromMs(local, key);
  return (part) =>
    ((author === undefined && region === undefined) || !isMixed(part, since)) &&
    (author === undefined || part.stamp.author === author) &&
    (region === undefined || regionOf(local, part) === region) &&
    part.stamp.hlc.ms >= fromMs &&
    part.sinceMs <= toMs;
}

function cursorPositionOf({ dot, stamp }: Part): string[] {
  return [String(stamp.hlc.ms), String(stamp.hlc.counter), dotKey(dot)];
}

function isAfter({ dot, stamp }: Part, [ms, counter, last]: readonly string[]): boolean {
  const order = compareHlc(stamp.hlc, { ms: Number(ms), counter: Number(counter) });
  return order < 0 || (order === 0 && compareDots(dot, parseDotKey(last ?? "")) < 0);
}

function sessionView(local: LocalShard, key: RowKey, { parts, isUndone }: Session): View {
  const newest = present(parts[0], "a session has an edit");
  const isKnown = !parts.some((part) => isMixed(part, historyFromMs(local, key)));
  const sum = (of: (part: Part) => number): number => parts.reduce((total, part) => total + of(part), 0);
  return {
    // Null if the edits may come from several authors, and are too old to tell.
    author: isKnown ? newest.stamp.author : null,
    node: isKnown ? nodeOfActor(newest.dot.actor) : null,
    region: isKnown ? regionOf(local, newest) : null,
    from: rfc3339(Math.min(...parts.map(({ sinceMs }) => sinceMs))),
    to: rfc3339(newest.stamp.hlc.ms),
    edits: sum(({ edits }) => edits),
    bytes: sum(({ update }) => update.length),
    reason: isKnown ? newest.stamp.reason : undefined,
    undone: isUndone ? true : undefined,
  };
}

/** Reverts the edits of one author in a time span, with a new edit. The replica must be readable.
 *  @returns `edited` is null if nothing was written */
export async function undoEdits(
  local: LocalShard,
  context: Context,
  options: EditOptions,
  request: Undo,
): Promise<{ readonly view: View; readonly edited: Edited | null }> {
  const key = { bucket: options.bucket, key: options.key };
  const writeOptions = editTermsOf(local, context, options);
  const { author, isDryRun, toMs = local.env.clock.wallMs() } = request;
  const fromMs = Math.max(request.fromMs, historyFromMs(local, key));
  if (toMs < historyFromMs(local, key))
    throw new InputError(
      "too-long-ago",
      `the authors of edits are known only from ${rfc3339(historyFromMs(local, key))} on (replication.history, or the bucket's history): older edits can't be undone`,
    );
  const span = [rfc3339(fromMs), rfc3339(toMs)] as const;
  const reason = checkReason(undoReason(author, ...span, request.reason ?? writeOptions.reason));
  const { engine, edits, update, shown } = await withStored(local, key, async ({ engine, parts, deletion }) => {
    if (deletion)
      throw new ProblemError("deleted", `${key.bucket}/${key.key} was deleted: there is nothing to undo in it`);
    const undo = await findUndo(local.documents, engine, parts, { author, fromMs, toMs }, local.env.sha256);
    const json = await inspectDocument(local.documents, engine, parts, async (doc) => {
      if (undo.update) await doc.apply(undo.update);
      return documentJson(doc);
    });
    return { engine, edits: undo.parts.reduce((sum, part) => sum + part.edits, 0), update: undo.update, shown: json };
  });
  const view: View = {
    bucket: key.bucket,
    key: key.key,
    dryRun: isDryRun ? true : undefined,
    author,
    from: span[0],
    to: span[1],
    edits,
    shown: new RawJson(shown),
  };
  if (isDryRun || !update) return { view, edited: null };
  const make = async (): Promise<Uint8Array | null> => update;
  const result = await local.documents.use(key, engine, (room) =>
    room.change(make, editorOf({ ...writeOptions, reason }), update.length),
  );
  return { view, edited: await acknowledgeEdit(local, key, result, writeOptions) };
}
