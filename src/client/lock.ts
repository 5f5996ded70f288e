// `starlingdb/client/lock`: an advisory lock whose lease is renewed until it is released or lost. It is a separate entry point, because
// most web pages don't need it.
//
// The client trusts a lease only from when it sent the request, on its own monotonic clock. With a TTL of 30 s, it renews every 6 s. If
// no renewal succeeds, it reports the loss 24 s after it sent the last successful request, which leaves the work 6 s to stop.

import { StarlingError } from "./errors.ts";
import { refused } from "./json.ts";
import { checkNames } from "./options.ts";
import type { Sender } from "./reconnect.ts";
import { throwIfAborted } from "./signals.ts";
import { newName, pause } from "./transport.ts";

export interface LockOptions {
  /** How long the lock stays taken if this process dies, from `1s` to `24h`. The default is `30s`. */
  readonly ttl?: string | undefined;
  /** Which nodes must agree. Only `quorum`, the default, keeps the lock exclusive during a network partition. */
  readonly level?: "quorum" | "local-quorum" | "node" | undefined;
  /** How long to wait while another client has the lock: a duration such as `10s`, or `true` for no limit. The default is not to wait. */
  readonly wait?: boolean | string | undefined;
  /** The name that other clients see. The default is the caller's name. */
  readonly holder?: string | undefined;
  /** Ends the wait. It has no effect once the lock is acquired. */
  readonly signal?: AbortSignal | undefined;
}

/** `AsyncDisposable`, without requiring that the application's `lib` has it. */
type Disposal = SymbolConstructor extends { readonly asyncDispose: infer Name extends symbol }
  ? { readonly [K in Name]: () => Promise<void> }
  : unknown;

/** A lock that this client has acquired. `await using` releases it at the end of the block. */
export type Lock = Disposal & {
  /** Aborts when the lock is released, or with a `lease-lost` error when the work must stop. */
  readonly signal: AbortSignal;
  /** Stops the renewals and frees the lock. If this rejects, the lock is free when its lease expires. */
  release(): Promise<void>;
};

/** The part of the TTL between two renewals, and the part that is left when the loss is reported. */
const STEP = 1 / 5;
/** The part of the TTL for one node's response, so that a node that hangs leaves time for the next. Beyond `RESPONSE_MS.max`, the
 *  client's own timeout applies. */
const RESPONSE = 3 / 10;
const RESPONSE_MS = { min: 1_000, max: 5_000 };
const RETRY_MS = 250;
const MS_PER: Readonly<Record<string, number>> = { ms: 1, s: 1_000, m: 60_000, h: 3_600_000, d: 86_400_000 };

/** Compilers that translate `await using` use the registered symbol where the runtime has none. */
const DISPOSE = (Symbol as { asyncDispose?: symbol }).asyncDispose ?? Symbol.for("Symbol.asyncDispose");

/** Sends a request about one lock, and returns the body of the response. */
type Send = (method: string, body?: object, query?: string) => Promise<string>;

/** Acquires an advisory lock, and renews its lease until it is released. Rejects with `lock-held` if another client has the lock. The lock
 *  can't stop a process that was paused beyond its lease, so work that must not happen twice also needs an idempotency key. */
export async function lock(starling: Sender, name: string, options: LockOptions = {}): Promise<Lock> {
  checkNames(options, "ttl level wait holder signal");
  const { ttl = "30s", level = "quorum", wait = false, holder, signal } = options;
  // A URL would lose these segments.
  if (typeof name !== "string" || /^\.{0,2}$/.test(name))
    throw refused('the name of a lock is a text other than "", "." and ".."', "bad-key");
  const ttlMs = msOf(ttl, "ttl");
  const untilMs = performance.now() + (wait === true ? Number.POSITIVE_INFINITY : wait ? msOf(wait, "wait") : 0);
  const path = `/v1/locks/${encodeURIComponent(name)}?level=${encodeURIComponent(level)}`;
  const timeoutMs = Math.max(RESPONSE_MS.min, RESPONSE * ttlMs);
  // Each request is safe to repeat at another node: with its idempotency key, an acquisition gets the same lease.
  const send: Send = async (method, body, query = "") => {
    const response = await starling.send({
      method,
      path: path + query,
      isQuery: true,
      ...(timeoutMs < RESPONSE_MS.max && { timeoutMs }),
      headers: { "content-type": "application/json", "idempotency-key": method === "POST" ? newName() : undefined },
      ...(body && { body: JSON.stringify(body) }),
    });
    return response.text();
  };
  for (;;) {
    throwIfAborted(signal);
    try {
      const sentMs = performance.now();
      const { lease } = JSON.parse(await send("POST", { ttl, holder })) as { lease: string };
      const held = keepRenewed(send, { ttl, lease }, ttlMs, sentMs);
      const ended = [signal, held.signal].find((each) => each?.aborted);
      if (!ended) return held;
      await held.release().catch(() => {}); // the lease expires anyway
      throw ended.reason;
    } catch (error) {
      const leftMs = untilMs - performance.now();
      if (leftMs <= 0 || !/^(?:lock-held|lease-lost)$/.test((error as StarlingError)?.slug)) throw error;
      // Two clients that claim the lock at the same moment both lose. The jitter keeps them from colliding again.
      await pause(Math.min(leftMs, RETRY_MS * (1 + 3 * Math.random())), signal);
    }
  }
}

/** @param acquiredMs when the successful acquisition was sent */
function keepRenewed(send: Send, request: { ttl: string; lease: string }, ttlMs: number, acquiredMs: number): Lock {
  const end = new AbortController();
  let expiry: ReturnType<typeof setTimeout> | undefined;
  let failure: unknown;
  const lose = (): void => {
    const error = new StarlingError("lease-lost", "the lock's lease could not be renewed: stop the work", 409);
    end.abort(Object.assign(error, { cause: failure }));
  };
  const trustFrom = (sentMs: number): void => {
    clearTimeout(expiry);
    const leftMs = sentMs + (1 - STEP) * ttlMs - performance.now();
    if (leftMs <= 0) lose();
    else if (!end.signal.aborted) expiry = setTimeout(lose, leftMs);
  };
  const renewUntilEnd = async (): Promise<void> => {
    for (let sentMs = acquiredMs; !end.signal.aborted;)
      try {
        await pause(Math.max(0, sentMs + STEP * ttlMs - performance.now()), end.signal);
        sentMs = performance.now();
        await send("PUT", request);
        failure = undefined;
        trustFrom(sentMs);
      } catch (error) {
        failure = error;
        // After any other failure the lease is still valid, and the next renewal may succeed.
        if ((error as StarlingError)?.slug === "lease-lost") lose();
      }
    clearTimeout(expiry);
  };
  trustFrom(acquiredMs);
  const renewing = renewUntilEnd();
  let isReleased = false;
  const release = async (): Promise<void> => {
    end.abort();
    // A renewal in flight could write the claim again.
    await renewing;
    if (!isReleased) await send("DELETE", undefined, `&lease=${request.lease}`);
    isReleased = true;
  };
  // The work is done by then, so a failed release must not look like failed work.
  return { signal: end.signal, release, [DISPOSE]: () => release().catch(() => {}) } as Lock;
}

function msOf(duration: unknown, option: string): number {
  if (typeof duration !== "string" || !/^(?:\d+(?:\.\d+)?(?:ms|[smhd]))+$/.test(duration))
    throw refused(`${option} is a duration with its unit, such as "30s"`, "bad-option");
  const parts = [...duration.matchAll(/([\d.]+)(\D+)/g)];
  return parts.reduce((ms, [, amount, unit = ""]) => ms + Number(amount) * (MS_PER[unit] ?? 0), 0);
}
