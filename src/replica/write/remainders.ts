import {
  type Cell,
  deletesOver,
  dotKey,
  type Entry,
  filterRow,
  type IdRange,
  idOfDot,
  isPresent,
  isValue,
  memberOf,
  type Row,
  removesAllBelow,
  withoutEarlierDeletes,
  withoutHidden,
  withRequiredFields,
} from "../../../crdt/index.ts";
import { OVER } from "../expiry/expiry-filter.ts";
import { type ClientWrite, hasSeen } from "../types/records.ts";
import type { Transaction } from "./transaction.ts";

// The part of a client's write that concerns deletes of records with required fields (crdt/remainder.ts).

type Plan = Pick<Entry, "adds" | "removes">;

const replacesRecord = (op: ClientWrite["ops"][number]): boolean => op.path.length === 0 && removesAllBelow(op);

/** A delete lists the required fields, and a write of a value ends the effect of earlier deletes. */
export function besideDeletes<T extends Plan>({ context }: Transaction, row: Row, request: ClientWrite, plan: T): T {
  if (plan.adds.some(({ content: { kind } }) => kind !== "tombstone" && kind !== "expiry"))
    return withoutEarlierDeletes(row, plan);
  // The resolution of a clash deletes no record, and neither does a node that removes expired or duplicate values.
  if (request.settles ? deletesOver(row).length === 0 : request.author === OVER.author) return plan;
  const fields = context.owners.requiredFields(request.bucket, request.key);
  if (fields.length === 0) return plan;
  const removed = new Set(plan.removes.map(dotKey));
  const isRemoved = ({ dot }: Cell): boolean => removed.has(dotKey(dot));
  const values = withoutHidden(row);
  const seen = [...values.cells.values()]
    .filter(({ path, content }) => path.length === 0 && content.kind === "register")
    .filter((cell) => isRemoved(cell) || sawEarlierVersion(request, cell));
  // The removal of all fields is a delete too.
  const isDelete = request.ops.some(replacesRecord)
    ? plan.adds.length + plan.removes.length + seen.length > 0
    : isPresent(row) && !isPresent(filterRow(values, (cell) => !isRemoved(cell)));
  return isDelete ? withRequiredFields(row, plan, fields, seen) : plan;
}

/** True if the writer saw a value that later patches have turned into this one. */
function sawEarlierVersion({ named, seen }: ClientWrite, { content, stamp }: Cell): boolean {
  if (seen === "blind" || content.kind !== "register") return false;
  const dots = content.trace?.before.map(({ dot }) => dot) ?? [];
  const isNamed = memberOf([
    ...("dots" in seen ? seen.dots.map(idOfDot).map((id): IdRange => [id, id]) : []),
    ...(named?.namings.flatMap(({ names, received = [] }) => [...names.ids, ...received]) ?? []),
  ]);
  return dots.some(hasSeen(seen)) || [...(stamp.lifetimes ?? []), ...dots.map(idOfDot)].some(isNamed);
}

/** The row that the operations are planned on. A patched value that a delete hides must not refuse the creation of a map.
 *  @param isNewRecord the write must continue nothing of a remainder */
export function writableOf(row: Row, ops: ClientWrite["ops"], isNewRecord: boolean): Row {
  const writable = withoutHidden(row);
  if (isNewRecord && deletesOver(row).length > 0) return filterRow(writable, (cell) => !isValue(cell));
  if (deletesOver(row).length === 0 || ops.some(replacesRecord)) return writable;
  return filterRow(writable, ({ path, content }) => path.length > 0 || content.kind !== "register");
}
