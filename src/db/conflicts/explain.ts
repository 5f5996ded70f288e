import type { Cell, Row, VersionVector } from "../../../crdt/index.ts";
import { boundedIn, dotKey, typesAt } from "../../../crdt/index.ts";
import { explainRow } from "../../core/conflicts/explain.ts";
import { cellsOf } from "../../core/conflicts/projection.ts";
import { toHex } from "../../kernel/bytes.ts";
import { type ReadResult, readJournalRecord } from "../../replica/api.ts";
import type { JournalRecord, RowKey } from "../../storage/store.ts";
import type { Context } from "../context.ts";
import { type LocalShard, vectorView } from "../local-shard.ts";
import { OLD_VALUES_SHARE } from "../records/log-walk.ts";
import { shownDeletion } from "../records/shown-deletion.ts";
import { dotView, policyView } from "../records/views.ts";
import { idIn } from "../tokens/conflict-ids.ts";
import type { View } from "../values/json.ts";
import { rfc3339 } from "../values/rfc3339.ts";
import { cellView } from "../values/typed-values.ts";
import { shownView } from "../values/values.ts";
import { takenView } from "./taken.ts";

// Explains a read: each value of a key with its writer, and why the policy shows or hides it.

const JOURNAL_RECORDS = 20;
/** Dots of one record whose writes are looked up in the log. */
const WRITES_LOOKED_UP = 64;
/** Lost values that are shown of one journal record. */
const LOST_SHOWN = 64;

/** The partition's vector without the earlier runs that have no value in the row. */
function vectorFor({ replica }: LocalShard, { partition, contextVector: vector, row }: ReadResult): VersionVector {
  const [last] = replica.summaries.shorten([{ partition, vector }]);
  const ofRow = [...row.cells.values()].map(({ dot: { actor } }) => [actor, vector.seq(actor)] as const);
  return (last?.vector ?? vector).with(new Map(ofRow));
}

/** Explains a key's current value at this node. */
export async function explainKey(local: LocalShard, context: Context, key: RowKey): Promise<View> {
  let read = await local.replica.read(key);
  let view = local.recordViewOf(key, read);
  if (view?.lacksDocument) ({ read, recordView: view } = await local.loadDocuments(key, { read, recordView: view }));
  const policy = view?.policy ?? local.policies.of(key.bucket, key.key);
  const dots = explainRow(read.row, policy);
  const lookedUp = dots.slice(0, WRITES_LOOKED_UP).map(({ cell }) => cell.dot);
  const requests = await Array.fromAsync(
    local.replica.writes(read.partition, lookedUp),
    ({ entry }) => entry?.requestId,
  );
  const journal = await journalViews(local, key);
  return {
    bucket: key.bucket,
    key: key.key,
    node: local.replica.node,
    partition: read.partition,
    keyHash: toHex(read.keyHash),
    owners: local.replica.owners.all.map(({ id, region }) => ({ node: id, region })),
    policy: policyView({ policy }),
    shown: view && shownView(view.shown),
    type: view ? view.shown.type : null,
    types: [...typesAt(cellsOf(read.row), [])].sort(),
    conflict: view?.conflict ?? null,
    expires: view?.valueExpires,
    dots: dots.map(({ cell, isShown, why }, i) => ({
      ...dotView(local, cell.dot, cell.stamp),
      request: requests[i],
      path: cell.path.length > 0 ? cell.path : undefined,
      ...cellView(cell),
      shown: isShown,
      why,
    })),
    held: heldViews(read.row),
    createdTwice: createdTwiceViews(read.row),
    overdrawn: overdrawnViews(read.row),
    removedBeforeTheyCame: read.row.stubs.size,
    // The vector counts the writes to other keys too.
    vector: context.caller.may("read", key.bucket) ? vectorView(vectorFor(local, read)) : undefined,
    deletion: view ? null : await deletionView(local, key, read.partition),
    journal,
  };
}

/** How far each node may still change each counter with bounds. */
function heldViews(row: Row): View {
  return boundedIn(row).flatMap(({ path, held }) =>
    held.map(({ node, down, up, unopened }) => ({ path, node, down, up, unopened: unopened && true })),
  );
}

/** The counters with bounds in which the initial stocks of concurrent creations add up. */
function createdTwiceViews(row: Row): View | undefined {
  const counters = boundedIn(row).filter(({ openCreations }) => openCreations > 1);
  return counters.length > 0
    ? counters.map(({ path, openCreations }) => ({ path, creations: openCreations }))
    : undefined;
}

function overdrawnViews(row: Row): View | undefined {
  const counters = boundedIn(row).filter(({ excess }) => excess > 0n);
  return counters.length > 0 ? counters.map(({ path, excess }) => ({ path, by: excess })) : undefined;
}

async function deletionView(local: LocalShard, key: RowKey, partition: number): Promise<View> {
  const deletion = await shownDeletion(local, key, partition);
  if (!deletion) return null;
  const { author, node, atMs, reason } = deletion;
  return { author, node, region: local.replica.owners.regions.get(node) ?? null, time: rfc3339(atMs), reason };
}

/** The newest records of the key's journal, as far as their values fit into memory. */
async function journalViews(local: LocalShard, key: RowKey): Promise<View[]> {
  const views: View[] = [];
  let bytes = 0;
  for await (const record of local.replica.journal({ key, limit: JOURNAL_RECORDS })) {
    bytes += record.body.length;
    if (views.length > 0 && bytes > OLD_VALUES_SHARE * local.env.account.bytesMax) break;
    views.push(journalView(local, record));
  }
  return views;
}

function journalView(local: LocalShard, record: JournalRecord): View {
  const entry = readJournalRecord(record);
  const { seq, atMs, event, before, id, lost, by } = entry;
  return {
    seq,
    time: rfc3339(atMs),
    event,
    before: before && idIn(local.shard, before),
    id: id && idIn(local.shard, id),
    by: by && { author: by.author, reason: by.reason, time: rfc3339(by.hlcMs) },
    lost: lost.slice(0, LOST_SHOWN).map((cell) => lostView(local, cell)),
    taken: takenView(local, entry),
  };
}

function lostView(local: LocalShard, cell: Cell): View {
  const { dot, path, content, stamp } = cell;
  const { contentType, value } = cellView(cell);
  const { region, node } = dotView(local, dot, stamp);
  const who = { author: stamp.author, node, region, time: rfc3339(stamp.hlc.ms) };
  return { dot: dotKey(dot), path, kind: content.kind, contentType, value, ...who };
}
