import { z } from "@hono/zod-openapi";
import type { Op, Row } from "../../../../crdt/index.ts";
import { InputError } from "../../../core/kernel/assert.ts";
import { toHex, utf8 } from "../../../core/kernel/bytes.ts";
import { ProblemError } from "../../../core/kernel/problem-error.ts";
import { notMet, waitsFor } from "../../../db/consistency/durability.ts";
import { writeLevel } from "../../../db/consistency/levels.ts";
import { mustBeReadable } from "../../../db/consistency/readiness.ts";
import { meetSession } from "../../../db/consistency/session.ts";
import { wroteOf } from "../../../db/consistency/write-position.ts";
import { checkKey } from "../../../db/keys.ts";
import { livesHere, partitionOfKey } from "../../../db/local-shard.ts";
import { check } from "../../../db/values/validate.ts";
import type { WriteRequest } from "../../../replica/api.ts";
import { parseDurationMs } from "../../../runtime/config/units.ts";
import type { RowKey } from "../../../storage/store.ts";
import { type Api, rfc3339 } from "../handler/api.ts";
import { checkType, readJson } from "../request/body.ts";
import { contextOf } from "../request/context.ts";
import { checkParameters, type HttpRequest, parseQuery, type Query } from "../request/request.ts";

// A lock is a map of claims. A client writes its claim to a quorum, then reads a quorum, and has the lock if it finds no other claim.
// Of two clients, at least one reads after the other has written, so at most one succeeds. No leader is needed (I10).

const BUCKET = "locks";
const LEVELS: readonly string[] = ["quorum", "local-quorum", "node"];
const TTL_MS = { min: 1_000, max: 86_400_000 };
const BODY_BYTES = 4_096;

const leaseId = z.string().regex(/^[0-9a-f]{32}$/, "must be the lease of an earlier answer");
const ttl = z.string().max(32).openapi({ description: "How long the lease lasts, from 1s to 24h." });
export const acquireRequest = z.strictObject({ ttl, holder: z.string().max(256).optional() }).openapi("LockRequest");
export const renewRequest = z.strictObject({ ttl, lease: leaseId }).openapi("LeaseRequest");

const claimSchema = z.object({ layout: z.literal(1), holder: z.string(), untilMs: z.number().min(0).max(8e15) });

interface Claim {
  readonly lease: string;
  readonly holder: string;
  readonly untilMs: number;
}

/** The claims, the latest end first. Other values, which a client of `/v1/kv` may have written, are ignored. */
function claimsIn(row: Row): Claim[] {
  const claims = [...row.cells.values()].flatMap(({ path: [lease], content }) => {
    try {
      const json: unknown = content.kind === "register" && JSON.parse(new TextDecoder().decode(content.bytes));
      const { data } = claimSchema.safeParse(json);
      return data && lease !== undefined ? [{ ...data, lease }] : [];
    } catch {
      return []; // it is no JSON
    }
  });
  return claims.sort((a, b) => b.untilMs - a.untilMs);
}

const viewOf = ({ holder, untilMs }: Claim): { holder: string; expires: string } => ({
  holder,
  expires: rfc3339(untilMs),
});

/** One request about one lock. */
export class Lock {
  readonly #api: Api;
  readonly #call: HttpRequest;
  readonly #key: RowKey;
  readonly #query: Query;

  constructor(api: Api, call: HttpRequest, name: string) {
    call.caller.must(call.method === "GET" || call.method === "HEAD" ? "read" : "write", BUCKET);
    const query = parseQuery(call.search);
    checkParameters(query, ["level", "timeoutMs", ...(call.method === "DELETE" ? ["lease"] : [])]);
    const level = query.get("level") ?? "quorum";
    if (!LEVELS.includes(level)) throw new InputError("bad-level", `the level of a lock is ${LEVELS.join(", ")}`);
    if (!livesHere(api, BUCKET))
      throw new ProblemError("has-a-home", `bucket ${BUCKET} must live everywhere`, { status: 409 });
    this.#api = api;
    this.#call = call;
    this.#key = { bucket: BUCKET, key: checkKey(name, api.config.limits.keyBytes) };
    this.#query = new Map([...query, ["r", level], ["w", level]]);
  }

  get #nowMs(): number {
    return this.#api.env.clock.wallMs();
  }

  async claims(): Promise<unknown> {
    const live = claimsIn(await this.#read()).filter((claim) => this.#blocks(claim));
    const latest = live.filter((claim) => live.find(({ lease }) => lease === claim.lease) === claim);
    return { lock: this.#key.key, claims: latest.map(viewOf) };
  }

  async acquire(): Promise<unknown> {
    const { holder = this.#call.caller.name, ...body } = await this.#body(acquireRequest);
    const claim = { lease: this.#newLease(), holder, untilMs: this.#nowMs + ttlMsOf(body.ttl) };
    const mustBeFree = (row: Row): void => {
      const other = claimsIn(row).find((one) => one.lease !== claim.lease && this.#blocks(one));
      if (!other) return;
      const members = viewOf(other);
      throw new ProblemError(
        "lock-held",
        `${JSON.stringify(other.holder)} has claimed this lock until ${members.expires}`,
        { status: 409, members },
      );
    };
    const before = await this.#read();
    mustBeFree(before);
    const isRepeated = claimsIn(before).some(({ lease }) => lease === claim.lease);
    const ended = [...new Set(claimsIn(before).map(({ lease }) => lease))].filter((lease) => lease !== claim.lease);
    try {
      await this.#write([...ended.map(removalOf), assignmentOf(claim)], before, mustBeFree);
      mustBeFree(await this.#read());
      if (this.#nowMs >= claim.untilMs) throw leaseLost();
    } catch (error) {
      // A claim that failed would keep others out. But the first try of a repeated request may have got the lock.
      if (!isRepeated) await this.#api.replica.write(this.#requestOf([removalOf(claim.lease)], "blind"));
      throw error;
    }
    return this.#leaseView(claim);
  }

  /** Nobody else can get the lock if the new end is on a quorum before the old end has come. */
  async renew(): Promise<unknown> {
    const { lease, ttl: asked } = await this.#body(renewRequest);
    const ttlMs = ttlMsOf(asked);
    const untilMs = this.#nowMs + ttlMs;
    const row = await this.#read();
    const old = claimsIn(row).find((claim) => claim.lease === lease);
    if (!old || this.#nowMs >= old.untilMs) throw leaseLost();
    const claim = { ...old, untilMs: Math.max(untilMs, old.untilMs) };
    await this.#write([assignmentOf(claim)], row);
    // An earlier renewal may have reached too few nodes, so that its end protected nothing, and another client got the lock.
    const rivals = claimsIn(await this.#read()).filter((one) => one.lease !== lease && this.#blocks(one));
    if (this.#nowMs >= old.untilMs || rivals.length > 0) throw leaseLost();
    return this.#leaseView(claim);
  }

  async release(): Promise<void> {
    const lease = check(leaseId, this.#query.get("lease"), "bad-parameter");
    await this.#write([removalOf(lease)], await this.#read());
  }

  /** The holder's clock may be behind, and this node's clock ahead. */
  #blocks({ untilMs }: Claim): boolean {
    return this.#nowMs < untilMs + 2 * this.#api.config.clock.maxDriftMs;
  }

  /** A repeated request gets the same lease, at any node. */
  #newLease(): string {
    const { env } = this.#api;
    const named = this.#call.headers.get("idempotency-key");
    const bytes =
      named === null ? env.secretBytes(16) : env.sha256(utf8(JSON.stringify([this.#call.caller.name, named])));
    return toHex(bytes.subarray(0, 16));
  }

  async #body<T>(schema: z.ZodType<T>): Promise<T> {
    checkType(this.#call, ["application/json"]);
    return check(schema, await readJson(this.#call, BODY_BYTES), "bad-lock");
  }

  async #read(): Promise<Row> {
    const api = this.#api;
    await mustBeReadable(api);
    await meetSession(api, contextOf(this.#call, this.#query), {
      bucket: BUCKET,
      partition: () => partitionOfKey(api, this.#key),
    });
    return (await api.replica.read(this.#key)).row;
  }

  #requestOf(ops: readonly Op[], seen: WriteRequest["seen"]): WriteRequest {
    return { ...this.#key, ops, seen, author: this.#call.caller.name, requestId: this.#call.id };
  }

  /** @param read a claim that was renewed since this row was read is not removed */
  async #write(ops: readonly Op[], read: Row, guard?: (row: Row) => void): Promise<void> {
    const api = this.#api;
    const awaited = writeLevel(api, contextOf(this.#call, this.#query), BUCKET);
    const request = this.#requestOf(ops, { dots: [...read.cells.values()].map(({ dot }) => dot) });
    // The record outlives each lease, and then goes by itself.
    const life = ops.some((op) => "slot" in op) ? { life: { ttlMs: 2 * TTL_MS.max } } : {};
    const wrote = wroteOf(await api.replica.write({ ...request, ...life, ...(guard && { guard }) }));
    if ((await waitsFor(api, awaited, [wrote], wrote.isNew)) === false) throw notMet(api, awaited, [wrote]);
  }

  #leaseView(claim: Claim): unknown {
    return { lock: this.#key.key, lease: claim.lease, ...viewOf(claim) };
  }
}

function ttlMsOf(text: string): number {
  const ttlMs = parseDurationMs(text);
  if (ttlMs < TTL_MS.min || ttlMs > TTL_MS.max)
    throw new InputError("bad-lock", "the ttl of a lease is from 1s to 24h");
  return ttlMs;
}

function leaseLost(): ProblemError {
  return new ProblemError("lease-lost", "the lease has ended, or another client claims the lock: stop the work", {
    status: 409,
  });
}

const removalOf = (lease: string): Op => ({ path: [lease], removeAll: true });

function assignmentOf({ lease, holder, untilMs }: Claim): Op {
  const bytes = utf8(JSON.stringify({ layout: 1, holder, untilMs }));
  return { path: [lease], slot: { op: "assign", contentType: "application/json", bytes } };
}
