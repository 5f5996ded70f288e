import { encodingOf } from "../../../core/kernel/text-encoding.ts";
import { CliError, EXIT } from "../../framework/exit.ts";
import { CONSUL } from "./consul.ts";
import { COUCHDB } from "./couchdb.ts";
import { DYNAMODB, refuseOtherExports } from "./dynamodb.ts";
import { FIREBASE } from "./firebase.ts";
import type { Format, FormatOptions } from "./format.ts";
import { MONGODB } from "./mongodb.ts";
import { firstObject, type Outline, outlinesOf } from "./outline.ts";
import { isRdb } from "./rdb/entries.ts";
import { REDIS_DUMP, REDIS_RDB } from "./redis.ts";

/** By the names of `--format`. The first one that matches counts: Firebase comes last, because its trees have the fewest marks. */
export const FORMATS: Readonly<Record<string, Format>> = {
  couchdb: COUCHDB,
  dynamodb: DYNAMODB,
  consul: CONSUL,
  redis: REDIS_DUMP,
  mongodb: MONGODB,
  firebase: FIREBASE,
};

export interface Recognised {
  /** Null for CSV, for Starling's own lines, and for other JSON. */
  readonly format: Format | null;
  readonly note?: string;
}

/** Finds out from the first bytes of a file which database has written it. */
export function recognise(head: Uint8Array, options: FormatOptions & { readonly format?: string }): Recognised {
  const { format: told, keyColumn, records } = options;
  if (isRdb(head)) return { format: REDIS_RDB, note: `the file is ${REDIS_RDB.title}` };
  if (told !== undefined) return { format: FORMATS[told] ?? null };
  if (records !== undefined) return { format: null };
  const text = new TextDecoder(encodingOf(head)).decode(head);
  if (text.startsWith("$ion_1_0"))
    throw new CliError(EXIT.usage, "this is Amazon Ion: export the table as DynamoDB JSON. Nothing is written");
  const values = outlinesOf(text);
  if (keyColumn === undefined) refuseOtherExports(values);
  const [name, format] = Object.entries(FORMATS).find(([, one]) => one.matches(values)) ?? [];
  // A key column says that the file holds objects with keys in them, which a tree does not.
  if (!format || (format === FIREBASE && keyColumn !== undefined)) return { format: null };
  if (keyColumn === undefined || !hasPlainKey(values, keyColumn))
    return { format, note: `the file is ${format.title}` };
  // This is how any JSON is imported, and the values must not depend on whether the file resembles an export.
  const note = `the file looks like ${format.title}, but with this --key-column its objects are stored as they are: add --format ${name} to convert them`;
  return { format: null, note };
}

function hasPlainKey(values: readonly Outline[], keyColumn: string): boolean {
  const isPlain = (name: string): boolean => firstObject(values)?.parts.get(name)?.kind === "scalar";
  return isPlain(keyColumn) || keyColumn.split(",").every(isPlain);
}
