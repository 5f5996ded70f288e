// Plausible wrong forms of reading a page of rows, for a scan or a snapshot.

import type { Finder, Mutant } from "./mutant.ts";
import { inFile } from "./mutant.ts";

const page = inFile("src/storage/sqlite/row-page.ts");
const reads = inFile("src/storage/sqlite/reads.ts");
const reader = inFile("src/replica/read/reader.ts");

const byStore = (named: RegExp): Finder => ({ tests: "test/storage/store-pages.test.ts", named });
const byReader = (named: RegExp): Finder => ({ tests: "test/replica/page-reads.test.ts", named });

export const ofThePages: readonly Mutant[] = [
  page("page-shifted-by-a-damaged-row", byStore(/other rows/), [
    "concat(bucket, key, sealed)",
    "bucket || key || sealed",
  ]),
  page("page-exceeds-its-bytes", byStore(/one result row/), ["<= ?2 THEN ?1", ">= 0 THEN ?1"]),
  reads("page-trusts-its-entries", byStore(/index entry/), ["total(differs) > 0", "total(differs) < 0"]),
  reads("page-trusts-an-early-end", byStore(/index entry/), ["WHEN count(*) < ?1", "WHEN count(*) > ?1"]),
  inFile("src/storage/sqlite/snapshot.ts")("copy-of-unmeasured-ranges", byStore(/has measured/), [
    " || rows >= MEASURED_ROWS_MAX",
    "",
  ]),
  reader("page-ends-the-scan-early", byReader(/full page/), [
    "if (isFull()) return { rows, next: after ?? null };",
    "if (isFull()) return { rows, next: null };",
  ]),
  reader("page-ahead-of-its-session", byReader(/commit in flight/), [
    "rows.settled(read)",
    'rows.settled({ bucket, key: "" })',
  ]),
];
