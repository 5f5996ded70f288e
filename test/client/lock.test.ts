import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { lock } from "../../src/client/lock.ts";
import { type Asked, recording } from "./recording.ts";

// When a lock is renewed, lost and released.

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

const granted = (): Response => Response.json({ lease: "abc" });
const problem = (type: string, status: number): Response => Response.json({ type, detail: "…" }, { status });
const methodsOf = (asked: readonly Asked[]): string[] => asked.map(({ method }) => method);
// biome-ignore lint/style/noRestrictedGlobals: the client uses the global timers, which are fake here
const after = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

test("a lock is renewed while it is held, and leaves no timer after its release", async () => {
  const { starling, asked } = recording(granted);
  const held = await lock(starling, "a/b", { ttl: "10s", level: "local-quorum" });
  await vi.advanceTimersByTimeAsync(60_000);
  expect(held.signal.aborted).toBe(false);
  expect(methodsOf(asked).filter((method) => method === "PUT").length).toBeGreaterThan(20);
  await held.release();
  await held.release();
  expect(asked.filter(({ method }) => method === "DELETE")).toMatchObject([
    { path: "/v1/locks/a%2Fb?level=local-quorum&lease=abc" },
  ]);
  expect([held.signal.aborted, vi.getTimerCount()]).toEqual([true, 0]);
});

test("a loss is reported before the lease expires, counted from when the request was sent", async () => {
  const { starling } = recording(({ method }) =>
    method === "POST" ? after(2_000).then(granted) : new Promise(() => {}),
  );
  const acquiring = lock(starling, "job", { ttl: "10s" });
  await vi.advanceTimersByTimeAsync(7_900);
  const { signal } = await acquiring;
  expect(signal.aborted).toBe(false);
  await vi.advanceTimersByTimeAsync(200);
  expect(signal.reason).toMatchObject({ slug: "lease-lost" });
});

test("a lock survives a failed renewal, but ends at once if a node says that the lease is lost", async () => {
  let renewal = (): Response => problem("level-not-met", 504);
  const { starling } = recording(({ method }) => (method === "PUT" ? renewal() : granted()));
  const { signal } = await lock(starling, "job", { ttl: "10s" });
  await vi.advanceTimersByTimeAsync(5_000);
  renewal = granted;
  await vi.advanceTimersByTimeAsync(10_000);
  expect(signal.aborted).toBe(false);
  renewal = () => problem("lease-lost", 409);
  await vi.advanceTimersByTimeAsync(2_300);
  expect([signal.reason?.slug, vi.getTimerCount()]).toEqual(["lease-lost", 0]);
});

test("an acquisition goes to the next node with the same idempotency key", async () => {
  const { starling, asked } = recording(({ node }) =>
    node === "eu" ? Promise.reject(new TypeError("reset")) : granted(),
  );
  await (await lock(starling, "job")).release();
  expect(asked.slice(0, 2)).toMatchObject([
    { node: "eu", name: expect.any(String) },
    { node: "us", name: asked[0]?.name },
  ]);
});

test("a lease that arrives too late to be trusted is released, and not returned", async () => {
  const { starling, asked } = recording(({ method }) => (method === "POST" ? after(900).then(granted) : granted()));
  const refusal = lock(starling, "job", { ttl: "1s" }).catch((error: unknown) => error);
  await vi.advanceTimersByTimeAsync(1_000);
  expect([await refusal, methodsOf(asked)]).toMatchObject([{ slug: "lease-lost" }, ["POST", "DELETE"]]);
});

test("a wait ends when the lock is free, when its time is over, or when its signal aborts", async () => {
  let isHeld = true;
  const { starling } = recording(() => (isHeld ? problem("lock-held", 409) : granted()));
  const stop = new AbortController();
  const [patient, ...others] = [{ wait: true }, {}, { wait: "3s" }, { wait: true, signal: stop.signal }].map(
    (options) =>
      lock(starling, "job", options).then(
        (held) => held.release().then(() => "acquired"),
        (error) => error.slug ?? error.name,
      ),
  );
  await vi.advanceTimersByTimeAsync(4_000);
  stop.abort();
  expect(await Promise.all(others)).toEqual(["lock-held", "lock-held", "AbortError"]);
  isHeld = false;
  await vi.advanceTimersByTimeAsync(1_200);
  expect(await patient).toBe("acquired");
});

test("a release waits for a renewal in flight, and only an explicit release reports its failure", async () => {
  const { starling, asked } = recording(({ method }) => {
    if (method === "DELETE") return problem("level-not-met", 504);
    return method === "PUT" ? after(1_000).then(granted) : granted();
  });
  const held = await lock(starling, "job", { ttl: "10s" });
  await vi.advanceTimersByTimeAsync(2_300);
  const disposing = held[Symbol.asyncDispose]();
  await vi.advanceTimersByTimeAsync(100);
  expect(methodsOf(asked)).toEqual(["POST", "PUT"]);
  await vi.advanceTimersByTimeAsync(1_000);
  await disposing;
  await expect(held.release()).rejects.toMatchObject({ slug: "level-not-met" });
  expect(vi.getTimerCount()).toBe(0);
});

test("wrong names and options are refused without a request", async () => {
  const { starling, asked } = recording(granted);
  for (const name of ["", "..", 7])
    await expect(lock(starling, name as never)).rejects.toMatchObject({ slug: "bad-key" });
  for (const options of [{ ttl: 30 }, { ttl: "30" }, { wait: 5_000 }, { timeout: "5s" }])
    await expect(lock(starling, "job", options as never)).rejects.toMatchObject({ slug: "bad-option" });
  expect(asked).toEqual([]);
});
