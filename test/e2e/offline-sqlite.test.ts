import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { expect, onTestFinished, test } from "vitest";
import { connect } from "../../src/client/index.ts";
import { rngFor } from "../seed.ts";
import { RealCluster, until } from "./cluster.ts";
import type { Kills } from "./offline-sqlite.child.ts";

const rng = rngFor("offline-sqlite");

// A program with a copy in SQLite, a real node, and kill -9.

const KILLS = Number(process.env.E2E_OFFLINE_KILLS ?? 5);
const PROGRAM = fileURLToPath(new URL("../../dist/test/e2e/offline-sqlite.child.js", import.meta.url));

test(`each edit counts once through ${KILLS} kills`, { timeout: 120_000 + KILLS * 10_000 }, async () => {
  const cluster = await RealCluster.make(["eu"], { secured: false });
  onTestFinished(() => cluster.stopAll());
  await cluster.startAll();
  await cluster.founded();
  const { url } = cluster.node("eu");
  const args = [PROGRAM, join(cluster.dir, "copies.db"), url];
  const finish = (): Promise<{ stdout: string }> => promisify(execFile)(process.execPath, args, { timeout: 100_000 });
  const confirmed: string[] = [];
  let killedLive = 0;
  for (let run = 0; run < KILLS; run++) {
    const child = spawn(process.execPath, [...args, String(run)], { stdio: ["ignore", "pipe", "inherit"] });
    const ended = once(child, "close");
    let printed = "";
    child.stdout.on("data", (part) => (printed += part));
    const edits = 1 + rng.unit() * 20;
    const isSending = (): boolean => printed.split("live").length > edits;
    try {
      // Every fourth kill may come while the program starts, or repairs the file.
      if (run % 4 < 3) await until("the copy sends", async () => isSending() || child.exitCode !== null, 60_000);
      if (run === 0) await expect(finish()).rejects.toThrow("has this file open");
      await sleep(rng.unit() * 300);
    } finally {
      child.kill("SIGKILL");
    }
    expect(await ended).toEqual([null, "SIGKILL"]);
    confirmed.push(...(printed.match(/edit\S+/g) ?? []));
    killedLive += Number(printed.includes("live"));
  }
  const shown: unknown = JSON.parse((await finish()).stdout);
  const bucket = connect({ nodes: [url], timeoutMs: 60_000 }).bucket<Kills>("kills");
  const counts = new Map<string, number>();
  for await (const [key, count] of bucket.entries("edit/")) counts.set(key, count);
  expect(confirmed.filter((key) => !counts.has(key))).toEqual([]);
  expect([...counts].filter(([, count]) => count !== 1)).toEqual([]);
  // A kill can come between the write of one edit and its line.
  expect(counts.size - confirmed.length).toBeLessThanOrEqual(KILLS);
  expect([await bucket.at("all").get(), shown]).toEqual([counts.size, { all: counts.size, refused: [] }]);
  const withFiles = [...counts.keys()].filter((key) => key.endsWith("/10"));
  for (const key of withFiles) {
    const path = `kills/file/${key.split("/")[1]}`;
    const bytes = Buffer.from(await (await fetch(`${url}/v1/files/${path}`)).arrayBuffer());
    expect(bytes.equals(Buffer.alloc(1_200_000, key)), path).toBe(true);
  }
  console.log(
    `${KILLS} kills, ${killedLive} while live: ${confirmed.length} edits confirmed, ${counts.size} counted once, ${withFiles.length} with a file`,
  );
});
