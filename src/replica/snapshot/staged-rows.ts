import { assert } from "../../kernel/assert.ts";
import { concatBytes, Reader, Writer } from "../../kernel/bytes.ts";
import type { WireRow } from "../sync/messages.ts";

// The encoding of a snapshot's rows in the staging area, between download and installation.

/** Encodes a leaf's rows for staging: the name and length of each row, then all bodies. */
export function encodeRows(rows: readonly WireRow[]): Uint8Array {
  const names = new Writer().uint(rows.length);
  for (const { bucket, key, body } of rows) names.text(bucket).text(key).uint(body.length);
  return concatBytes([names.finish(), ...rows.map(({ body }) => body)]);
}

/** The bodies are views of these bytes. */
export function decodeRows(bytes: Uint8Array): WireRow[] {
  const names = new Reader(bytes);
  const rows = Array.from({ length: names.count(3) }, () => ({
    bucket: names.text(),
    key: names.text(),
    length: names.uint(),
  }));
  let at = bytes.length - names.left;
  const decoded = rows.map(({ bucket, key, length }) => {
    const body = bytes.subarray(at, at + length);
    at += length;
    return { bucket, key, body };
  });
  assert(at === bytes.length, "staged rows are as long as they say");
  return decoded;
}
