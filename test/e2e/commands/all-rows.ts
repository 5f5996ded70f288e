import type { Row, Rows } from "./row.ts";
import { ACCESS } from "./rows/access.ts";
import { APPLY } from "./rows/apply.ts";
import { BACKUPS } from "./rows/backups.ts";
import { NODES } from "./rows/nodes.ts";
import { RECORDS } from "./rows/records.ts";
import { SETTINGS } from "./rows/settings.ts";

export const ROWS: Rows = { ...ACCESS, ...APPLY, ...BACKUPS, ...NODES, ...RECORDS, ...SETTINGS };

export function rowOf(command: string): Row | undefined {
  const row = ROWS[command];
  return row && "sameAs" in row ? rowOf(row.sameAs) : row;
}

type Scenarios<K extends keyof Row> = Exclude<Row[K], string>;

/** The scenarios of one column, each with its command and its name. */
export function scenariosOf<K extends keyof Row>(column: K): [string, string, Scenarios<K>[string]][] {
  return Object.entries(ROWS).flatMap(([command, row]) => {
    const cell = "sameAs" in row ? "" : row[column];
    if (typeof cell === "string") return [];
    return Object.entries(cell).map(([name, scenario]): [string, string, Scenarios<K>[string]] => [
      command,
      name,
      scenario as Scenarios<K>[string],
    ]);
  });
}
