// `starlingdb/client/query`: SQL over a cluster's tables. It is a separate entry point, because most applications don't need it.

import { toJson } from "./json.ts";
import { checkPlainOptions, checkReadOptions } from "./options.ts";
import { lastingLines, type Sender } from "./reconnect.ts";
import type { Ask, ReadOptions } from "./transport.ts";

export type Param = string | number | boolean | null;
/** The values of a row, by the names of the columns. If a second column is called `name`, it becomes `name:1`. */
export type Row = Readonly<Record<string, unknown>>;

/** A change of a result. `update` means that the row has other values or another position. */
export interface RowChange<R> {
  readonly change: "insert" | "update" | "delete";
  /** Identifies the row, and is the same at every node. */
  readonly id: string;
  /** The new row. For `delete`, the row as it was. */
  readonly row: R;
}

export interface LiveRows<R> {
  /** All rows of the result. A row that didn't change is still the same object. */
  readonly rows: readonly R[];
  /** The changes since the result before. In the first result, every row is an insert. */
  readonly changes: readonly RowChange<R>[];
}

export interface LiveOptions {
  readonly signal?: AbortSignal;
  /** With this, the query says here why it waits, for a node or a valid token; then the rows come again. Without it, a refused token ends it. */
  readonly onError?: (error: Error) => void;
}

/** Returns the rows of a SELECT, as the nearest node has them. */
export async function query<R = Row>(
  starling: Sender,
  sql: string,
  params: readonly Param[] = [],
  options: Pick<ReadOptions, "maxStaleness"> = {},
): Promise<R[]> {
  checkReadOptions(options);
  const { maxStaleness } = options;
  const bound = maxStaleness === undefined ? "" : `?maxStaleness=${encodeURIComponent(maxStaleness)}`;
  const response = await starling.send(askFor(`/v1/query${bound}`, sql, params));
  const { columns, rows } = (await response.json()) as { columns: Columns; rows: Values[] };
  return rows.map((values) => rowOf<R>(columns, values));
}

/** Returns the rows of a SELECT, and returns them again whenever they have changed. If a node can't be reached, it continues at the next
 *  one, and reports what differs from the last result, if anything. */
export async function* live<R = Row>(
  starling: Sender,
  sql: string,
  params: readonly Param[] = [],
  options: LiveOptions = {},
): AsyncGenerator<LiveRows<R>, void> {
  checkPlainOptions(options, "signal onError");
  const { signal, onError } = options;
  const ask = { ...askFor("/v1/query?live", sql, params), signal };
  let columns: Columns = [];
  let told: Told<R>[] | null = null;
  let event = "";
  let isDue = true;
  const onWait = (error: Error): void => {
    isDue = true;
    onError?.(error);
  };
  for await (const line of lastingLines(starling, () => ask, onError && onWait)) {
    const [, name, text = ""] = /^(event|data): (.*)/.exec(line) ?? [];
    if (name === "event") event = text;
    // After a `problem` the stream ends: who asks again is told by the answer's status whether that helps.
    if (name !== "data" || event === "problem") continue;
    const data = JSON.parse(text) as { columns: Columns; rows: RawRow[]; changes: RawChange[] };
    const isSnapshot = event === "snapshot";
    if (isSnapshot) columns = data.columns;
    const named = ({ id, values = [] }: RawRow): Told<R> => ({ id, row: rowOf<R>(columns, values) });
    const now: Told<R>[] = isSnapshot ? data.rows.map(named) : changed(told ?? [], data.changes, named);
    const changes = differences(told ?? [], now);
    if (isDue || changes.length > 0) yield { rows: now.map(({ row }) => row), changes };
    isDue = false;
    told = now;
  }
}

type Columns = readonly { readonly name: string }[];
type Values = readonly unknown[];

interface RawRow {
  readonly id: string;
  readonly values?: Values;
}

interface RawChange extends RawRow {
  readonly change: string;
  readonly at?: number;
}

interface Told<R> {
  readonly id: string;
  row: R;
}

function askFor(path: string, sql: string, params: readonly Param[]): Ask {
  const headers = { "content-type": "application/json" };
  return { method: "POST", path, headers, body: toJson({ sql, params }), isQuery: true };
}

function rowOf<R>(columns: Columns, values: Values): R {
  return Object.fromEntries(columns.map(({ name }, i) => [name, values[i]])) as R;
}

/** Applies changes to a result: first removes all rows that the changes name, then inserts, in their order, each row with a position. */
function changed<R>(before: readonly Told<R>[], changes: readonly RawChange[], named: (raw: RawRow) => Told<R>) {
  const gone = new Set(changes.map(({ id }) => id));
  const kept = before.filter(({ id }) => !gone.has(id));
  const now: Told<R>[] = [];
  let next = 0;
  for (const change of changes) {
    if (change.at === undefined) continue;
    while (now.length < change.at && next < kept.length) now.push(kept[next++] as Told<R>);
    now.push(named(change));
  }
  return [...now, ...kept.slice(next)];
}

/** Returns the changes from `before` to `now`. Rows of `now` that are equal are replaced by the objects in `before`. */
function differences<R>(before: readonly Told<R>[], now: readonly Told<R>[]): RowChange<R>[] {
  const places = new Map(before.map(({ id, row }, place) => [id, { place, row }]));
  const changes: RowChange<R>[] = [];
  let last = -1;
  for (const one of now) {
    const was = places.get(one.id);
    places.delete(one.id);
    const isSame = was && (was.row === one.row || JSON.stringify(was.row) === JSON.stringify(one.row));
    if (isSame) one.row = was.row;
    if (isSame && was.place > last) last = was.place;
    else changes.push({ change: was ? "update" : "insert", id: one.id, row: one.row });
  }
  return [...Array.from(places, ([id, { row }]) => ({ change: "delete" as const, id, row })), ...changes];
}
