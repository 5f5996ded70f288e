import type { AgreedTable } from "../../core/metadata/tables.ts";
import { type RuleRanges, under } from "../../kernel/key-ranges.ts";

// Row-level security: which rows of tables a caller sees, by the keys that it may read.

/** The keys of a bucket that a caller may read. Null: all of them. */
export type Reads = (bucket: string) => RuleRanges;

type Declared = Pick<AgreedTable, "declaration">;

/** The keys of the table's rows that the caller may read. Null: all of them. */
export function rowsSeen(reads: Reads, { declaration }: Declared): RuleRanges {
  return under(reads(declaration.bucket), declaration.prefix ?? "");
}

/** True if the caller may read a row that the table can have. For that caller, other tables don't exist. */
export function sees(reads: Reads, table: Declared): boolean {
  return rowsSeen(reads, table)?.length !== 0;
}

/** True if the caller may see a table's build progress. Those figures count all records of the bucket. */
export function seesProgress(reads: Reads, { declaration }: Declared): boolean {
  return reads(declaration.bucket) === null;
}
