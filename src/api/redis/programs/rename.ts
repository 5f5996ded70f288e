import { encodeElement, type Op } from "../../../../crdt/index.ts";
import { conflictsOf } from "../../../core/conflicts/conflict.ts";
import { project, type Shown } from "../../../core/conflicts/projection.ts";
import type { RecordChange, RecordState } from "../../../db/api.ts";
import { COUNT_FIELD, COUNT_PREFIX, isInt64, VALUE_FIELD } from "../../../kernel/redis-fields.ts";
import { fail, nameOf } from "../arguments.ts";
import {
  assignment,
  cellsAt,
  expiresMsOf,
  fieldValueOf,
  increment,
  kindOf,
  removal,
  type Scalar,
  scalarOf,
} from "../layout.ts";
import { OK, type Reply } from "../replies.ts";
import type { ProgramCommand } from "./command.ts";

// RENAME writes a copy of the record, and deletes the original. It refuses a record that a copy would not preserve.

/** Files and holds are registers with such a content type. */
const OWN_TYPES = "application/vnd.starling.";

export const RENAME: ProgramCommand = renaming(true, [OK, OK]);
export const RENAMENX: ProgramCommand = renaming(false, [1, 0]);

/** @param replies if the key is renamed, and if the new name stays as it is */
function renaming(mayReplace: boolean, replies: readonly [Reply, Reply]): ProgramCommand {
  const run: ProgramCommand["run"] = (args, { records }) => {
    const [from = "", to = ""] = args.map((key) => nameOf(key, "a key"));
    let [source, isRenamed]: [RecordState | undefined, boolean] = [undefined, false];
    const read = (record: RecordState): null => {
      source = record;
      return null;
    };
    const copy = ({ row }: RecordState): RecordChange | null => {
      if (!source?.row.cells.size) fail("no such key");
      isRenamed = from !== to && (mayReplace || row.cells.size === 0);
      return isRenamed ? copyOf(source) : null;
    };
    records.update({ key: from, ops: null, decide: read });
    records.update({ key: to, ops: [], decide: copy });
    if (isRenamed) records.update({ key: from, ops: [], decide: () => ({ ops: [removal()] }) });
    return replies[isRenamed ? 0 : 1];
  };
  return { arity: 3, isWrite: true, isCallable: true, keysIn: (args) => args, run };
}

function refuse(what: string): never {
  fail(`Starling can't rename ${what}`);
}

function copyOf(record: RecordState): RecordChange {
  const { row, policy, phases, nowMs } = record;
  if (conflictsOf(row, policy).length > 0) refuse("a key that has a conflict: write the key again, or resolve it");
  const expiresMs = expiresMsOf(record);
  if (phases && expiresMs === undefined) refuse("a key of which only a part expires: give it a TTL, or PERSIST it");
  const shown = project(row, policy) as Shown;
  mustBePlain(shown);
  const ttlMs = expiresMs === undefined ? null : Math.max(1, expiresMs - nowMs);
  return { ops: [removal(), ...opsOfKey(record, shown)], ttlMs };
}

function mustBePlain(shown: Shown): void {
  if (shown.type === "document") refuse("a collaborative document");
  if (shown.type === "counter" && shown.bounds) refuse("a key that has a bounded counter");
  if (shown.type === "register" && shown.contentType.startsWith(OWN_TYPES)) refuse("a key that has a file or a hold");
  if (shown.type === "map") for (const field of shown.fields.values()) mustBePlain(field);
}

/** Numbers are written as SET and HSET write them. As increments, they would count twice if two regions renamed a key. */
function opsOfKey(record: RecordState, shown: Shown): Op[] {
  if (shown.type === "counter") return [assignment(textOf(shown.value), VALUE_FIELD)];
  if (shown.type !== "map") return opsAt([], shown);
  const isNumber = kindOf(record) === "string";
  return [...shown.fields].flatMap(([name, field]) => {
    if (isNumber && name === VALUE_FIELD && shown.fields.has(COUNT_FIELD)) return [];
    if (isNumber && name === COUNT_FIELD) return [assignment(textOf(scalarOf(record)), VALUE_FIELD)];
    if (shown.fields.has(COUNT_PREFIX + name)) return [];
    if (field.type !== "counter" && !name.startsWith(COUNT_PREFIX)) return opsAt([name], field);
    const own = name.startsWith(COUNT_PREFIX) ? name.slice(COUNT_PREFIX.length) : name;
    const value = fieldValueOf(cellsAt(record, own), cellsAt(record, COUNT_PREFIX + own), record.policy);
    return [assignment(textOf(value), own)];
  });
}

function textOf(value: Scalar | null): string {
  return typeof value === "bigint" && !isInt64(value) ? refuse("a key that has a number beyond 64 bits") : `${value}`;
}

function opsAt(path: readonly string[], shown: Shown): Op[] {
  switch (shown.type) {
    case "register":
      return [{ path, slot: { op: "assign", contentType: shown.contentType, bytes: shown.bytes } }];
    case "counter":
      return [increment(shown.value, ...path)];
    case "flag":
      return [{ path, slot: { op: "enable" } }];
    case "set":
      return [{ path, slot: { op: "add", elements: shown.elements.map(encodeElement) } }];
    case "map":
      return [...shown.fields].flatMap(([name, field]) => opsAt([...path, name], field));
    case "document":
      return refuse("a collaborative document");
  }
}
