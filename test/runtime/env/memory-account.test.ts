import { expect, test } from "vitest";
import { MemoryAccount } from "../../../src/runtime/env/memory-account.ts";

const MIB = 2 ** 20;
const open = () => new MemoryAccount({ accountBytes: 30 * MIB, reserveBytes: 2 * MIB });

test("the claims of all parts add up", () => {
  const account = open();
  const [stream, upload] = [account.claim("streams"), account.claim("uploads")];
  expect([stream.tryResize(15 * MIB), upload.tryResize(16 * MIB), upload.tryResize(15 * MIB)]).toEqual([
    true,
    false,
    true,
  ]);
  expect(account.usage().filter(({ bytes }) => bytes > 0)).toEqual([
    { part: "uploads", bytes: 15 * MIB, refusals: 1 },
    { part: "streams", bytes: 15 * MIB, refusals: 0 },
  ]);
});

test("lasting claims leave a third of the account to requests", () => {
  const account = open();
  expect(account.claim("streams").tryResize(20 * MIB)).toBe(true);
  expect(account.claim("redis").tryResize(1)).toBe(false);
  expect(account.claim("requests").tryResize(10 * MIB)).toBe(true);
});

test("in a full account, small requests use the reserve, and essential work goes on in the smallest steps", () => {
  const account = open();
  account.claim("requests").resize(30 * MIB);
  const fits = [2 * MIB, MIB, MIB, 1].map((bytes) => account.claim("requests").tryResize(bytes));
  expect(fits).toEqual([false, true, true, false]);
  expect([account.stepBytes("replication", MIB), account.claim("replication").tryResize(4 * MIB)]).toEqual([1, true]);
});

test("waiting claims get their memory in the order of arrival, unless they are released", async () => {
  const account = open();
  const full = account.claim("requests");
  full.resize(30 * MIB);
  const claims = [0, 1, 2].map(() => account.claim("uploads"));
  const waits = claims.map((claim) => claim.resizeWhenFree(20 * MIB));
  claims[0]?.release();
  full.release();
  expect(claims.map(({ bytes }) => bytes / MIB)).toEqual([0, 20, 0]);
  claims[1]?.release();
  expect(await Promise.all(waits)).toEqual([false, true, true]);
});

test("lasting claims fill their extra memory before they take any from requests", () => {
  const account = new MemoryAccount({ accountBytes: 30 * MIB, reserveBytes: 0, lastingExtraBytes: 10 * MIB });
  const streams = account.claim("streams");
  expect([streams.tryResize(10 * MIB), account.freeBytes("requests") / MIB]).toEqual([true, 30]);
  expect([streams.tryResize(31 * MIB), streams.tryResize(30 * MIB)]).toEqual([false, true]);
  expect(account.freeBytes("requests") / MIB).toBe(10);
});

test("with a margin, one large request may fill the account, but many may not, and small ones still fit", () => {
  const account = new MemoryAccount({ accountBytes: 30 * MIB, reserveBytes: 0, briefMargin: 1 / 2 });
  const alone = account.claim("requests");
  expect([alone.tryResize(10 * MIB), alone.tryResize(30 * MIB)]).toEqual([true, true]);
  alone.release();
  while (account.claim("uploads").tryResize(2 * MIB));
  expect([account.bytesOf("uploads"), account.freeBytes("requests")]).toEqual([20 * MIB, 0]);
  expect(account.claim("requests").tryResize(MIB)).toBe(true);
});
