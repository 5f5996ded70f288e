import { expect, test } from "vitest";
import { MemoryAccount } from "../../../src/runtime/env/memory-account.ts";
import { MemoryGuard } from "../../../src/runtime/env/memory-guard.ts";
import { makeTestEnv } from "../../api/http/test-env.ts";

const MIB = 2 ** 20;

/** A process of 256 MiB, in which each request leaves three times its size as garbage. */
function guarded(liveMib: number, { keepsFreedSpace = false, diesYoung = false } = {}) {
  const { env, advance } = makeTestEnv();
  const account = new MemoryAccount({ accountBytes: 52 * MIB, reserveBytes: 0 });
  const size = { liveMib, garbageMib: 0, peakMib: 0, collections: 0, isTight: false };
  const setHeapGrowth = (isTight: boolean): void => void Object.assign(size, { isTight });
  const collect = (): void => void Object.assign(size, { garbageMib: 0, collections: size.collections + 1 });
  const usedBytes = (): number => (keepsFreedSpace ? size.peakMib : size.liveMib + size.garbageMib) * MIB;
  const bufferBytes = (): number => size.garbageMib * MIB;
  const scavenge = (): void => void (diesYoung && Object.assign(size, { garbageMib: 0 }));
  const guard = new MemoryGuard(
    { limitBytes: 256 * MIB, usedBytes, bufferBytes, scavenge, collect, setHeapGrowth },
    account,
    env.timers,
  );
  const serve = (requests: number): void => {
    for (let i = 0; i < requests; i++) {
      const claim = account.claim("requests");
      claim.resize(MIB);
      size.garbageMib += 3;
      size.peakMib = Math.max(size.peakMib, size.liveMib + size.garbageMib);
      claim.release();
    }
  };
  return { guard, account, size, serve, advance };
}

test("garbage is collected before it fills the memory, and not after each request", () => {
  const { size, serve } = guarded(100);
  serve(200);
  expect(size.peakMib).toBeLessThan(170);
  expect(size.collections).toBeLessThan(20);
});

test("a process whose allocator keeps the space of freed buffers doesn't grow with each collection", () => {
  const { size, serve } = guarded(100, { keepsFreedSpace: true });
  serve(1_000);
  expect(size.peakMib).toBeLessThan(170);
});

test("garbage that dies young needs no full collections", () => {
  const { size, serve } = guarded(100, { diesYoung: true });
  serve(200);
  expect([size.peakMib < 115, size.collections]).toEqual([true, 0]);
});

test("the garbage of work without claims is collected at the next check", () => {
  const { guard, size } = guarded(100);
  guard.check();
  size.garbageMib = 80;
  guard.check();
  expect(size.garbageMib).toBe(0);
});

test("the garbage of refused work is collected too", () => {
  const { account, size } = guarded(100);
  for (let i = 0; i < 200; i++) {
    size.garbageMib += 1;
    size.peakMib = Math.max(size.peakMib, size.liveMib + size.garbageMib);
    account.claim("requests").tryResize(100 * MIB);
  }
  expect(size.peakMib).toBeLessThan(170);
});

test("V8 collects sooner only while the process is large", () => {
  const { guard, size } = guarded(170);
  guard.check();
  expect(size.isTight).toBe(true);
  size.liveMib = 100;
  guard.check();
  expect(size.isTight).toBe(false);
});

test("a process that stays too large accepts less work, none if it nears its limit, and all again once it has shrunk", () => {
  const { account, size, serve, advance } = guarded(190);
  serve(1);
  advance(1_000);
  expect(account.freeBytes("requests") / MIB).toBeCloseTo(36.1, 1);
  // The excess takes at most half of the account. The 10.4 MiB above the critical size count twice more.
  size.liveMib = 205;
  advance(1_000);
  expect(account.freeBytes("requests") / MIB).toBeCloseTo(26 - 2 * 10.44, 1);
  size.liveMib = 215;
  advance(1_000);
  expect(account.freeBytes("requests")).toBe(0);
  size.liveMib = 100;
  advance(1_000);
  expect(account.freeBytes("requests")).toBe(52 * MIB);
});

test("a process that stays too large collects when its work has ended, and not after each claim", () => {
  const { account, size, advance } = guarded(190);
  for (let i = 0; i < 50; i++) {
    const claim = account.claim("requests");
    claim.resize(16 * MIB);
    claim.release();
    advance(100);
  }
  expect(size.collections).toBe(1);
  advance(1_000);
  expect(size.collections).toBe(2);
});

test("a process with room below its goal collects less often", () => {
  const { size, serve } = guarded(160);
  serve(100);
  expect(size.peakMib).toBeLessThan(200);
  expect(size.collections).toBeLessThan(12);
});

test("a process that a collection leaves too large accepts less work within the same turn", () => {
  const { account, serve } = guarded(225);
  serve(1);
  expect(account.freeBytes("requests")).toBe(0);
});
