// The program of offline-sqlite.test.ts. It edits without end, and prints the key of each edit that is on its disk.
// Without a name for its edits, it sends what waits, prints what it shows, and ends by itself.

import { writeSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import sqlite3 from "sqlite3";
import { type Attachment, type Counter, connect, openOffline } from "../../src/client/offline/index.ts";
import { openSqlite } from "../../src/client/offline/sqlite/index.ts";

export interface Kills {
  all: Counter;
  [key: `edit/${string}`]: Counter;
  [key: `file/${string}`]: Attachment;
}

const [file = "", node = "", run] = process.argv.slice(2);
const storage = await openSqlite(new sqlite3.Database(file));
const bucket = connect({ nodes: [node], timeoutMs: 60_000 }).bucket<Kills>("kills");
const copy = await openOffline(bucket, { person: "ada", storage });

for (let n = 0; run; n++) {
  const key = `edit/${run}/${n}` as const;
  await copy.edit((at) => {
    at(key).increment();
    at("all").increment();
    if (n === 10) at(`file/${run}`).attach(Buffer.alloc(1_200_000, key), { type: "text/plain" });
  });
  writeSync(1, `${key} ${copy.status}\n`);
  await sleep((7 * n) % 10);
}

await copy.arrived();
while (copy.status !== "live") await sleep(10);
writeSync(1, JSON.stringify({ all: copy.at("all").now, refused: copy.refused }));
copy.close();
await storage.close();
