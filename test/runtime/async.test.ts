import { describe, expect, it } from "vitest";
import { Signal } from "../../src/runtime/async/signal.ts";
import { withTimeout } from "../../src/runtime/async/timeout.ts";
import { makeTestEnv } from "../api/http/test-env.ts";

const never = new Promise<never>(() => {});

describe("withTimeout", () => {
  it("settles like the work, and leaves no timer behind", async () => {
    const time = makeTestEnv();
    const { timers } = time.env;
    expect(await withTimeout(timers, 100, Promise.resolve("done"), () => "late")).toBe("done");
    await expect(withTimeout(timers, 100, Promise.reject(new Error("failed")), () => "late")).rejects.toThrow("failed");
    expect(time.timers).toBe(0);
  });

  it("returns the fallback, or throws its error, when the time is up", async () => {
    const time = makeTestEnv();
    const fallback = withTimeout(time.env.timers, 100, never, () => "late");
    const failure = withTimeout(time.env.timers, 100, never, () => {
      throw new Error("late");
    });
    time.advance(100);
    await Promise.all([expect(fallback).resolves.toBe("late"), expect(failure).rejects.toThrow("late")]);
  });
});

describe("Signal", () => {
  it("wakes all waiters, and cancels their timers", async () => {
    const time = makeTestEnv();
    const signal = new Signal();
    const waits = [signal.wait(), signal.waitAtMost(time.env.timers, 100)];
    signal.notify();
    await Promise.all(waits);
    expect(time.timers).toBe(0);
  });

  it("does not remember a notification, so a later wait lasts until its timeout", async () => {
    const time = makeTestEnv();
    const signal = new Signal();
    signal.notify();
    const wait = signal.waitAtMost(time.env.timers, 100).then(() => "woken");
    time.advance(99);
    expect(
      await Promise.race([
        wait,
        Promise.resolve()
          .then()
          .then(() => "waiting"),
      ]),
    ).toBe("waiting");
    time.advance(1);
    expect(await wait).toBe("woken");
  });
});
