import { z } from "zod";
import { InputError } from "../../../kernel/assert.ts";
import { fromUtf8, Reader, utf8, Writer } from "../../../kernel/bytes.ts";
import type { StoredRow } from "../../../storage/store.ts";
import { jsonIn } from "./manifest.ts";

// The encoding of a backup's files (rows, log, runs and configuration), before compression. docs/reference/backup-format.md describes the bytes.

/** Rows of a partition, including its auxiliary rows, all as of one vector. A partition may continue in the next file. */
export interface RowsSection {
  readonly partition: number;
  /** Identifies the vector: see `rowsTag` in runs.ts. */
  readonly vector: Uint8Array;
  readonly rows: readonly StoredRow[];
}

export function encodeRows(sections: readonly RowsSection[]): Uint8Array {
  const out = new Writer();
  for (const { partition, vector, rows } of sections) {
    out.uint(partition).bytes(vector).uint(rows.length);
    for (const { bucket, key, slot, conflict, body } of rows)
      out.text(bucket).text(key).uint(slot).u8(Number(conflict)).bytes(body);
  }
  return out.finish();
}

/** Throws InputError for anything but what `encodeRows` makes. */
export function decodeRows(bytes: Uint8Array): RowsSection[] {
  const input = new Reader(bytes);
  const sections: RowsSection[] = [];
  while (input.left > 0) {
    const [partition, vector] = [input.uint(), input.bytes()];
    const rows = Array.from({ length: input.count(5) }, () => ({
      bucket: input.text(),
      key: input.text(),
      slot: input.uint(),
      conflict: input.u8() === 1,
      body: input.bytes(),
    }));
    sections.push({ partition, vector, rows });
  }
  return sections;
}

/** A log entry as it travels between nodes. Entries of encrypted buckets stay encrypted. */
export interface LoggedEntry {
  readonly partition: number;
  /** The time of the entry's stamp. It is stored separately, because an encrypted entry can't be read. */
  readonly atMs: number;
  readonly body: Uint8Array;
}

export function encodeLog(entries: readonly LoggedEntry[]): Uint8Array {
  const out = new Writer();
  for (const { partition, atMs, body } of entries) out.uint(partition).uint(atMs).bytes(body);
  return out.finish();
}

/** Throws InputError for anything but what `encodeLog` makes. */
export function decodeLog(bytes: Uint8Array): LoggedEntry[] {
  return [...entriesOfLog(bytes)];
}

/** Like `decodeLog`, one entry at a time. */
export function* entriesOfLog(bytes: Uint8Array): Generator<LoggedEntry> {
  const input = new Reader(bytes);
  while (input.left > 0) yield { partition: input.uint(), atMs: input.uint(), body: input.bytes() };
}

/** @param parts some of the parts of a table of runs (crdt/vectors/vector-tables.ts) */
export function encodeRuns(parts: readonly Uint8Array[]): Uint8Array {
  const out = new Writer();
  for (const part of parts) out.bytes(part);
  return out.finish();
}

/** Throws InputError for anything but what `encodeRuns` makes. */
export function decodeRuns(bytes: Uint8Array): Uint8Array[] {
  const input = new Reader(bytes);
  const parts: Uint8Array[] = [];
  while (input.left > 0) parts.push(input.bytes());
  return parts;
}

/** The control plane's committed state, without members, join tokens, voters and private keys. */
export interface Control {
  /** `encodeState()` of src/core/metadata/codec.ts. */
  readonly state: Uint8Array;
  /** The cluster's salt, in hex. */
  readonly salt: string;
  /** The node's setting `bucket.keys`: the wrapped keys of encrypted buckets. */
  readonly bucketKeys: string | null;
}

const controlSchema = z.object({ state: z.string(), salt: z.string(), bucketKeys: z.string().nullable() });

export function encodeControl({ state, salt, bucketKeys }: Control): Uint8Array {
  return utf8(JSON.stringify({ state: fromUtf8(state), salt, bucketKeys }));
}

/** Throws InputError for anything but what `encodeControl` makes. */
export function decodeControl(bytes: Uint8Array): Control {
  const parsed = controlSchema.safeParse(jsonIn(bytes));
  if (!parsed.success) throw new InputError("backup-damaged", "this isn't the configuration of a backup");
  return { ...parsed.data, state: utf8(parsed.data.state) };
}
