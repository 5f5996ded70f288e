import { isUtf8 } from "node:buffer";
import { isReservedField, RESERVED_FIELDS } from "../../../kernel/redis-fields.ts";
import { digitsOf } from "../../framework/exact-json.ts";
import { EACH_OBJECT, valuesIn } from "../json.ts";
import type { TextLine } from "../lines.ts";
import { isObject, type Members } from "../members.ts";
import {
  type Content,
  converted,
  type Format,
  InvalidRecord,
  type Job,
  linesOf,
  type NewRecord,
  type RecordExpiry,
} from "./format.ts";
import { firstObject, has } from "./outline.ts";
import { entriesIn } from "./rdb/entries.ts";
import type { Value } from "./rdb/values.ts";
import { expiryAt, numberFrom, rawRecord, textOrBytes } from "./values.ts";

// Reads Redis data from an RDB snapshot, or from the output of redis-dump.

/** The snapshot that Redis and Valkey write by themselves. */
export const REDIS_RDB: Format = {
  title: "a snapshot of Redis (RDB)",
  options: [],
  isBinary: true,
  readsTwice: true,
  matches: () => false,
  read: async (job) => {
    // Validate the whole file first: the checksum is at the end, and nothing after an unknown type can be read.
    for await (const _ of entriesIn(job.open(), () => {}));
    return snapshotLines(job);
  },
};

/** The tool redis-dump writes a line `{"db","key","ttl","type","value","size"}` for each key. */
export const REDIS_DUMP: Format = {
  title: "an export of Redis (redis-dump)",
  options: [],
  matches: (values) => has(firstObject(values), "db", "key", "type", "value"),
  read: (job) => converted(valuesIn(job.open(), EACH_OBJECT), job, (line) => dumpedRecords(line as Members, job)),
};

async function* snapshotLines(job: Job): AsyncGenerator<TextLine> {
  const leaveOut = (what: string): void => job.findings.note(`left out: ${what}`);
  let number = 0;
  for await (const { db, key, value, expiresMs } of entriesIn(job.open(), leaveOut))
    yield* linesOf(job, ++number, () => {
      if (!isUtf8(key)) throw new InvalidRecord("the key is not UTF-8 text", `0x${key.toString("hex")}`);
      return [recordOf(job, db, key.toString(), value, expiryAt(expiresMs))];
    });
}

function dumpedRecords({ db = 0, key, ttl = -1, type, value }: Members, job: Job): NewRecord[] {
  if (typeof db !== "number" || typeof key !== "string" || typeof ttl !== "number")
    throw new InvalidRecord('a line of redis-dump has a "db", a "key" and a "ttl"');
  if (type === "none") {
    job.findings.note("left out: keys that were gone when they were dumped", key);
    return [];
  }
  if (ttl > 0) job.findings.note("the file has only the remaining seconds of each TTL, which count from now", key);
  // Redis returns -1 for a key that never expires, and -2 for one that has expired.
  const expiry = ttl > 0 ? { ttl: `${ttl}s` } : expiryAt(ttl === -1 ? null : 0);
  return [recordOf(job, db, key, dumpedValue(type, value), expiry)];
}

function dumpedValue(type: unknown, value: unknown): Value {
  const bytesOf = (text: unknown): Buffer => {
    if (typeof text !== "string" && typeof text !== "number" && digitsOf(text) === null)
      throw new InvalidRecord(`a ${type} of Redis holds only texts`);
    return Buffer.from(String(text));
  };
  if (type === "string") return { type, items: [bytesOf(value)] };
  if (type === "hash" && isObject(value)) return { type, items: Object.entries(value).flat().map(bytesOf) };
  if ((type === "list" || type === "set") && Array.isArray(value)) return { type, items: value.map(bytesOf) };
  if (type === "zset" && Array.isArray(value) && value.every((pair) => Array.isArray(pair) && pair.length === 2))
    return { type, items: value.flat().map(bytesOf) };
  return { type: "other", what: `this value of type ${String(type)}` };
}

/** Each database of Redis has its own keys, so it gets its own bucket. */
function recordOf(job: Job, db: number, key: string, value: Value, expiry: RecordExpiry): NewRecord {
  const bucket = db === 0 ? job.bucket : `${job.bucket}-db${db}`;
  if (db !== 0) job.findings.note(`the keys of database ${db} go to the bucket ${bucket}`);
  return { bucket, key, ...contentOf(key, value, job), ...expiry };
}

function contentOf(key: string, value: Value, { findings }: Job): Content {
  switch (value.type) {
    case "string":
      return rawRecord(value.items[0] ?? Buffer.alloc(0));
    case "set":
      return { type: "set", value: value.items.map(textOrBytes) };
    case "hash":
      return { type: "map", value: fieldsFrom(key, value.items, textOrBytes) };
    case "list":
      findings.note("lists become registers that hold an array", key);
      return { type: "register", value: value.items.map(textOrBytes) };
    case "zset":
      findings.note("sorted sets become maps of their members' scores", key);
      return { type: "map", value: fieldsFrom(key, value.items, scoreFrom) };
    case "other":
      throw new InvalidRecord(`${value.what} can't be imported`, key);
  }
}

/** @param items alternating names and values */
function fieldsFrom(key: string, items: readonly Buffer[], read: (bytes: Buffer) => unknown): Members {
  const fields: [string, unknown][] = [];
  for (let at = 0; at + 1 < items.length; at += 2) {
    const [name, value] = [items[at] as Buffer, items[at + 1] as Buffer];
    if (!isUtf8(name)) throw new InvalidRecord("the name of a field or member is not UTF-8 text", key);
    if (isReservedField(name.toString())) throw new InvalidRecord(RESERVED_FIELDS, key);
    fields.push([name.toString(), read(value)]);
  }
  return Object.fromEntries(fields);
}

/** A score is a double, whichever digits Redis has chosen for it. JSON has no infinity, so that stays the text `inf` or `-inf`. */
function scoreFrom(bytes: Buffer): number | string {
  const text = bytes.toString();
  return numberFrom(text) === null ? text.replace("Infinity", "inf") : Number(text);
}
