import {
  deletesOver,
  dotKey,
  type Entry,
  filterRow,
  isPresent,
  type Row,
  removesAllBelow,
  withoutEarlierDeletes,
  withoutHidden,
  withRequiredFields,
} from "../../../crdt/index.ts";
import type { ClientWrite } from "../types/records.ts";
import type { Transaction } from "./transaction.ts";

// The part of a client's write that concerns deletes of records with required fields (crdt/remainder.ts).

type Plan = Pick<Entry, "adds" | "removes">;

const replacesRecord = (op: ClientWrite["ops"][number]): boolean => op.path.length === 0 && removesAllBelow(op);

/** A delete lists the required fields, and a write of a value ends the effect of earlier deletes. */
export function besideDeletes<T extends Plan>({ context }: Transaction, row: Row, request: ClientWrite, plan: T): T {
  if (plan.adds.some(({ content: { kind } }) => kind !== "tombstone" && kind !== "expiry"))
    return withoutEarlierDeletes(row, plan);
  // The resolution of a clash removes values, but deletes no record.
  if (request.settles && deletesOver(row).length === 0) return plan;
  // A delete removes nothing if patches have replaced the value that its writer saw.
  const mayDelete = plan.adds.length + plan.removes.length > 0 || (hasSeenRecord(request) && isPresent(row));
  const fields = mayDelete ? context.owners.requiredFields(request.bucket, request.key) : [];
  if (fields.length === 0) return plan;
  if (request.ops.some(replacesRecord)) return withRequiredFields(row, plan, fields);
  // The removal of all fields is a delete too.
  const removed = new Set(plan.removes.map(dotKey));
  const isDelete = isPresent(row) && !isPresent(filterRow(withoutHidden(row), ({ dot }) => !removed.has(dotKey(dot))));
  return isDelete ? withRequiredFields(row, plan, fields) : plan;
}

function hasSeenRecord({ named, seen }: ClientWrite): boolean {
  if (named) return named.namings.some(({ names, received = [] }) => names.ids.length + received.length > 0);
  return seen !== "blind" && ("vector" in seen || seen.dots.length > 0);
}

/** The row that the operations are planned on. A patched value that a delete hides must not refuse the creation of a map. */
export function writableOf(row: Row, ops: ClientWrite["ops"]): Row {
  const writable = withoutHidden(row);
  if (deletesOver(row).length === 0 || ops.some(replacesRecord)) return writable;
  return filterRow(writable, ({ path, content }) => path.length > 0 || content.kind !== "register");
}
