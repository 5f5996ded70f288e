import { toHex, utf8 } from "../../../core/kernel/bytes.ts";
import type { RuleRange } from "../../../core/kernel/key-ranges.ts";

// Enforces row-level security. A caller who may read only some rows of a table gets a copy of these rows, and the table's file is closed
// before the statement is read. A view or a filter would not do: SQLite may evaluate the caller's conditions first, and an error in one
// tells of another row.

/** The name under which a file is attached while rows are copied. No table has it. */
export const SOURCE = "whole file";

/** Copies the rows of these ranges in one transaction, so that they show one moment. */
export function copyOf(table: string, ranges: readonly RuleRange[]): string {
  const copies = ranges.map(({ prefix, isExact }) => {
    // In hex, because a claim may have any character. No text in UTF-8 has the byte ff.
    const text = (more = ""): string => `cast(x'${toHex(utf8(prefix))}${more}' AS text)`;
    const where = isExact ? `key = ${text()}` : `key >= ${text()} AND key < ${text("ff")}`;
    return `INSERT INTO main."${table}" SELECT * FROM "${SOURCE}"."${table}" WHERE ${where};`;
  });
  return `BEGIN; ${copies.join("\n")} COMMIT`;
}
