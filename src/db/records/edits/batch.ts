import { AbsentValues, SIDES, VersionVector } from "../../../../crdt/index.ts";
import { InputError, present } from "../../../kernel/assert.ts";
import { utf8 } from "../../../kernel/bytes.ts";
import { markKey } from "../../../kernel/device-mark-keys.ts";
import { fnv1a } from "../../../kernel/hashing.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import { type ClientWrite, type Receipt, RefusedItem, type WriteResult } from "../../../replica/api.ts";
import { mustBeReadable } from "../../consistency/readiness.ts";
import { meetSession, sessionOf } from "../../consistency/session.ts";
import { catchesUp } from "../../consistency/staleness.ts";
import type { Context } from "../../context.ts";
import { checkReason } from "../../keys.ts";
import type { LocalShard } from "../../local-shard.ts";
import {
  awaitedBy,
  type Batch,
  type BatchItem,
  type BatchOutcome,
  refusedWhole,
  tryRequest,
  untilDurable,
} from "../batch.ts";
import { writeAllForClient } from "../client-writes.ts";
import { MARK_TTL_MS, marksOf } from "../device-marks.ts";
import { meetClaim, notHere } from "../seen.ts";
import { type ItemState, requestOfItem } from "./item.ts";
import { outcomeUnknown, ownersInDoubt } from "./late-batch.ts";
import { editMarksOf, hasNumber, type Mark, markOps, reaches, readMark, type TakenEdit } from "./marks.ts";
import { RecordNames } from "./names.ts";
import { refusalFor } from "./refusals.ts";
import type { EditCount, EditsOfDevice, NamedEdit } from "./types.ts";

// Applies a batch of a device's edits atomically, together with the device's mark. Each item is one edit's operations on one record, and
// has its own idempotency receipt. So a device may group its edits differently when it sends them again.

type Item = Extract<BatchItem, { readonly action: "ops" | "delete" }> & { readonly edit: NamedEdit };

type Received = Pick<ItemState, "received" | "vector">;

const UNKNOWN: Received = { received: "unknown", vector: new VersionVector() };

/** Throws InputError unless the batch is atomic, and has only edits of one bucket. */
export function checkEditBatch({ isAtomic, items, terms }: Batch): readonly Item[] {
  const refusal = (rule: string): InputError => new InputError("bad-item", `a batch of a device's edits ${rule}`);
  if (!terms?.edits || terms.seen === undefined) throw refusal("needs edits and seen");
  if (!isAtomic) throw refusal("needs ?atomic");
  if (new Set(items.map(({ bucket }) => bucket)).size !== 1) throw refusal("writes to one bucket");
  if (!items.every(isItem)) throw refusal("has the member edit in each item, and no context");
  if (new Set(items.map(({ edit, key }) => `${edit.id} ${key}`)).size < items.length)
    throw refusal("has each key once in an edit: put its operations on one record into one item");
  return items;
}

function isItem(item: BatchItem): item is Item {
  return "edit" in item && item.edit !== undefined && item.context === undefined;
}

export function isEditBatch({ items, terms }: Batch): boolean {
  return terms?.edits !== undefined || items.some((item) => ("edit" in item && item.edit) || "offline" in item);
}

export async function runEditBatch(local: LocalShard, context: Context, batch: Batch): Promise<BatchOutcome> {
  const items = checkEditBatch(batch);
  const awaited = awaitedBy(local, context, items);
  const before = sessionOf(local, context);
  const writer = new BatchWriter(local, context, batch, items);
  // A node with stale data would not find the mark of an edit that was already applied.
  await mustBeReadable(local);
  if (context.readLevel === "all") await meetSession(local, context, { bucket: writer.bucket });
  const results = await writer.write();
  // The mark is written last, and a node that has it has the whole batch.
  const waits = await untilDurable(
    local,
    awaited,
    results.map(() => items[0] as Item),
    results,
  );
  return { results: items.map(() => ({ status: 204 })), before, seen: results, waits };
}

class BatchWriter {
  readonly bucket: string;
  readonly #local: LocalShard;
  readonly #context: Context;
  readonly #items: readonly Item[];
  readonly #requests: readonly ClientWrite[];
  readonly #terms: { readonly seen: string; readonly edits: EditsOfDevice; readonly isLate: boolean };
  /** The key prefix of the device's marks. */
  readonly #marks: string;
  readonly #arrivalMs: number;
  /** True if the last attempt found that this node is missing edits that the device has seen confirmed. */
  #isMarkBehind = false;

  constructor(local: LocalShard, context: Context, { terms }: Batch, items: readonly Item[]) {
    const edits = present(terms?.edits, "the batch was checked");
    const { queuedWrites } = local.config.limits;
    // After a 503 the device would retry forever. This error makes it send smaller batches.
    if (items.length >= queuedWrites)
      throw new InputError(
        "too-many-items",
        `a batch and its mark are at most ${queuedWrites} writes (limits.queued_writes)`,
      );
    if (context.reason !== undefined) checkReason(context.reason);
    this.#local = local;
    this.#context = context;
    this.#items = items;
    this.#terms = { seen: terms?.seen ?? "", edits, isLate: terms?.late ?? false };
    this.#marks = marksOf(local, context, edits.device);
    this.#arrivalMs = local.env.clock.wallMs();
    this.bucket = present(items[0], "the batch has an item").bucket;
    this.#requests = items.map((item, at) => {
      const request = present(tryRequest(local, context, item), "the batch has no gets");
      if (request instanceof Error) throw refusedWhole(items, at, request);
      return request;
    });
  }

  get #markKey(): { readonly bucket: string; readonly key: string } {
    return { bucket: this.bucket, key: markKey(editMarksOf(this.#marks), this.#local.shard.index) };
  }

  async write(): Promise<WriteResult[]> {
    const received = await this.#received();
    const first = await this.#attempt(received, false);
    if (!(first instanceof RefusedItem)) return first;
    // No tombstone is needed for a value that no owner has.
    const second =
      first.refusal instanceof AbsentValues && (await catchesUp(this.#local))
        ? await this.#attempt(received, true)
        : first;
    if (!(second instanceof RefusedItem)) return second;
    const isAbsent = second.refusal instanceof AbsentValues;
    const refusal = isAbsent ? (this.#terms.isLate ? refusalFor("not-here") : notHere()) : second.refusal;
    // The device's feed may come from another node, so the device can't know this.
    throw refusedWhole(this.#items, second.at, refusal, this.#isMarkBehind ? { missesEdits: true } : {});
  }

  /** For each item, whether this node has all that its author saw. Waits briefly for what is missing. */
  async #received(): Promise<Received[]> {
    const targets = this.#items.map(({ bucket, key }) => ({ bucket, key, wasReceived: true }));
    const claim = (isLate: boolean): ReturnType<typeof meetClaim> =>
      meetClaim(this.#local, this.#context.caller, { token: this.#terms.seen, isLate }, targets);
    try {
      const { doubts, seen } = await claim(this.#terms.isLate).catch((error: unknown) => {
        if (error instanceof InputError && error.slug === "session-not-met") return claim(true);
        throw error;
      });
      return doubts.map((doubt, at) => ({
        received: doubt === null ? "all" : doubt === "not-here" ? "behind" : "unknown",
        vector: (seen[at] ?? UNKNOWN).vector,
      }));
    } catch (error) {
      // A restored cluster knows no earlier token.
      if (error instanceof InputError && error.slug === "bad-feed") return targets.map(() => UNKNOWN);
      throw error;
    }
  }

  async #attempt(received: readonly Received[], isComplete: boolean): Promise<WriteResult[] | RefusedItem> {
    const [local, context] = [this.#local, this.#context];
    const { edits, isLate } = this.#terms;
    // The mark is read afterwards, so that it has what the other owners have accepted.
    const unheard = await ownersInDoubt(local, edits);
    const mark = readMark((await local.replica.read(this.#markKey)).row);
    const open = this.#notTaken(mark);
    if (open.length > 0 && unheard.length > 0) throw outcomeUnknown(unheard);
    const isMarkBehind = !reaches(mark, edits.marks[local.shard.index]);
    this.#isMarkBehind = isMarkBehind;
    const common = { isMarkBehind, isComplete, isLate, arrivalMs: this.#arrivalMs, device: fnv1a(utf8(this.#marks)) };
    const requests = open.map((at) => {
      const { edit, offline: terms = {} } = this.#items[at] as Item;
      return this.#requestOf(at, { ...common, edit, terms, ...(received[at] ?? UNKNOWN) });
    });
    const outcomes = await writeAllForClient(local, context, [...requests, this.#writeOfMark(open)], true);
    const [outcome] = outcomes;
    if (outcome instanceof RefusedItem) {
      const at = open[outcome.at];
      if (at === undefined) throw outcome.refusal;
      return new RefusedItem(at, outcome.refusal);
    }
    if (outcome instanceof Error) throw outcome;
    return outcomes.filter((result): result is WriteResult => !(result instanceof Error));
  }

  /** The indexes of the items whose edits the mark doesn't have. */
  #notTaken(mark: Mark): number[] {
    const taken = new Set(mark.batches.flatMap(({ edits }) => edits.map(({ id }) => id)));
    const open = [...this.#items.keys()].filter((at) => !taken.has((this.#items[at] as Item).edit.id));
    // The request was delayed on its way, or a copy of the device's disk has used the same numbers.
    if (open.some((at) => hasNumber(mark, (this.#items[at] as Item).edit.n)))
      throw new ProblemError(
        "in-progress",
        "this device has sent later edits under the numbers of this batch: read its change feed, and then send what still waits",
      );
    return open;
  }

  #requestOf(at: number, state: ItemState): ClientWrite {
    const request = this.#requests[at] as ClientWrite;
    try {
      const idempotencyKey = this.#local.idempotency.keyOfEdit(request.author, state.edit.id, request);
      return { ...requestOfItem(this.#local, request, state), idempotencyKey };
    } catch (error) {
      throw error instanceof InputError ? refusedWhole(this.#items, at, error) : error;
    }
  }

  /** It is written even if all edits were taken before, so that the change feed confirms them under their new numbers. */
  #writeOfMark(open: readonly number[]): ClientWrite {
    const { caller, requestId } = this.#context;
    const life = { ttlMs: MARK_TTL_MS };
    const revise: ClientWrite["revise"] = (current) => {
      const [mark, receipts] = [readMark(current.stored), current.receipts()];
      const earlier = mark.batches.flatMap(({ edits }) => edits);
      const edits = new Map<number, TakenEdit & { readonly counts: (readonly EditCount[])[] }>();
      for (const [at, item] of this.#items.entries()) {
        const { id, n } = item.edit;
        const edit = edits.get(id) ?? { id, n, counts: [] };
        const known = earlier.flatMap((taken) => (taken.id === id ? (taken.counts?.[edit.counts.length] ?? []) : []));
        edit.counts.push(open.includes(at) ? this.#countsIn(item, receipts[open.indexOf(at)]) : known);
        edits.set(id, edit);
      }
      const taken = [...edits.values()].map(({ counts, ...edit }) =>
        counts.flat().length > 0 ? { ...edit, counts } : edit,
      );
      return { ops: markOps(mark, taken, this.#terms.edits, this.#local.shard.index), life };
    };
    return { ...this.#markKey, ops: [], revise, seen: "blind", author: caller.name, requestId, life };
  }

  #countsIn(item: Item, receipt: Receipt | null | undefined): EditCount[] {
    const names = new RecordNames(this.#local, item);
    return (receipt?.duplicates ?? []).flatMap(({ actor, counted }) =>
      counted.flatMap(({ path, base, added, ...sums }) =>
        // An increment by 0 has an empty range, which names the sum that it has begun.
        SIDES.filter((side) => added[side] > 0n || (side === "plus" && added.minus === 0n)).map(
          (side): EditCount => [
            path,
            names.ofRange({ actor, base, side, from: sums[side] - added[side], to: sums[side] }),
          ],
        ),
      ),
    );
  }
}
