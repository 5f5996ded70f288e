import type { Limits } from "../../core/metadata/schemas.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import type { Connection } from "../../runtime/env/env.ts";

/** The parts of a request that count towards limits. */
export interface MeteredRequest {
  readonly method: string;
  readonly path?: string;
  readonly body: Pick<Uint8Array, "length"> | undefined;
  readonly connection: Connection | null;
}

type Rate = "reads" | "writes" | "bytes";

/** Calls that change nothing, although they are sent as POST. */
const READ_BY_POST = /^\/v1\/(?:query|policies\/[^/]+\/simulate|roles\/[^/]+\/try)$/;
const BATCH = "/v1/batch";

/** The rate that each batch was charged on admission, before its items were known. */
const deposits = new WeakMap<MeteredRequest, Rate>();

const RATE_UNITS: Readonly<Record<Rate, string>> = {
  reads: "reads a second",
  writes: "writes a second",
  bytes: "bytes a second to this node",
};

/** The meter that counts each connection: the one of the caller who used it last. */
const holders = new WeakMap<Connection, Meter>();

/** Stops counting a connection, because its present caller has no limits. */
export function releaseConnection(connection: Connection): void {
  holders.get(connection)?.drop(connection);
}

/** Counts one caller's requests, streams and connections against the caller's limits. Each rate limit has a token bucket that holds one
 *  second's allowance. */
export class Meter {
  /** Limits can change while the meter is in use. */
  limits: Limits;
  readonly #who: string;
  readonly #left = new Map<Rate, { amount: number; atMs: number }>();
  #streams = 0;
  readonly #connections = new Set<Connection>();

  constructor(who: string, limits: Limits) {
    this.#who = who;
    this.limits = limits;
  }

  /** Counts a request. Throws 429 if it is over a limit. */
  admit(request: MeteredRequest, nowMs: number): void {
    const { path, body, connection } = request;
    if (connection && !this.#connections.has(connection)) this.#take(connection);
    const kind = this.#kindOf(request, nowMs);
    // Bytes may go into debt, because their number is known only after the request has arrived.
    for (const [rate, needed] of [
      ["bytes", 0],
      [kind, 1],
    ] as const) {
      const waitMs = this.#waitMs(rate, needed, nowMs);
      if (waitMs > 0) throw this.#refusal(rate, waitMs);
    }
    this.#spend(kind, 1);
    if (body) this.#spend("bytes", body.length);
    if (path === BATCH) deposits.set(request, kind);
  }

  #kindOf({ method, path = "" }: MeteredRequest, nowMs: number): Rate {
    if (method === "GET" || method === "HEAD" || (method === "POST" && READ_BY_POST.test(path))) return "reads";
    // A batch may have nothing but gets.
    const isRead = path === BATCH && this.#waitMs("writes", 1, nowMs) > 0 && this.#waitMs("reads", 1, nowMs) === 0;
    return isRead ? "reads" : "writes";
  }

  /** Counts the items of a batch in place of its request. Throws 429 if a kind of them has no allowance left. Items may go into debt,
   *  because a batch with more of them than one second allows could otherwise never pass. */
  admitItems(request: MeteredRequest, items: readonly { readonly action: string }[], nowMs: number): void {
    const reads = items.filter(({ action }) => action === "get").length;
    const counts = [["reads", reads] as const, ["writes", items.length - reads] as const];
    const deposit = deposits.get(request);
    deposits.delete(request);
    for (const [rate, count] of counts) {
      const waitMs = this.#waitMs(rate, rate === deposit ? 0 : 1, nowMs);
      if (count > 0 && waitMs > 0) throw this.#refusal(rate, waitMs);
    }
    if (deposit && items.length > 0) this.#spend(deposit, -1);
    for (const [rate, count] of counts) this.#spend(rate, count);
  }

  /** Counts more keys of a request that was just admitted. They may go into debt, like the items of a batch. */
  countMore(request: MeteredRequest, keys: number, nowMs: number): void {
    this.#spend(this.#kindOf(request, nowMs), keys);
  }

  /** Counts a new connection. Throws 429 if there are too many, and closes the connection, as it would otherwise stay open
   *  unused. */
  #take(connection: Connection): void {
    const { connections } = this.limits;
    if (connections !== undefined && this.#connections.size >= connections)
      throw tooMany(`${this.#who} may have ${connections} connections to this node: close one`, "connections", 1_000, {
        connection: "close",
      });
    const isNew = !holders.has(connection);
    releaseConnection(connection);
    if (connections === undefined) return;
    holders.set(connection, this);
    this.#connections.add(connection);
    if (isNew) connection.onClose(() => releaseConnection(connection));
  }

  drop(connection: Connection): void {
    this.#connections.delete(connection);
  }

  /** Counts the records of an import, and their bytes; returns how many ms its sender should wait. */
  countImport({ records, bytes }: { readonly records: number; readonly bytes: number }, nowMs: number): number {
    const earlierMs = this.#waitMs("writes", 0, nowMs);
    this.#spend("writes", records);
    this.#waitMs("bytes", 0, nowMs);
    this.#spend("bytes", bytes);
    return Math.max(earlierMs, this.#waitMs("bytes", 0, nowMs));
  }

  #waitMs(rate: Rate, needed: number, nowMs: number): number {
    const perSecond = this.limits[rate];
    if (perSecond === undefined) return 0;
    const { amount, atMs } = this.#left.get(rate) ?? { amount: perSecond, atMs: nowMs };
    const left = Math.min(perSecond, amount + ((nowMs - atMs) * perSecond) / 1_000);
    this.#left.set(rate, { amount: left, atMs: nowMs });
    return Math.max(0, ((needed - left) * 1_000) / perSecond);
  }

  #spend(rate: Rate, amount: number): void {
    const left = this.#left.get(rate);
    if (left) left.amount -= amount;
  }

  #refusal(rate: Rate, waitMs: number): ProblemError {
    const limit = this.limits[rate];
    return tooMany(
      `${this.#who} may ask ${limit} ${RATE_UNITS[rate]} of this node: wait as Retry-After says`,
      rate,
      waitMs,
    );
  }

  /** Throws 429 if no more streams may be open. */
  mayOpen(): void {
    const { streams } = this.limits;
    if (streams !== undefined && this.#streams >= streams)
      throw tooMany(`${this.#who} may have ${streams} streams open at this node: close one`, "streams", 1_000);
  }

  /** Counts a stream until the returned function is called. Throws 429 if too many are open. */
  open(): () => void {
    this.mayOpen();
    this.#streams += 1;
    let isOpen = true;
    return () => {
      if (isOpen) this.#streams -= 1;
      isOpen = false;
    };
  }
}

function tooMany(
  message: string,
  limit: string,
  waitMs: number,
  extraHeaders: Record<string, string> = {},
): ProblemError {
  const headers = { "retry-after": String(Math.ceil(waitMs / 1_000)), ...extraHeaders };
  return new ProblemError("too-many-requests", message, { members: { limit }, headers });
}
