import { fromUtf8, utf8 } from "../../kernel/bytes.ts";
import type { ResultColumn, RowChange, SqlValue } from "./api.ts";

// Diffs successive results of a live query, so that its reader gets only the rows that changed.

/** A row that was sent to the reader. */
export interface SentRow {
  readonly id: string;
  /** A digest of the row's values: it changes when they do. */
  readonly fingerprint: string;
}

export interface NamedRow extends SentRow {
  readonly values: readonly SqlValue[];
}

/** Gives each row an id: from the keys among its columns, else from all of its values. Rows that would have the same id are
 *  numbered.
 *  @param digest returns a short text that differs for different texts */
export function nameRows(
  columns: readonly ResultColumn[],
  rows: readonly (readonly SqlValue[])[],
  digest: (text: string) => string,
): NamedRow[] {
  const keys = columns.flatMap(({ name }, i) => (/^key(?::\d+)?$/.test(name) ? [i] : []));
  const seen = new Map<string, number>();
  return rows.map((values) => {
    const fingerprint = digest(textOf(values));
    const name = keys.length > 0 ? digest(textOf(keys.map((i) => values[i] ?? null))) : fingerprint;
    const count = seen.get(name) ?? 0;
    seen.set(name, count + 1);
    return { id: count === 0 ? name : `${name}.${count}`, fingerprint, values };
  });
}

function textOf(values: readonly SqlValue[]): string {
  return JSON.stringify(values, (_, value: unknown) => (typeof value === "bigint" ? String(value) : value));
}

/** The form in which the rows are kept until the next run. Objects would take several times as much memory.
 *  Ids and fingerprints must have no white space. */
export function packRows(rows: readonly SentRow[]): Uint8Array {
  return utf8(rows.map(({ id, fingerprint }) => `${id} ${fingerprint}\n`).join(""));
}

export function unpackRows(packed: Uint8Array): SentRow[] {
  const lines = fromUtf8(packed).split("\n").slice(0, -1);
  return lines.map((line) => {
    const [id = "", fingerprint = ""] = line.split(" ");
    return { id, fingerprint };
  });
}

/** The changes that turn one result into the other (see RowChange). */
export function differences(before: readonly SentRow[], now: readonly NamedRow[]): RowChange[] {
  const places = new Map(before.map(({ id, fingerprint }, place) => [id, { place, fingerprint }]));
  const changes: RowChange[] = [];
  let last = -1;
  for (const [at, { id, fingerprint, values }] of now.entries()) {
    const was = places.get(id);
    places.delete(id);
    if (was && was.fingerprint === fingerprint && was.place > last) last = was.place;
    else changes.push({ change: was ? "update" : "insert", id, at, values });
  }
  return [...[...places.keys()].map((id): RowChange => ({ change: "delete", id })), ...changes];
}
