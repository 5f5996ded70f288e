// Mistakes in the Redis port that lose commands or replies, or that hold too much memory.

import { type Finder, inFile, type Mutant } from "./mutant.ts";

const limit = (named: RegExp): Finder => ({ tests: "test/api/redis/limits.test.ts", named });
const inRedis = (file: string) => inFile(`src/api/redis/${file}.ts`);

export const ofTheRedis: readonly Mutant[] = [
  inRedis("connection")("redis-outruns-its-reader", limit(/wait for a slow reader/), [
    "(unreadBytes > OUTPUT_BYTES &&",
    "(unreadBytes > CONNECTION_BYTES_MAX &&",
  ]),
  inRedis("connection")("redis-deadlocks-a-pipeline", limit(/before it reads/), [
    "this.#pause(memory.isShort);",
    "this.#pause(this.#reader.bytes > INPUT_BYTES);",
  ]),
  inRedis("connection")("redis-forgets-a-closed-client", limit(/until its last command has run/), [
    "return !this.#isDropped;",
    "return !this.#isDropped && !this.#isClosed;",
  ]),
  inRedis("routing")("redis-takes-unread-for-absent", limit(/travel to the holders/), [
    "replies[at] = received[i];",
    "replies[at] = received[i] ?? null;",
  ]),
  inRedis("session")("redis-commits-half-a-transaction", limit(/never ends/), [
    "this.#transaction.hasFailed = true",
    "this.#transaction.hasFailed = false",
  ]),
  inRedis("key-commands/strings")(
    "redis-incr-undoes-a-delete",
    { tests: "test/api/redis/regions.test.ts", named: /merge by their types/ },
    ["const isNumber = integerIn(value) !== null;", "const isNumber = false;"],
  ),
];
