import { tmpdir } from "node:os";
import { expect, it, onTestFinished } from "vitest";
import { STALLED_MS } from "../../../src/api/listener/stalled-clients.ts";
import type { QueriesApi } from "../../../src/db/sql/api.ts";
import { LiveFailover, MEMORY_TIMEOUT_MS } from "../../../src/db/sql/homes/live-failover.ts";
import { present } from "../../../src/kernel/assert.ts";
import { MemoryAccount, type MemoryPart } from "../../../src/runtime/env/memory-account.ts";
import { STREAM_BYTES } from "../../../src/security/auth/stream-budget.ts";
import { makeNode, type Node } from "../../api/http/harness.ts";
import { makeTestEnv } from "../../api/http/test-env.ts";
import { traffic } from "../../api/http/traffic/exchanges.ts";
import { withTables } from "../../cluster/placement/tables-kit.ts";
import { sendJson } from "../../sim/homes.ts";
import { removeExtraRoom } from "../no-extra-room.ts";

const MIB = 2 ** 20;
/** The engine starts a process from a compiled file. */
const ENGINE = new URL("../../../dist/src/db/sql/sqlite/engine.js", import.meta.url);

const heldIn = (account: MemoryAccount, wanted: MemoryPart): number =>
  account.usage().find(({ part }) => part === wanted)?.bytes ?? -1;

it("the SQL process counts what it keeps for a live query, and keeps nothing for one that has ended", async () => {
  const { QueryProcess }: typeof import("../../../src/db/sql/sqlite/engine.ts") = await import(ENGINE.href);
  const account = new MemoryAccount({ accountBytes: MIB, reserveBytes: 0 });
  const engine = new QueryProcess(tmpdir(), { ...makeTestEnv().env, account });
  onTestFinished(() => engine.stop());
  const sql = "WITH c(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c WHERE n < ?) SELECT n FROM c";
  const numbers = (count: number) => ({ sql, params: [count], tables: [] });

  await engine.follow(numbers(12_000), 1);
  expect(await engine.follow(numbers(12_001), 1)).toMatchObject({ changes: [{ change: "insert", at: 12_000 }] });
  expect(heldIn(account, "live-queries")).toBeGreaterThan(12_000 * 32);
  await expect(engine.run(numbers(12_000))).rejects.toMatchObject({ slug: "overloaded" });
  await engine.follow(numbers(8_000), 2);
  await expect(engine.follow(numbers(9_000), 2)).rejects.toMatchObject({ slug: "overloaded" });
  for (const live of [1, 2]) engine.forget(live);
  await expect(engine.run(numbers(20_000))).rejects.toMatchObject({ slug: "too-heavy" });

  const running = engine.follow(numbers(3), 3);
  engine.forget(3);
  await running;
  expect(account.freeBytes("requests")).toBe(account.bytesMax);
  // Changes would show that the process still had the earlier result.
  expect(await engine.follow(numbers(3), 3)).toHaveProperty("rows");
});

it.each(["/v1/query", "/v1/query?live"])(
  "a stalled client of %s keeps its result until others need the room",
  async (path) => {
    removeExtraRoom();
    // The recorder of a full run reads a response to its end, so no client could stall.
    const { exchanges } = traffic;
    traffic.exchanges = null;
    onTestFinished(() => void Object.assign(traffic, { exchanges }));
    const values = ["x".repeat(MIB / 2 + 1)];
    const queries = {
      run: async () => ({ columns: [], rows: [values] }),
      async subscribe() {
        const snapshot = { kind: "snapshot", columns: [], rows: [{ id: "1", values }] } as const;
        const find = async () => ({
          live: { next: async () => snapshot, end() {} },
          isHere: true,
          isAllowed: () => true,
        });
        const live = new LiveFailover({ env: node.deps.env, find, onEnd() {} });
        await live.begin();
        return live;
      },
    } as unknown as QueriesApi;
    const node: Node = makeNode(0, { deps: { queries } });
    const { account } = node.deps.env;
    account.claim("background").resize(account.bytesMax - 1.5 * MIB);
    const init = { headers: { "content-type": "application/json" }, body: '{"sql":"SELECT 1"}' };
    const ask = (): Promise<Response> => node.call("POST", path, init);
    const pass = async (ms: number): Promise<void> => {
      for (const step of [0, ms]) {
        for (let turn = 0; turn < 100; turn++) await Promise.resolve();
        node.advance(step);
      }
    };

    const stalled = present((await ask()).body, "a result").getReader();
    expect((await stalled.read()).value?.length).toBeLessThan(MIB / 4);
    await pass(3 * STALLED_MS);
    expect((await ask()).status).toBe(503);
    await pass(STALLED_MS);
    await expect(stalled.read()).rejects.toThrow("stalled");
    const unread = await ask();
    expect(unread.status).toBe(200);
    await pass(STALLED_MS);
    // An open stream keeps only its fixed cost.
    expect(account.freeBytes("requests")).toBe(1.5 * MIB - (path.endsWith("live") ? STREAM_BYTES : 0));
    await unread.body?.cancel();
    expect(account.freeBytes("requests")).toBe(1.5 * MIB);
  },
);

it("a running live query waits for memory, and then continues with a snapshot", () =>
  withTables(1, { eu: 1 }, async (kit, c) => {
    const put = async (letter: string): Promise<void> => {
      expect((await sendJson(c, "eu1", "PUT", "/v1/kv/b/a", letter.repeat(100_000))).ok).toBe(true);
      await c.kernel.sleep(1_000);
    };
    await put("€");
    await kit.declare();
    const { account } = present(c.member("eu1").node, "it runs").env;
    const watched = await kit.watch("eu1");
    await c.kernel.sleep(1_000);
    expect(watched.history).toEqual([{ a: "€".repeat(100_000) }]);
    const other = account.claim("streams");
    other.resize(account.freeBytes("streams") - 100_000);
    await put("x");
    await c.kernel.sleep(MEMORY_TIMEOUT_MS / 2);
    expect([watched.events, heldIn(account, "live-queries") < 4_096]).toEqual([["snapshot"], true]);
    other.release();
    await c.kernel.sleep(5_000);
    expect([watched.events, watched.history.at(-1)]).toEqual([["snapshot", "snapshot"], { a: "x".repeat(100_000) }]);

    other.resize(account.freeBytes("streams") - 100_000);
    await put("y");
    await c.kernel.sleep(MEMORY_TIMEOUT_MS + 5_000);
    expect([watched.events.at(-1), watched.hasEnded]).toEqual(["problem overloaded", true]);
    expect(heldIn(account, "live-queries")).toBe(0);
  }));
