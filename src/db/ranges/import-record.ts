import type { Op, Row } from "../../../crdt/index.ts";
import {
  applyEntry,
  emptyPartition,
  encodeRow,
  LINE_TYPES,
  MAX_ADDS,
  openRow,
  planWrite,
} from "../../../crdt/index.ts";
import { conflictsOf } from "../../core/conflicts/conflict.ts";
import { InputError } from "../../kernel/assert.ts";
import type { ActorId } from "../../kernel/ids.ts";
import type { ClientWrite, Judge, ReplicaApi, WriteResult } from "../../replica/api.ts";
import type { Limits } from "../../runtime/config/types.ts";
import { isObject, member } from "../values/json.ts";
import type { ImportedRecord } from "../values/record-line.ts";
import { hasTypedMembers } from "../values/typed-values.ts";

// Turns an import line into writes: interprets its fields, and makes sure that a record is written completely or not at all.

// ---- fields

/** Marks those fields of a map that only look typed. A field is typed only if its type is one of ours:
 *  `{"type":"home","value":"Rome"}` is a plain value. */
export function withValuesMarked(record: unknown): unknown {
  const fields = isObject(record) && member(record, "type") === "map" ? member(record, "value") : null;
  if (!isObject(record) || !isObject(fields)) return record;
  const marked: [string, unknown][] = [];
  for (const name of Object.keys(fields)) {
    const field = member(fields, name);
    const type = typeOfField(field);
    if (type === null) continue; // this is so for nearly all fields
    const next = LINE_TYPES.some((name) => name === type)
      ? withValuesMarked(field)
      : { type: "register", value: field };
    if (next !== field) marked.push([name, next]);
  }
  return marked.length === 0 ? record : { ...record, value: { ...fields, ...Object.fromEntries(marked) } };
}

/** The type that a field names; null if the field can only be a plain value. */
function typeOfField(field: unknown): string | null {
  if (!isObject(field) || !Object.hasOwn(field, "value")) return null;
  const type = member(field, "type");
  return typeof type === "string" && hasTypedMembers(field, type) ? type : null;
}

// ---- writes

/** The writes of one record. Most records need one write. Large records and concurrent values need several: the first write then
 *  tries all of them on a copy of the row, and if any would be refused, all are refused. */
export function writesOf(
  record: ImportedRecord,
  limits: Limits,
  actor: ActorId,
  { author, reason }: Pick<ClientWrite, "author" | "reason">,
  judge?: Judge,
): ClientWrite[] {
  const { bucket, key, siblings, guard, life, lives } = record;
  const options = { ...(reason !== undefined && { reason }), ...(life !== undefined && { life }) };
  const common = { bucket, key, author, ...options, ...(judge && { judge }) };
  const parts = partsOf(record.ops, limits.opsPerRequest);
  const [only] = parts;
  if (only && parts.length === 1 && siblings.length === 0) return [{ ...common, ops: only, seen: "blind", guard }];
  const writes = [
    ...parts.map((ops): ClientWrite => ({ ...common, ops, seen: "blind" })),
    ...roundsOf(siblings).flatMap((round) =>
      groupByLifetime(round, lives).flatMap(([lifetime, group]) =>
        partsOf(group, limits.opsPerRequest).map(
          (ops): ClientWrite => ({ ...common, ...lifetime, ops, seen: { dots: [] } }),
        ),
      ),
    ),
  ];
  const [first, ...others] = writes;
  if (!first) return [];
  let fits = false;
  let finalRow: Row | undefined;
  const tryAll = (row: Row): void => {
    guard(row);
    const after = simulateWrites(row, writes, actor);
    for (const { siblings: values } of conflictsOf(after))
      if (values.length > limits.siblings)
        throw tooLarge(record, `has ${values.length} concurrent values`, limits.siblings, "limits.siblings");
    const bytes = encodeRow(after).length;
    if (bytes > limits.rowBytes) throw tooLarge(record, `takes ${bytes} bytes`, limits.rowBytes, "limits.row_bytes");
    finalRow = after;
    fits = !judge;
  };
  const withFirst = (): void => {
    if (!fits) throw new InputError("bad-record", "the rest of this record was refused");
  };
  if (!judge) return [{ ...first, guard: tryAll }, ...others.map((write) => ({ ...write, guard: withFirst }))];
  // The record is validated as a whole: its first part may be missing a required field, and its second part is not an update.
  const judgeAll: Judge["check"] = ({ bucket }, effect) => {
    const ops = writes.flatMap((write) => write.ops);
    const endsSooner = effect.endsSooner || lives !== undefined;
    judge.check({ bucket, ops }, { ...effect, after: finalRow ?? effect.after, endsSooner });
    fits = true;
  };
  // If the first write was already applied by an earlier request, `judgeAll` has not validated the other writes.
  const judgeRest: Judge["check"] = (request, effect) => {
    if (!fits) judge.check(request, effect);
  };
  const { asksWhatGoes } = judge;
  return [
    { ...first, guard: tryAll, judge: { asksWhatGoes, check: judgeAll } },
    ...others.map((write) => ({ ...write, guard: withFirst, judge: { asksWhatGoes, check: judgeRest } })),
  ];
}

const WOULD_WRITE = new InputError("bad-record", "it was only asked");

/** Writes the records in one transaction. Returns a result for each record: why it was refused, or the result of its last write. */
export async function writeRecords(
  replica: Pick<ReplicaApi, "writeAll">,
  records: readonly (readonly ClientWrite[])[],
): Promise<(WriteResult | Error)[]> {
  // Some writes are refused before their guard sees the record (for example a value that is too large). Probe for such refusals before
  // making the record's other writes.
  const probes = records.map((writes) => (writes.length > 1 ? writes.map(asProbe) : []));
  const probeResults = probes.some(({ length }) => length > 0) ? await resultsOf(replica, probes) : [];
  const refusals = probeResults.map((recordResults) =>
    recordResults.find((result) => result instanceof Error && result !== WOULD_WRITE),
  );
  const results = await resultsOf(
    replica,
    records.map((writes, at) => (refusals[at] ? [] : isBegun(probeResults[at]) ? writes.map(unguarded) : writes)),
  );
  return records.map((_, at) => {
    const recordResults = results[at] ?? [];
    return (refusals[at] ?? recordResults.find((result) => result instanceof Error) ?? recordResults.at(-1)) as
      | WriteResult
      | Error;
  });
}

function asProbe(write: ClientWrite): ClientWrite {
  const guard = (): never => {
    throw WOULD_WRITE;
  };
  return { ...write, guard };
}

/** True if another node accepted this record under the same idempotency key, but not all of its writes have arrived here. The remaining
 *  writes then belong to that record. */
function isBegun([first]: readonly (WriteResult | Error)[] = []): boolean {
  return first !== undefined && !(first instanceof Error) && first.isRepeated;
}

function unguarded({ guard: _, ...write }: ClientWrite): ClientWrite {
  return write;
}

/** Writes all records, and returns their results by record. */
async function resultsOf(
  replica: Pick<ReplicaApi, "writeAll">,
  records: readonly (readonly ClientWrite[])[],
): Promise<(WriteResult | Error)[][]> {
  const results = (await replica.writeAll(records.flat())).values();
  return records.map((writes) => writes.map(() => results.next().value as WriteResult | Error));
}

/** Splits operations into parts: each has at most as many operations as a request may have, and as many elements as an entry may
 *  have. */
function partsOf(ops: readonly Op[], opsMax: number): (readonly Op[])[] {
  if (ops.length <= opsMax && ops.every((op) => elementsOf(op) === 1)) return [ops];
  const parts: Op[][] = [];
  let elements = 0;
  for (const op of ops) {
    const more = elementsOf(op);
    const part = parts.at(-1);
    elements += more;
    if (part && part.length < opsMax && elements <= MAX_ADDS) part.push(op);
    else {
      parts.push([op]);
      elements = more;
    }
  }
  return parts;
}

function elementsOf(op: Op): number {
  return "slot" in op && op.slot.op === "add" ? op.slot.elements.length : 1;
}

/** Groups operations by the lifetime of their values, because a write has only one lifetime. */
function groupByLifetime(
  ops: readonly Op[],
  lives: ImportedRecord["lives"],
): [Pick<ClientWrite, "life" | "repeats">, readonly Op[]][] {
  if (!lives) return [[{}, ops]];
  return [...new Set(ops.map((op) => lives.get(op)))].map((life) => [
    { life: life ?? null, repeats: [] },
    ops.filter((op) => lives.get(op) === life),
  ]);
}

/** Groups concurrent values: those of one register are written one after another, all others together. */
function roundsOf(siblings: readonly Op[]): Op[][] {
  const rounds: Op[][] = [];
  const next = new Map<string, number>();
  for (const op of siblings) {
    const place = JSON.stringify(op.path);
    const at = "slot" in op && op.slot.op === "assign" ? (next.get(place) ?? 0) : 0;
    next.set(place, at + 1);
    const round = rounds[at];
    if (round) round.push(op);
    else rounds.push([op]);
  }
  return rounds;
}

/** Stamps and dots for the trial. They take at least as many bytes as those of a real write. */
const LAST_HLC = { ms: 2 ** 48 - 1, counter: 2 ** 16 - 1 };
const FIRST_SEQ = 2 ** 14;

/** The row that these writes would leave. Throws the error with which they would be refused. */
function simulateWrites(row: Row, writes: readonly ClientWrite[], actor: ActorId): Row {
  const partition = emptyPartition();
  const { vector } = partition;
  vector.rise(actor, FIRST_SEQ);
  for (const { dot } of row.cells.values()) if (!vector.covers(dot)) vector.rise(dot.actor, dot.seq);
  const after = openRow(row);
  for (const [i, { bucket, key, ops, seen, author, reason }] of writes.entries()) {
    const { adds, removes } = planWrite(after, ops, seen === "blind" ? seen : [], actor);
    const hlc = { ...LAST_HLC, counter: LAST_HLC.counter - i };
    const stamp = { hlc, author, suspect: false, ...(reason !== undefined && { reason }) };
    applyEntry(partition, after, { actor, first: vector.seq(actor) + 1, bucket, key, adds, removes, stamp });
  }
  return after;
}

function tooLarge({ bucket, key }: ImportedRecord, what: string, limit: number, setting: string): InputError {
  const name = JSON.stringify(`${bucket}/${key.slice(0, 80)}`);
  return new InputError(
    "record-too-large",
    `${name} ${what}; the limit is ${limit} (${setting}): nothing of it is written`,
  );
}
