import {
  type BackOp,
  cutoffOf,
  dotKey,
  type ExactWrite,
  FoldedCounts,
  foldIntentsIn,
  hasKind,
  mayExpire,
  mustFollowCutoff,
  mustHaveSeenFolds,
  type Names,
  namesAcrossFolds,
  type Op,
  type Row,
  replacingOps,
  type Seen,
  samePath,
} from "../../../crdt/index.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import type { ClientWrite } from "../types/records.ts";

// What a client's write must do if a counter of its record has a fold or a fold intent, and the errors if it can't
// (crdt/folds/fold-removal.ts).

type Ops = readonly (Op | BackOp)[];

const WHOLE_RECORD: Op = { path: [], removeAll: true };

export function isIncrement(op: Op | BackOp): boolean {
  return "slot" in op && op.slot.op === "increment";
}

/** An increment at a fold intent leaves the sums of earlier runs under their dots, because the fold removes these dots.
 *  Throws FoldedCounts. */
export function opsAtFolds(stored: Row, ops: Ops): Ops {
  for (const op of ops) mustFollowCutoff(stored, op);
  if (!ops.some(isIncrement) || !hasKind(stored, "tombstone")) return ops;
  const intents = foldIntentsIn(stored);
  return ops.map((op) =>
    "slot" in op && op.slot.op === "increment" && intents.some(({ path }) => samePath(path, op.path))
      ? { ...op, slot: { ...op.slot, apart: op.slot.apart ?? "continue" } }
      : op,
  );
}

/** True if the write changes when the values that its writer saw expire. */
function setsExpiry({ life }: ClientWrite, stored: Row): boolean {
  return life === null ? mayExpire(stored) : typeof life === "object";
}

/** Checks a write whose context has no names. Throws FoldedCounts. */
export function checkDotsAtFolds(request: ClientWrite, stored: Row, shown: () => Row, seen: Seen): void {
  if (seen === "blind" || request.seen === "blind" || !cutoffOf(stored)) return;
  if (!("vector" in request.seen) && seen.every((dot) => stored.cells.has(dotKey(dot)))) return;
  const ops = setsExpiry(request, stored) ? [WHOLE_RECORD] : replacingOps(request.ops);
  mustHaveSeenFolds({ stored, shown: shown() }, ops, seen);
}

/** Translates the names of a write. Throws FoldedCounts.
 *  @param all what the writer saw of the whole record, if the write sets a TTL */
export function namesAtFolds(
  request: ClientWrite,
  write: ExactWrite,
  all: Names | undefined,
): [ExactWrite, Names | undefined] {
  if (!cutoffOf(write.stored)) return [write, all];
  const namings = write.namings.map((naming) => ({
    ...naming,
    names: namesAcrossFolds(write, naming.op, naming.names),
  }));
  return [
    { ...write, namings },
    all && setsExpiry(request, write.stored) ? namesAcrossFolds(write, WHOLE_RECORD, all) : all,
  ];
}

const FOLDED = "old counts of a counter in this record were folded into one sum";

/** The error that the client gets. Other errors pass unchanged. */
export function refusalAtFold(error: unknown, { offline }: ClientWrite): unknown {
  if (!(error instanceof FoldedCounts)) return error;
  const conflict = (slug: string, advice: string): ProblemError =>
    new ProblemError(slug, `${FOLDED}, ${advice}`, { status: 409 });
  if (error.need === "undo")
    return conflict("not-kept", "so an undo can't restore them: add the missing amount with an increment");
  if (error.need === "repeat")
    return conflict(
      "seen-lost",
      "and the node can't tell whether that sum has this edit's count: look at the counter, and count again if the amount is missing",
    );
  return offline
    ? conflict(
        "seen-lost",
        "and this edit can't take only those that its writer saw: look at the record, and decide again",
      )
    : new ProblemError(
        "bad-context",
        `${FOLDED}, and the context of this write doesn't name exactly these counts: read the record again, and send its new Starling-Context`,
      );
}
