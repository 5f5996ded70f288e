// `starlingdb/client/query`: SQL over a cluster's tables. It is a separate entry point, because most applications don't need it.

import type { StarlingError } from "./errors.ts";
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
  /** The changes since the previous result. In the first result, every row is an insert. */
  readonly changes: readonly RowChange<R>[];
}

/** A client, with the session whose writes a query must see. */
interface Client extends Sender {
  readonly session?: string | undefined;
  readonly evenIfOlder?: boolean | undefined;
}

// How long a node waits for missing data of the session, if older rows are acceptable too.
const OLDER_AFTER_MS = 200;

export interface LiveOptions extends Pick<ReadOptions, "evenIfOlder"> {
  readonly signal?: AbortSignal;
  /** Called with the reason when the query waits for a node or a valid token. After the wait, the rows are delivered again. Without this
   *  callback, a refused token ends the query. */
  readonly onError?: (error: Error) => void;
}

/** Returns the rows of a SELECT, with everything that the session has written and seen. With `evenIfOlder`, it returns what a node has
 *  if no node has all of that. */
export async function query<R = Row>(
  starling: Client,
  sql: string,
  params: readonly Param[] = [],
  options: ReadOptions = {},
): Promise<R[]> {
  checkReadOptions(options);
  const { maxStaleness } = options;
  const bound = maxStaleness === undefined ? "" : `?maxStaleness=${encodeURIComponent(maxStaleness)}`;
  const response = await senderFor(starling, options).send(requestFor(`/v1/query${bound}`, sql, params));
  const { columns, rows } = (await response.json()) as { columns: Columns; rows: Values[] };
  return rows.map((values) => rowOf<R>(columns, values));
}

/** Returns the rows of a SELECT, and returns them again whenever they have changed. If a node can't be reached, it continues at the next
 *  one, and reports what differs from the last result, if anything. The first rows after each connection include the session's
 *  writes, as those of `query` do. */
export async function* live<R = Row>(
  starling: Client,
  sql: string,
  params: readonly Param[] = [],
  options: LiveOptions = {},
): AsyncGenerator<LiveRows<R>, void> {
  checkPlainOptions(options, "signal onError evenIfOlder");
  const { signal, onError } = options;
  const request = { ...requestFor("/v1/query?live", sql, params), signal };
  let columns: Columns = [];
  let previous: KeyedRow<R>[] | null = null;
  let event = "";
  let isDue = true;
  const onWait = (error: Error): void => {
    isDue = true;
    onError?.(error);
  };
  for await (const line of lastingLines(senderFor(starling, options), () => request, onError && onWait)) {
    const [, name, text = ""] = /^(event|data): (.*)/.exec(line) ?? [];
    if (name === "event") event = text;
    // The stream ends after a `problem`. The status of the reconnect then shows whether retrying can help.
    if (name !== "data" || event === "problem") continue;
    const data = JSON.parse(text) as { columns: Columns; rows: RawRow[]; changes: RawChange[] };
    const isSnapshot = event === "snapshot";
    if (isSnapshot) columns = data.columns;
    const toKeyedRow = ({ id, values = [] }: RawRow): KeyedRow<R> => ({ id, row: rowOf<R>(columns, values) });
    const current: KeyedRow<R>[] = isSnapshot
      ? data.rows.map(toKeyedRow)
      : applyChanges(previous ?? [], data.changes, toKeyedRow);
    const changes = differences(previous ?? [], current);
    if (isDue || changes.length > 0) yield { rows: current.map(({ row }) => row), changes };
    isDue = false;
    previous = current;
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

interface KeyedRow<R> {
  readonly id: string;
  row: R;
}

/** Nodes wait for the session that each request carries. With `evenIfOlder` they wait only briefly, and the request is then repeated
 *  without the wait. */
function senderFor(starling: Client, { evenIfOlder = starling.evenIfOlder }: ReadOptions): Sender {
  const send = (request: Ask, parameter: string): Promise<Response> =>
    starling.send({ ...request, path: request.path + (request.path.includes("?") ? "&" : "?") + parameter });
  return {
    async send(request) {
      if (!evenIfOlder || !starling.session) return starling.send(request);
      try {
        return await send(request, `timeoutMs=${OLDER_AFTER_MS}`);
      } catch (error) {
        // The short wait may have been too short for the bound, too.
        if (!/^(?:session|staleness)-not-met$/.test((error as StarlingError).slug)) throw error;
        return send(request, "r=node");
      }
    },
  };
}

function requestFor(path: string, sql: string, params: readonly Param[]): Ask {
  const headers = { "content-type": "application/json" };
  return { method: "POST", path, headers, body: toJson({ sql, params }), isQuery: true };
}

function rowOf<R>(columns: Columns, values: Values): R {
  return Object.fromEntries(columns.map(({ name }, i) => [name, values[i]])) as R;
}

/** Applies changes to a result: first removes all rows that the changes name, then inserts, in their order, each row with a position. */
function applyChanges<R>(
  before: readonly KeyedRow<R>[],
  changes: readonly RawChange[],
  toKeyedRow: (raw: RawRow) => KeyedRow<R>,
) {
  const changedIds = new Set(changes.map(({ id }) => id));
  const kept = before.filter(({ id }) => !changedIds.has(id));
  const current: KeyedRow<R>[] = [];
  let next = 0;
  for (const change of changes) {
    if (change.at === undefined) continue;
    while (current.length < change.at && next < kept.length) current.push(kept[next++] as KeyedRow<R>);
    current.push(toKeyedRow(change));
  }
  return [...current, ...kept.slice(next)];
}

/** Returns the changes from `before` to `now`. Rows of `now` that are equal are replaced by the objects in `before`. */
function differences<R>(before: readonly KeyedRow<R>[], current: readonly KeyedRow<R>[]): RowChange<R>[] {
  const places = new Map(before.map(({ id, row }, place) => [id, { place, row }]));
  const changes: RowChange<R>[] = [];
  let last = -1;
  for (const entry of current) {
    const old = places.get(entry.id);
    places.delete(entry.id);
    const isSame = old && (old.row === entry.row || JSON.stringify(old.row) === JSON.stringify(entry.row));
    if (isSame) entry.row = old.row;
    if (isSame && old.place > last) last = old.place;
    else changes.push({ change: old ? "update" : "insert", id: entry.id, row: entry.row });
  }
  return [...Array.from(places, ([id, { row }]) => ({ change: "delete" as const, id, row })), ...changes];
}
