import type { Policy } from "../../../src/core/conflicts/policy.ts";
import type { Declaration } from "../../../src/core/metadata/tables.ts";
import { type Found, type TableRow, tableRow } from "../../../src/db/sql/rows.ts";
import type { FinalNode } from "./final.ts";
import { type KeyId, keyId, type Violations } from "./history.ts";

/** What a node's table holds when all has settled, and the records that it should hold. */
export interface FinalTable {
  readonly node: FinalNode;
  readonly rows: readonly TableRow[];
  readonly scanned: ReadonlyMap<string, Found>;
  /** Of its bucket, as the node knows it. */
  readonly policy: Policy;
}

/** A table holds what a scan finds, and what the node lists over HTTP. */
export function checkTable(declaration: Declaration, table: FinalTable, violations: Violations): void {
  const { node, rows, scanned, policy } = table;
  const wanted = [...scanned].flatMap(([key, found]) => tableRow(declaration, key, found, policy) ?? []);
  const [is, should] = [rows, wanted].map((all) => new Map(all.map((row) => [row.key, textOf(row)])));
  for (const key of new Set([...(is?.keys() ?? []), ...(should?.keys() ?? [])]))
    if (is?.get(key) !== should?.get(key))
      violations.add("tables equal a scan", `${node.name} has ${is?.get(key)} of ${key}; it is ${should?.get(key)}`);
  const listed = new Map<KeyId, boolean>(
    rows.map(({ key, conflict }) => [keyId({ bucket: declaration.bucket, key }), conflict]),
  );
  for (const [id, { conflict }] of node.listed)
    if (id.startsWith(`${declaration.bucket}/`) && listed.get(id) !== (conflict !== null))
      violations.add("tables equal a scan", `${id} is listed by ${node.name} and is another in its table`);
}

/** The fields of a map have no order. */
function textOf({ values, ...row }: TableRow): string {
  const sorted = values.map((value) =>
    typeof value === "string" && value.startsWith("{") ? sortedText(value) : value,
  );
  return JSON.stringify({ ...row, values: sorted });
}

function sortedText(json: string): string {
  const sort = (_: string, value: unknown): unknown =>
    typeof value === "object" && value !== null && !Array.isArray(value)
      ? Object.fromEntries(Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1)))
      : value;
  return JSON.stringify(JSON.parse(json), sort);
}
