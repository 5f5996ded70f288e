import type { Cell, Op } from "../../../../crdt/index.ts";
import { fieldsOf } from "../../../core/conflicts/projection.ts";
import { isOfNumber } from "../../../core/conflicts/redis-numbers.ts";
import type { RecordState } from "../../../db/api.ts";
import { COUNT_PREFIX, isReservedField, RESERVED_FIELDS } from "../../../kernel/redis-fields.ts";
import { fail, integerOf, nameOf, wrongArity } from "../arguments.ts";
import type { Words } from "../command-reader.ts";
import { distinctCounter } from "../distinct-names.ts";
import { assignment, cellsAt, exists, fieldValueOf, increment, isRegister, removal, type Scalar } from "../layout.ts";
import { binaryOfText, OK, REPLY_BYTES_MAX, type Reply, sizeOf } from "../replies.ts";
import { cursorOf, scanOptionsOf } from "../scan-options.ts";
import { type KeyCommands, reading, type Step, writing } from "./step.ts";
import { sumOf } from "./strings.ts";

// Commands on hashes. Each field merges by itself.

const countFields = distinctCounter(fieldIn);

export const HASH_COMMANDS: KeyCommands = {
  hget: reading(3, (record, [field = ""]) => valueAt(record, fieldOf(field))),
  hmget: reading(-3, valuesAt),
  hexists: reading(3, (record, [field = ""]) => Number(valueAt(record, fieldOf(field)) !== null)),
  hstrlen: reading(3, (record, [field = ""]) => valueAt(record, fieldOf(field))?.length ?? 0),
  hgetall: reading(2, (record) => ({ map: entriesOf(record).flat() })),
  hkeys: reading(2, (record) => [...fieldsIn(record)].sort().map(binaryOfText)),
  hvals: reading(2, (record) => entriesOf(record).map(([, value]) => value)),
  hlen: reading(2, (record) => (exists(record, "hash") ? countFields(record.row) : 0)),
  hscan: reading(-3, scan),
  hset: writing(-4, (pairs, name) => setFields(pairs, name, (added) => added)),
  hmset: writing(-4, (pairs, name) => setFields(pairs, name, () => OK)),
  hsetnx: writing(4, (pair, name) => {
    const { ops, decide } = setFields(pair, name, (added) => added);
    return { ops, decide: (record) => (decide(record).reply === 1 ? decide(record) : { reply: 0 }) };
  }),
  hdel: writing(-3, (names) => {
    const fields = [...new Set(names)].map(fieldOf);
    return {
      ops: fields.map((field) => removal(field)),
      decide(record) {
        const found = foundAmong(record, fields);
        const ops = found.flatMap((field) => [removal(field), ...counterRemoval(record, field)]);
        return found.length === 0 ? { reply: 0 } : { reply: found.length, change: { ops } };
      },
    };
  }),
  hincrby: writing(4, ([name = "", amount = ""]) => {
    const [field, by] = [fieldOf(name), integerOf(amount)];
    const besideRegister = increment(by, COUNT_PREFIX + field);
    return {
      ops: [besideRegister],
      decide(record) {
        const reply = sumOf(scalarAt(record, field), by, "hash value is not an integer");
        const op = cellsAt(record, field).some(isRegister) ? besideRegister : increment(by, field);
        return { reply, change: { ops: [op] } };
      },
    };
  }),
};

function fieldOf(binary: string): string {
  const field = nameOf(binary, "the name of a field");
  return isReservedField(field) ? fail(RESERVED_FIELDS) : field;
}

/** Throws WRONGTYPE. */
function valueAt(record: RecordState, field: string): string | null {
  return scalarAt(record, field)?.toString() ?? null;
}

/** Throws WRONGTYPE. */
function scalarAt(record: RecordState, field: string): Scalar | null {
  if (!exists(record, "hash")) return null;
  return fieldValueOf(cellsAt(record, field), cellsAt(record, COUNT_PREFIX + field), record.policy);
}

/** Those of the fields that the hash has. Throws WRONGTYPE. */
function foundAmong(record: RecordState, fields: readonly string[]): string[] {
  if (!exists(record, "hash")) return [];
  return fields.filter((field) => cellsAt(record, field).length + cellsAt(record, COUNT_PREFIX + field).length > 0);
}

/** A short command can ask for a large value many times. */
function valuesAt(record: RecordState, fields: Words): Reply {
  let bytes = 0;
  return fields.map((field) => {
    const value = valueAt(record, fieldOf(field));
    bytes += sizeOf(value);
    return bytes > REPLY_BYTES_MAX ? fail(`the reply to HMGET has at most ${REPLY_BYTES_MAX} bytes`) : value;
  });
}

/** Throws WRONGTYPE. */
function fieldsIn(record: RecordState): Set<string> {
  const fields = new Set<string>();
  for (const cell of exists(record, "hash") ? record.row.cells.values() : []) {
    const field = fieldIn(cell);
    if (field !== undefined) fields.add(field);
  }
  return fields;
}

/** Undefined if the cell belongs to no field of the hash. */
function fieldIn(cell: Cell): string | undefined {
  const [name] = cell.path;
  // A number that was SET concurrently has lost against the hash.
  if (name === undefined || isOfNumber(cell)) return undefined;
  return name.startsWith(COUNT_PREFIX) ? name.slice(COUNT_PREFIX.length) : name;
}

function entriesOf(record: RecordState): [field: string, value: string][] {
  const fields = fieldsIn(record);
  const inFields = [...record.row.cells.values()].filter(({ path }) => path.length > 0);
  const cells = new Map(fieldsOf(inFields, 0));
  return [...fields].sort().map((field) => {
    const value = fieldValueOf(cells.get(field) ?? [], cells.get(COUNT_PREFIX + field) ?? [], record.policy);
    return [binaryOfText(field), String(value ?? "")];
  });
}

function counterRemoval(record: RecordState, field: string): Op[] {
  return cellsAt(record, COUNT_PREFIX + field).length > 0 ? [removal(COUNT_PREFIX + field)] : [];
}

function setFields(pairs: Words, command: string, replyOf: (added: number) => Reply): Step {
  if (pairs.length % 2 === 1) wrongArity(command);
  const assignments = new Map<string, Op>();
  for (let at = 0; at < pairs.length; at += 2) {
    const field = fieldOf(pairs[at] ?? "");
    assignments.set(field, assignment(pairs[at + 1] ?? "", field));
  }
  return {
    ops: [...assignments.values()],
    decide(record) {
      const added = assignments.size - foundAmong(record, [...assignments.keys()]).length;
      const ops = [...assignments].flatMap(([field, assign]) => {
        const isRegisterOrAbsent = cellsAt(record, field).every((cell) => isRegister(cell) && cell.path.length === 1);
        return [...(isRegisterOrAbsent ? [] : [removal(field)]), ...counterRemoval(record, field), assign];
      });
      return { reply: replyOf(added), change: { ops } };
    },
  };
}

/** A record is read whole, so one call returns all fields, as Redis does for a small hash. */
function scan(record: RecordState, [cursor = "", ...options]: Words): Reply {
  cursorOf(cursor);
  if (!exists(record, "hash")) return ["0", []];
  const { glob, hasValues } = scanOptionsOf(options, "hscan");
  const entries = entriesOf(record).filter(([field]) => glob.matches(field));
  return ["0", hasValues ? entries.flat() : entries.map(([field]) => field)];
}
