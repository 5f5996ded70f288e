import { expect, onTestFinished, test, vi } from "vitest";
import { inTurn } from "../../src/db/records/loads.ts";
import { present } from "../../src/kernel/assert.ts";
import { MemoryAccount } from "../../src/runtime/env/memory-account.ts";
import { SETUPS } from "./setups.ts";

async function settle(): Promise<void> {
  for (let steps = 0; steps < 20_000; steps++) await Promise.resolve();
}

test("a small node loads few cached records of 40 kB in one turn, and counts the loads that wait", async () => {
  const { db, node } = await present(SETUPS[0], "the first setup has no home").openReal();
  const local = db.router.everywhere;
  const { account, timers } = local.env;
  expect((await node.call("PUT", "/v1/kv/b/k", { body: "x".repeat(40_000) })).ok).toBe(true);
  const cached = await local.replica.read({ bucket: "b", key: "k" });
  const turns: (() => void)[] = [];
  vi.spyOn(MemoryAccount.prototype, "bytesMax", "get").mockReturnValue(8 * local.config.limits.rowBytes);
  vi.spyOn(timers, "soon").mockImplementation((call) => void turns.push(call));
  onTestFinished(() => void vi.restoreAllMocks());
  const load = vi.fn(async () => cached);

  for (let i = 0; i < 200; i++) void inTurn(local, load, () => true);
  await settle();
  expect(load.mock.calls.length).toBeLessThan(10);
  expect(account.bytesOf("requests")).toBeGreaterThan(150 * 2_000);

  while (turns.length > 0) {
    for (const call of turns.splice(0)) call();
    await settle();
  }
  expect([load.mock.calls.length, account.bytesOf("requests")]).toEqual([200, 0]);
});
