import { CliError, EXIT } from "../../framework/exit.ts";
import { textOfHead } from "../encoding.ts";
import { CONSUL } from "./consul.ts";
import { COUCHDB } from "./couchdb.ts";
import { DYNAMODB } from "./dynamodb.ts";
import { refuseOtherExports } from "./dynamodb-layouts.ts";
import { FIREBASE } from "./firebase.ts";
import type { Format, FormatOptions } from "./format.ts";
import { MONGODB } from "./mongodb.ts";
import { hasScalars, type Outline, outlinesOf } from "./outline.ts";
import { isRdb } from "./rdb/entries.ts";
import { REDIS_DUMP, REDIS_RDB } from "./redis.ts";

/** The formats, by their names in `--format`. The first match wins, so Firebase comes last: its trees are the least distinctive. */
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
  /** The top-level values at the start of the file. */
  readonly head: readonly Outline[];
  /** True for CouchDB's documents that are stored as they are. Deleted documents and older revisions are still left out. */
  readonly hasRevisions?: boolean;
  readonly note?: string;
}

/** Detects from the first bytes of a file which database wrote it. */
export function recognise(start: Uint8Array, options: FormatOptions & { readonly format?: string }): Recognised {
  const { format: given, keyColumn, records, encoding = null } = options;
  if (isRdb(start)) return { format: REDIS_RDB, head: [], note: `the file is ${REDIS_RDB.title}` };
  const text = textOfHead(start, encoding);
  const head = outlinesOf(text);
  if (given !== undefined) return { format: FORMATS[given] ?? null, head };
  if (records !== undefined) return { format: null, head, hasRevisions: COUCHDB.matches(head) };
  if (text.startsWith("$ion_1_0"))
    throw new CliError(EXIT.usage, "this is Amazon Ion: export the table as DynamoDB JSON. Nothing is written");
  if (keyColumn === undefined) refuseOtherExports(head);
  const [name, format] = Object.entries(FORMATS).find(([, candidate]) => candidate.matches(head)) ?? [];
  // A key column implies that the objects contain their keys, which isn't so in a Firebase tree.
  if (!format || (format === FIREBASE && keyColumn !== undefined)) return { format: null, head };
  if (keyColumn === undefined || !(format.isPlainKey ?? hasScalars)(head, keyColumn))
    return { format, head, note: `the file is ${format.title}` };
  // The file is imported as plain JSON, because the stored values must not depend on whether it happens to resemble an export.
  const note = `the file looks like ${format.title}, but with this --key-column its objects are stored as they are: add --format ${name} to convert them`;
  return { format: null, head, hasRevisions: format === COUCHDB, note };
}
