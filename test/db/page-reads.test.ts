import { describe, expect, it, onTestFinished, vi } from "vitest";
import { PageReads } from "../../src/db/page-reads.ts";
import { queueTooLong, READ_QUEUE_MS } from "../../src/db/request-budget.ts";
import { Router } from "../../src/db/router/router.ts";
import { present } from "../../src/kernel/assert.ts";
import { MemoryAccount } from "../../src/runtime/env/memory-account.ts";
import { contextWith, SETUPS } from "./setups.ts";

const MIB = 2 ** 20;

async function settle(): Promise<void> {
  for (let steps = 0; steps < 20_000; steps++) await Promise.resolve();
}

describe("the queue of page reads", () => {
  /** Two reads run at a time, and each ends when the test says so. */
  function queue() {
    const time = { nowMs: 0 };
    const account = new MemoryAccount({ accountBytes: 24 * MIB, reserveBytes: 0 });
    const reads = new PageReads({ account, clock: { monotonicMs: () => time.nowMs, wallMs: () => 0 } });
    const begun: string[] = [];
    const running: (() => void)[] = [];
    const read = (name: string) => () => {
      begun.push(name);
      return new Promise<string>((resolve) => running.push(() => resolve(name)));
    };
    const endRunning = async (): Promise<void> => {
      for (const end of running.splice(0)) end();
      await settle();
    };
    return { time, reads, begun, read, endRunning };
  }

  it("lets a stream pass the requests that wait", async () => {
    const { reads, begun, read, endRunning } = queue();
    for (let i = 0; i < 100; i++) void reads.forRequest(MIB, read("request"));
    void reads.forStream(MIB, read("stream"));
    await endRunning();
    expect(begun.indexOf("stream")).toBe(2);
  });

  it("refuses the requests that have waited too long without reading for them, and keeps the streams", async () => {
    const { time, reads, begun, read, endRunning } = queue();
    const requests = Promise.allSettled(Array.from({ length: 100 }, () => reads.forRequest(MIB, read("request"))));
    const stream = reads.forStream(MIB, read("stream"));
    time.nowMs += READ_QUEUE_MS + 1;
    await endRunning();
    await endRunning();
    expect(await stream).toBe("stream");
    expect((await requests).slice(2)).toEqual(Array(98).fill({ status: "rejected", reason: queueTooLong() }));
    expect(begun).toEqual(["request", "request", "stream"]);
  });
});

describe("pages from other nodes", () => {
  /** Enough for a large page in one of the four shards. */
  const RECORDS = 5;

  async function outsideHome() {
    const { node } = await present(SETUPS.at(-1), "the last setup has remote shards").openReal();
    const request = { headers: { "content-type": "application/json" }, body: JSON.stringify("x".repeat(60_000)) };
    for (let i = 0; i < RECORDS; i++) expect((await node.call("PUT", `/v1/kv/b/k${i}`, request)).ok).toBe(true);
    return node;
  }

  it("an export that has not begun has fetched no record", async () => {
    const node = await outsideHome();
    const one = vi.spyOn(Router.prototype, "one");
    onTestFinished(() => one.mockRestore());
    const { pages } = await node.app.parts.db.ranges.export(contextWith(), { bucket: "b", prefix: "" });
    expect(one.mock.settledResults.map(({ value }) => value.entries)).toEqual([[], [], [], []]);
    expect((await pages.next()).value).toHaveLength(1);
    await pages.return(undefined);
  });

  it("while the links have a backlog, a large listing is refused, a small one isn't, and an export waits", async () => {
    const node = await outsideHome();
    const { account } = node.around.env;
    const backlog = account.claim("replication");
    backlog.resize(0.6 * account.bytesMax);
    expect(await (await node.call("GET", "/v1/kv/b?values")).json()).toMatchObject({ status: 503, type: "overloaded" });
    expect((await node.call("GET", "/v1/kv/b")).status).toBe(200);
    const text = (await node.call("GET", "/v1/export?bucket=b")).text();
    await settle();
    backlog.release();
    node.advance(1_000);
    expect((await text).trimEnd().split("\n")).toHaveLength(RECORDS);
  });
});
