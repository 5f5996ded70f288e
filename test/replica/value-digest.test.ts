import { createHash } from "node:crypto";
import { expect, it } from "vitest";
import { type Add, EMPTY_ROW, type Entry, encodeEntry } from "../../crdt/index.ts";
import { present } from "../../src/kernel/assert.ts";
import { toHex, utf8 } from "../../src/kernel/bytes.ts";
import { parseActorId } from "../../src/kernel/ids.ts";
import { kindOfEntry, kindOfRow } from "../../src/replica/encryption/envelope.ts";
import { receiptOf } from "../../src/replica/idempotency/deduplication.ts";
import { readReceipt, receiptRow } from "../../src/replica/idempotency/receipts.ts";
import { digestOfValues } from "../../src/replica/idempotency/value-digest.ts";
import type { KeyLocation } from "../../src/replica/rows/row-ids.ts";

const sha256 = (bytes: Uint8Array): Uint8Array => Uint8Array.from(createHash("sha256").update(bytes).digest());
const request = { id: new Uint8Array(16).fill(1), body: new Uint8Array(8).fill(2) };
const value = (field: string, text: string): Add => ({
  path: [field],
  content: { kind: "register", contentType: "application/json", bytes: utf8(text) },
});
const digestOf = (...adds: Add[]): Uint8Array => present(digestOfValues(sha256, request, adds), "it has registers");

it("a digest depends on the values and their paths, but not on their order", () => {
  const digest = digestOf(value("a", "1"), value("b", "2"));
  expect(digestOf(value("b", "2"), value("a", "1"))).toEqual(digest);
  expect(digestOf(value("a", "2"), value("b", "1"))).not.toEqual(digest);
  expect(digestOf(value("a", "1"))).not.toEqual(digest);
});

it("an encrypted bucket stores the digest of an entry and of its receipt only in the ciphertext", () => {
  const adds = [value("pin", "1234")];
  const digest = digestOf(...adds);
  const record = { bucket: "b", key: "k" };
  const stamp = { hlc: { ms: 1, counter: 0 }, author: "ada", suspect: false };
  const alike = { hasSameValues: false, digest, counted: [] };
  const entry: Entry = {
    ...record,
    actor: parseActorId("eu@1.00000000"),
    first: 1,
    adds,
    removes: [],
    stamp,
    request,
    alike,
  };
  const receipt = present(receiptOf(entry, EMPTY_ROW, []), "the entry has an idempotency key");
  const row = receiptRow({ ...record, slot: 0 } as KeyLocation, receipt, 1);
  expect(readReceipt(row.body).duplicates).toMatchObject([{ values: "alike", digest }]);
  const body = encodeEntry(entry);
  const readable = present(kindOfRow(row), "receipts are encrypted").remains(row.body);
  expect(toHex(body)).toContain(toHex(digest));
  for (const remains of [kindOfEntry(body).remains(body), readable])
    expect(toHex(remains)).not.toContain(toHex(digest));
  expect(readReceipt(readable).duplicates).toMatchObject([{ values: "own" }]);
});
