import { type LiveEvent, type QueryResult, type SqlValue, toBase64, toJson, type View } from "../../../db/api.ts";
import { utf8 } from "../../../kernel/bytes.ts";
import { PIECE_BYTES } from "../../listener/stalled-clients.ts";

// Encodes results piece by piece, so that the text of a whole result is never in memory.

export interface Piece {
  readonly bytes: Uint8Array;
  readonly isLast: boolean;
}

/** Joins short texts and splits long ones. There is at least one piece. */
export function* piecesOf(texts: Iterable<string>): Generator<Piece, void> {
  let pending = "";
  for (const text of texts) {
    if (pending.length >= PIECE_BYTES) {
      yield* split(utf8(pending), false);
      pending = "";
    }
    pending += text;
  }
  yield* split(utf8(pending), true);
}

function* split(bytes: Uint8Array, isLast: boolean): Generator<Piece, void> {
  let at = 0;
  // Copies, because a view would keep all the bytes alive.
  for (; bytes.length - at > 2 * PIECE_BYTES; at += PIECE_BYTES)
    yield { bytes: bytes.slice(at, at + PIECE_BYTES), isLast: false };
  yield { bytes: at === 0 ? bytes : bytes.slice(at), isLast };
}

export function jsonOf({ columns, rows }: QueryResult): Iterable<string> {
  return listOf(`{"columns":${columnsJson(columns)},"rows":[`, rows, (row) => row.map(valueView), "]}");
}

/** The first line has the columns, each further line a row. */
export function* linesOf({ columns, rows }: QueryResult): Iterable<string> {
  yield `{"columns":${columnsJson(columns)}}\n`;
  for (const row of rows) yield `${JSON.stringify(row.map(valueView))}\n`;
}

/** One server-sent event. */
export function eventOf(event: LiveEvent): Iterable<string> {
  const head = `event: ${event.kind}\ndata: {`;
  const close = "]}\n\n";
  if (event.kind === "snapshot") {
    const open = `${head}"columns":${columnsJson(event.columns)},"rows":[`;
    return listOf(open, event.rows, ({ id, values }) => ({ id, values: values.map(valueView) }), close);
  }
  return listOf(
    `${head}"changes":[`,
    event.changes,
    (row) => (row.change === "delete" ? row : { ...row, values: row.values.map(valueView) }),
    close,
  );
}

/** Rows have only plain values, and there are many of them: so they are written without `toJson`. */
function* listOf<T>(open: string, rows: readonly T[], viewOf: (row: T) => unknown, close: string): Iterable<string> {
  yield open;
  for (const [i, row] of rows.entries()) yield (i === 0 ? "" : ",") + JSON.stringify(viewOf(row));
  yield close;
}

function columnsJson(columns: QueryResult["columns"]): string {
  return toJson(columns.map(({ name, type }) => ({ name, type })));
}

/** Integers beyond 2^53 become text, because clients in JavaScript would round the number. */
function valueView(value: SqlValue): View {
  if (typeof value === "bigint") return String(value);
  return value instanceof Uint8Array ? { $b64: toBase64(value) } : value;
}
