import type { Cell, Content, Dot } from "../../../crdt/index.ts";
import { documentValue, dotKey, ENGINES, parseDotKey } from "../../../crdt/index.ts";
import { EVERYWHERE } from "../../cluster/placement/shard-map.ts";
import { keyHashOfConflict } from "../../core/conflicts/conflict.ts";
import { bringBack, UNDOES } from "../../core/conflicts/undo.ts";
import { fromBase64Url, fromUtf8, toBase64Url } from "../../kernel/bytes.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import type { ClientWrite, JournalEntry, ReadResult } from "../../replica/api.ts";
import { RefusedItem, readJournalRecord } from "../../replica/api.ts";
import { inspectDocument } from "../../replica/documents/inspect.ts";
import type { JournalRecord, RowKey } from "../../storage/store.ts";
import { defaultLevelOf } from "../consistency/default-level.ts";
import { mustBeReadable } from "../consistency/readiness.ts";
import type { Context } from "../context.ts";
import { writeAllWithFiles } from "../files/file-writes.ts";
import { checkReason } from "../keys.ts";
import type { LocalShard } from "../local-shard.ts";
import { shownIn, tryJudged } from "../records/dry-run.ts";
import { dotView } from "../records/views.ts";
import { judgedBy, judgeOf } from "../rules/judge.ts";
import { wroteOf } from "../shard/write-position.ts";
import { bareId } from "../tokens/conflict-ids.ts";
import { isObject, member, parseJson, type View } from "../values/json.ts";
import { rfc3339 } from "../values/rfc3339.ts";
import { cellView } from "../values/typed-values.ts";
import { noteAct, type Outcome } from "./open-conflict.ts";
import { takenHasNoUndo, takenView } from "./taken.ts";

// Undoes the resolution of a conflict with a compensating write. The journal keeps the values that the resolution removed.

/** How many of a key's journal records are searched for a resolution, from the newest one back. */
const RECORDS_OF_KEY = 500;
/** How many journal records of all keys are searched, if the record was deleted since and its key is therefore unknown. */
const RECORDS_OF_ALL = 10_000;
/** The most lost values that a response includes. */
const SHOWN_MAX = 100;

interface Settled {
  readonly key: RowKey;
  readonly record: Pick<JournalRecord, "seq" | "atMs" | "body">;
  readonly entry: JournalEntry;
}

/** Finds the journal record of a write that resolved the conflict, or a part of it. Null if this node's journal has none. */
async function findSettled(local: LocalShard, named: string): Promise<Settled | null> {
  const id = bareId(named);
  const row = await local.replica.findByHash(keyHashOfConflict(id));
  const [key, limit] = row ? [{ bucket: row.bucket, key: row.key }, RECORDS_OF_KEY] : [undefined, RECORDS_OF_ALL];
  for await (const record of local.replica.journal({ limit, ...(key && { key }) })) {
    // Most records are about other conflicts: searching their text costs less than decoding them.
    if (!fromUtf8(record.body).includes(id)) continue;
    const entry = readJournalRecord(record);
    if (entry.before === id && (entry.event === "taken" || entry.lost.length + entry.dropped > 0))
      return { key: { bucket: record.bucket, key: record.key }, record, entry };
  }
  return null;
}

function unknownResolution(): ProblemError {
  return new ProblemError(
    "unknown",
    "this node has no record that this conflict was resolved: it is still open, or was resolved more than 7 days ago",
  );
}

/** The write that resolved a conflict, and the values that it removed. */
export async function getSettled(local: LocalShard, context: Context, id: string): Promise<View> {
  const found = await findSettled(local, id);
  if (!found || !context.caller.mayRecord("read", found.key.bucket, found.key.key)) throw unknownResolution();
  const { key, record, entry } = found;
  return {
    id,
    ...key,
    event: entry.event,
    time: rfc3339(record.atMs),
    by: entry.by && { author: entry.by.author, reason: entry.by.reason, time: rfc3339(entry.by.hlcMs) },
    lost: entry.lost.slice(0, SHOWN_MAX).map((cell) => ({
      ...dotView(local, cell.dot, cell.stamp),
      path: cell.path,
      ...cellView(cell),
    })),
    values: entry.lost.length + entry.dropped,
    kept: entry.dropped === 0 && entry.event !== "taken",
    taken: takenView(local, entry),
    record: toBase64Url(record.body),
  };
}

/** Fetches the record from another node. A node that received the resolution before the values has no record of it, but others do. */
async function fetchFromOthers(local: LocalShard, id: string): Promise<Settled | null> {
  // For a shard of a home, the node that received the client's request already tries each holder in turn.
  if (local.shard.number !== EVERYWHERE.number) return null;
  const headers = { "starling-forward": "no" };
  const response = await local.others.read({ target: `/v1/conflicts/${encodeURIComponent(id)}/settled`, headers });
  if (response?.status !== 200 || response.body === null) return null;
  const json = parseJson(response.body);
  if (!isObject(json)) return null;
  const [bucket, key, record] = ["bucket", "key", "record"].map((name) => member(json, name));
  if (typeof bucket !== "string" || typeof key !== "string" || typeof record !== "string") return null;
  const body = { seq: 0, atMs: 0, body: fromBase64Url(record) };
  return { key: { bucket, key }, record: body, entry: readJournalRecord(body) };
}

export interface UndoRequest {
  readonly id: string;
  readonly isDryRun?: boolean;
}

/** Restores the values that were removed when a conflict was resolved, with an ordinary write. They replace the resolution's own value
 *  if the record still has it, and become concurrent with anything written since. */
export async function undoSettling(
  local: LocalShard,
  context: Context,
  { id, isDryRun }: UndoRequest,
): Promise<Outcome> {
  const why = context.reason;
  const reasonPrefix = UNDOES + id;
  const reason = checkReason(why === undefined ? reasonPrefix : `${reasonPrefix}: ${why}`);
  await mustBeReadable(local);
  const settled = (await findSettled(local, id)) ?? (await fetchFromOthers(local, id));
  if (!settled || !context.caller.mayRecord("read", settled.key.bucket, settled.key.key)) throw unknownResolution();
  context.caller.mustRecord("resolve", settled.key.bucket, settled.key.key);
  const { key, entry } = settled;
  if (entry.event === "taken") throw takenHasNoUndo();
  if (entry.dropped > 0)
    throw new ProblemError(
      "not-kept",
      `${entry.dropped} of the removed values were too large to be kept, so they can't be restored`,
    );
  const lost = unexpired(entry, local.replica.ends.nowMs());
  const read = { ...key, ...(await local.replica.read(key)) };
  const replaced = entry.added.filter((dot) => [...read.row.cells.values()].some((cell) => dotKey(cell.dot) === dot));
  const writes = await restoringWrites(local, read, { ...entry, lost }, replaced.map(parseDotKey));
  const view = { ...key, undone: id, values: lost.length, place: replaced.length > 0 ? "instead" : "beside" };
  const guard = ({ cells }: ReadResult["row"]): void => {
    if ([...cells.values()].some(({ stamp }) => stamp.reason?.startsWith(reasonPrefix)))
      throw new ProblemError("undone-already", "the values have already been restored: see the record's conflict");
  };
  const judge = judgeOf(local, context.caller, key, "resolve");
  if (isDryRun) {
    guard(read.row);
    const after = tryJudged(local, read, writes, judge);
    return { view: { ...view, dryRun: true, shown: shownIn(local, key, after) } };
  }
  const confirm = defaultLevelOf(local, key.bucket);
  const results = await writeAllWithFiles(
    local,
    context,
    writes.map(({ ops, dots, life }, i) => ({
      ...key,
      ops,
      seen: { dots },
      ...life,
      author: context.caller.name,
      requestId: context.requestId,
      reason,
      settles: true,
      ...judgedBy(judge),
      ...(i === 0 && { guard }),
    })),
    // Validation may refuse any of these writes, and a partial undo must not remain.
    judge !== undefined && writes.length > 1,
  );
  const failed = results.find((result) => result instanceof Error);
  if (failed) throw failed instanceof RefusedItem ? failed.refusal : failed;
  for (const { ops } of writes)
    for (const op of ops)
      if ("back" in op)
        for (const content of op.back) if (content.kind === "document") local.documents.show(key, content);
  noteAct(local, context, "conflict.undone", { conflicts: [{ id, ...key }] });
  const result = results.at(-1);
  if (!result || result instanceof Error) throw unknownResolution();
  await confirm([wroteOf(result)]);
  const recordView = local.writtenViewOf(key, result);
  const shown = shownIn(local, key, result.row);
  return { view: { ...view, shown, conflict: recordView?.conflict ?? null }, written: { key, result, recordView } };
}

/** Expired values are not restored. */
function unexpired({ lost, endMs }: JournalEntry, nowMs: number): readonly Cell[] {
  const left = lost.filter(({ dot }) => (endMs.get(dotKey(dot)) ?? Number.POSITIVE_INFINITY) > nowMs);
  if (left.length > 0 || lost.length === 0) return left;
  const lastMs = [...endMs.values()].reduce((a, b) => Math.max(a, b));
  throw new ProblemError(
    "not-kept",
    `the removed values can't be restored, because they expired at ${rfc3339(lastMs)}`,
  );
}

interface RestoringWrite {
  readonly ops: ClientWrite["ops"];
  readonly dots: readonly Dot[];
  readonly life: Pick<ClientWrite, "life" | "repeats">;
}

/** Builds the writes that restore values with their expiry times. Documents come first, each in its own write that removes nothing:
 *  anything that such a write removed would become part of the document's value. */
async function restoringWrites(
  local: LocalShard,
  read: RowKey & ReadResult,
  { lost, endMs }: Pick<JournalEntry, "lost" | "endMs">,
  replaced: readonly Dot[],
): Promise<RestoringWrite[]> {
  const cellsByExpiry = new Map<number | undefined, Cell[]>();
  for (const cell of lost) {
    const untilMs = endMs.get(dotKey(cell.dot));
    const cells = cellsByExpiry.get(untilMs);
    if (cells) cells.push(cell);
    else cellsByExpiry.set(untilMs, [cell]);
  }
  // If a later write has replaced the resolution, the restored values are the newest ones.
  const policy = replaced.length > 0 ? local.policies.of(read.bucket, read.key) : undefined;
  const [documents, others]: [RestoringWrite[], RestoringWrite[]] = [[], []];
  for (const [untilMs, cells] of cellsByExpiry) {
    const life = { life: untilMs === undefined ? null : { untilMs }, repeats: cells };
    for (const engine of ENGINES) {
      const edits = cells.filter(({ content }) => content.kind === "document" && content.engine === engine);
      if (edits.length === 0) continue;
      documents.push({ ops: [{ path: [], back: [await restoredDocument(local, read, edits)] }], dots: [], life });
    }
    const ops = bringBack(cells, policy);
    if (ops.length > 0) others.push({ ops, dots: [], life });
  }
  if (replaced.length === 0) return [...documents, ...others];
  const [first = { ops: [], life: {} }, ...rest] = others;
  return [...documents, { ...first, ops: [{ path: [], removeAll: true }, ...first.ops], dots: replaced }, ...rest];
}

/** All of a removed document, as one edit. */
async function restoredDocument(local: LocalShard, key: RowKey, cells: readonly Cell[]): Promise<Content> {
  const [first] = cells;
  const dots = cells.map(({ dot }) => dot);
  const { parts, missing } = documentValue(dots, await local.replica.documents.all(key));
  if (first?.content.kind !== "document" || missing.length > 0)
    throw new ProblemError(
      "not-kept",
      "the removed document can't be restored: its edits are kept only as long as replication.history says",
    );
  const { engine } = first.content;
  const update = await inspectDocument(local.documents, engine, parts, (doc) => doc.encode());
  return { kind: "document", engine, update: update ?? new Uint8Array(0) };
}
