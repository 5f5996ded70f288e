// Plausible wrong forms of the commit log and of the memtables between it and SQLite.

import type { Finder, Mutant } from "./mutant.ts";
import { inFile } from "./mutant.ts";

const log = inFile("src/storage/sqlite/commit-log/commit-log.ts");
const frames = inFile("src/storage/sqlite/commit-log/frames.ts");
const opening = inFile("src/storage/sqlite/commit-log/open.ts");
const behind = inFile("src/storage/sqlite/write-behind/write-behind.ts");
const writer = inFile("src/storage/sqlite/writer.ts");

const by = (named: RegExp): Finder => ({ tests: "test/storage/store-write-behind.test.ts", named });

export const ofTheStore: readonly Mutant[] = [
  behind("store-replays-a-flushed-commit", by(/replays no commit/), [
    "{ stream: stream.id, seq: memtable.seq }",
    "{ stream: stream.id, seq: memtable.seq - 1 }",
  ]),
  behind("store-answers-before-the-log", by(/finds every part/), [
    "await this.#options.log.append(stream, encoded.payload);",
    "void this.#options.log.append(stream, encoded.payload);",
  ]),
  log("store-starts-with-commits-missing", by(/refuses a file that is older/), [
    "stream ? isCompleteAfter(stream, position.seq) :",
    "stream ? true :",
  ]),
  log("store-removes-unflushed-segments", by(/keeps the commits of a shard/), [
    "this.#remove(this.#older.filter(({ number }) => !needed.has(number)));",
    "this.#remove(this.#older);",
  ]),
  frames("store-takes-damage-for-a-torn-end", by(/refuses a bad frame/), [
    "secret)) return { entries, damagedAt: end };",
    "secret)) return { entries, damagedAt: null };",
  ]),
  opening("store-discards-at-each-start", by(/discards it only once/), [
    "[...(await segmentNames(folder)), DISCARD_NAME]",
    "await segmentNames(folder)",
  ]),
  writer("store-lets-earlier-versions-in", by(/raises the schema version/), [
    "needsLog: position !== null",
    "needsLog: false",
  ]),
  log("store-log-grows-with-quiet-shards", by(/keeps its limit/), [
    "=== oldest?.number) flushSoon?.();",
    "=== oldest?.number) void flushSoon;",
  ]),
];
