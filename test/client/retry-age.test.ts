import { afterEach, expect, test, vi } from "vitest";
import { attemptsOf } from "../../src/client/attempts.ts";
import { connect, type Options, type OutcomeUnknownError } from "../../src/client/index.ts";

// test/sim/scenarios/late-retries.test.ts shows what nodes do with the age of a retry.

afterEach(() => vi.useRealTimers());

/** Each request takes a second, and the first ones fail with these codes. */
function failing(...codes: string[]) {
  vi.useFakeTimers({ toFake: ["Date"] });
  const preferred: (string | null)[] = [];
  const send: NonNullable<Options["fetch"]> = async (_, init) => {
    preferred.push(new Headers(init?.headers).get("prefer"));
    vi.advanceTimersByTime(1_000);
    if (codes.length > 0) throw new TypeError("fetch failed", { cause: { code: codes.shift() } });
    return new Response(null, { status: 204, headers: { "starling-node": "eu" } });
  };
  const at = (key = "k") =>
    connect({ nodes: ["http://eu", "http://us"], fetch: send })
      .bucket("b")
      .at(key);
  return { preferred, at };
}

test("a failover and again() say the age of the first attempt", async () => {
  const { preferred, at } = failing("ECONNRESET", "ECONNRESET");
  await at()
    .delete()
    .catch((error: OutcomeUnknownError) => error.again?.());
  expect(preferred).toEqual(["session", "session,retry-age-ms=1000", "session,retry-age-ms=2000"]);
});

test("an attempt that never arrived doesn't count", async () => {
  const { preferred, at } = failing("ECONNREFUSED");
  await at().set(1);
  expect(preferred).toEqual([null, null]);
});

test("a program's key has its age in each client, for its record and for a day", async () => {
  const { preferred, at } = failing();
  for (const key of ["a", "b", "a"]) await at(key).set(1, { idempotencyKey: "order" });
  vi.advanceTimersByTime(24 * 3_600_000);
  await at("a").set(1, { idempotencyKey: "order" });
  expect(preferred).toEqual([null, null, "retry-age-ms=2000", null]);
});

test("the last 10,000 keys are remembered", () => {
  const all = Array.from({ length: 10_001 }, (_, n) => attemptsOf(`${n}`, "/"));
  expect([attemptsOf("1", "/") === all[1], attemptsOf("0", "/") === all[0]]).toEqual([true, false]);
});
