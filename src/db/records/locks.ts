import { z } from "zod";
import type { Op, Row } from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";
import { toHex, utf8 } from "../../kernel/bytes.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import type { ClientWrite } from "../../replica/api.ts";
import { Unavailable } from "../../replica/api.ts";
import { otherBody } from "../../replica/idempotency/deduplication.ts";
import { parseDurationMs } from "../../runtime/config/units.ts";
import type { RowKey } from "../../storage/store.ts";
import { notMet, waitsFor } from "../consistency/durability.ts";
import { writeLevel } from "../consistency/levels.ts";
import { mustBeReadable } from "../consistency/readiness.ts";
import { meetSession } from "../consistency/session.ts";
import type { Context } from "../context.ts";
import { checkKey } from "../keys.ts";
import type { LocalShard } from "../local-shard.ts";
import { livesHere, partitionOfKey } from "../local-shard.ts";
import { atOneShard } from "../router/one-shard.ts";
import type { Router } from "../router/router.ts";
import type { ShardOp } from "../router/shard-op.ts";
import { asIs, jsonCodec } from "../router/wire.ts";
import { wroteOf } from "../shard/write-position.ts";
import { rfc3339 } from "../values/rfc3339.ts";

// A lock is a map of claims. A client writes its claim to a quorum, then reads a quorum, and has the lock if it finds no other claim.
// Of two clients, at least one reads after the other has written, so at most one succeeds. No leader is needed (I10).

export const LOCKS_BUCKET = "locks";
export const TTL_MS = { min: 1_000, max: 86_400_000 };

const claimSchema = z.object({ layout: z.literal(1), holder: z.string(), untilMs: z.number().min(0).max(8e15) });

interface Claim {
  readonly lease: string;
  readonly holder: string;
  readonly untilMs: number;
}

/** The claims, latest expiry first. Other values, which a client of `/v1/kv` may have written, are ignored. */
function claimsIn(row: Row): Claim[] {
  const claims = [...row.cells.values()].flatMap(({ path: [lease], content }) => {
    try {
      const json: unknown = content.kind === "register" && JSON.parse(new TextDecoder().decode(content.bytes));
      const { data } = claimSchema.safeParse(json);
      return data && lease !== undefined ? [{ ...data, lease }] : [];
    } catch {
      return []; // not JSON
    }
  });
  return claims.sort((a, b) => b.untilMs - a.untilMs);
}

const viewOf = ({ holder, untilMs }: Claim): { holder: string; expires: string } => ({
  holder,
  expires: rfc3339(untilMs),
});

const requestSchema = z.discriminatedUnion("action", [
  z.object({ action: z.literal("claims") }),
  z.object({ action: z.literal("acquire"), lease: z.string(), holder: z.string(), ttlMs: z.number() }),
  z.object({ action: z.literal("renew"), lease: z.string(), ttlMs: z.number() }),
  z.object({ action: z.literal("release"), lease: z.string() }),
]);
type LockRequest = z.infer<typeof requestSchema>;

const heldSchema = z.object({ holder: z.string(), expires: z.string() });
const viewSchema = z.union([
  z.object({ lock: z.string(), claims: z.array(heldSchema) }),
  z.object({ lock: z.string(), lease: z.string(), ...heldSchema.shape }),
  z.null(),
]);
export type LockView = z.infer<typeof viewSchema>;

/** All steps of a request run at one replica, so its quorums are those of the lock's shard. */
const LOCK: ShardOp<{ readonly name: string; readonly request: LockRequest }, LockView> = {
  name: "lock",
  isRead: false,
  codec: jsonCodec(asIs(z.object({ name: z.string(), request: requestSchema })), asIs(viewSchema)),
  run: (local, context, { name, request }) =>
    perform(new Lock(local, context, name), request).catch((error: unknown) => {
      throw error instanceof ProblemError && error.slug === "level-not-met" ? tooFewNodes(error, context) : error;
    }),
};

function perform(lock: Lock, request: LockRequest): Promise<LockView> {
  switch (request.action) {
    case "claims":
      return lock.claims();
    case "acquire":
      return lock.acquire(request.lease, request.holder, request.ttlMs);
    case "renew":
      return lock.renew(request.lease, request.ttlMs);
    case "release":
      return lock.release(request.lease);
  }
}

/** Replaces the error of a lock's read or write, whose advice is about parameters that a lock doesn't have. It leaves out `written`,
 *  because a claim that too few nodes have is no lease. */
function tooFewNodes({ members: { missing } }: ProblemError, { readLevel: level }: Context): ProblemError {
  const weaker =
    level === "quorum"
      ? ". With level=local-quorum a lock needs only this region, but each region can then grant it"
      : "";
  return new ProblemError(
    "level-not-met",
    `too few nodes can be reached for a lock at level=${level}: ${[missing].flat().join(", ")} did not confirm in time. Retry, or wait longer (timeoutMs)${weaker}`,
    { members: { missing } },
  );
}

/** Advisory locks with leases. The context's read and write levels say whose agreement a lock needs. */
export class Locks {
  readonly #router: Router;

  constructor(router: Router) {
    this.#router = router;
    router.serve(LOCK);
  }

  claims(context: Context, name: string): Promise<LockView> {
    return this.#run(context, name, { action: "claims" });
  }

  /** A request with an idempotency key gets the same lease when it is retried, at any node. */
  async acquire(context: Context, name: string, ttl: string, holder: string = context.caller.name): Promise<LockView> {
    const { env } = this.#router.everywhere;
    const { caller, idempotencyKey } = context;
    const bytes =
      idempotencyKey === undefined
        ? env.secretBytes(16)
        : env.sha256(utf8(JSON.stringify([caller.name, idempotencyKey])));
    const lease = toHex(bytes.subarray(0, 16));
    return this.#run(context, name, { action: "acquire", lease, holder, ttlMs: ttlMsOf(ttl) });
  }

  async renew(context: Context, name: string, ttl: string, lease: string): Promise<LockView> {
    return this.#run(context, name, { action: "renew", lease, ttlMs: ttlMsOf(ttl) });
  }

  async release(context: Context, name: string, lease: string): Promise<void> {
    await this.#run(context, name, { action: "release", lease });
  }

  async #run(context: Context, name: string, request: LockRequest): Promise<LockView> {
    const router = this.#router;
    const { config } = router.everywhere;
    const isRead = request.action === "claims";
    context.caller.must(isRead ? "read" : "write", LOCKS_BUCKET);
    const key = { bucket: LOCKS_BUCKET, key: checkKey(name, config.limits.keyBytes) };
    return atOneShard(
      router,
      () => router.shardOf(key),
      LOCK,
      context,
      { name, request },
      isRead ? { mayRepeat: true } : {},
    );
  }
}

/** One request about one lock, at a replica. */
class Lock {
  readonly #local: LocalShard;
  readonly #context: Context;
  readonly #key: RowKey;

  constructor(local: LocalShard, context: Context, name: string) {
    this.#local = local;
    this.#context = context;
    this.#key = { bucket: LOCKS_BUCKET, key: name };
  }

  get #nowMs(): number {
    return this.#local.env.clock.wallMs();
  }

  async claims(): Promise<LockView> {
    const live = claimsIn(await this.#read()).filter((claim) => this.#blocks(claim));
    const latest = live.filter((claim) => live.find(({ lease }) => lease === claim.lease) === claim);
    return { lock: this.#key.key, claims: latest.map(viewOf) };
  }

  async acquire(ownLease: string, holder: string, ttlMs: number): Promise<LockView> {
    const claim = { lease: ownLease, holder, untilMs: this.#nowMs + ttlMs };
    const mustBeFree = (row: Row): void => {
      const live = claimsIn(row).filter((existing) => this.#blocks(existing));
      // Two clients that use one Idempotency-Key would have one lease.
      if (live.some((existing) => existing.lease === claim.lease && existing.holder !== holder)) throw otherBody();
      const other = live.find((existing) => existing.lease !== claim.lease);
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
      // Remove the failed claim, which would block other clients. But keep it if the first attempt of a retried request, or another
      // client with the same idempotency key, may hold the lock.
      const isShared = isRepeated || (error instanceof InputError && error.slug === "other-body");
      if (!isShared) await this.#local.replica.write(this.#requestOf([removalOf(claim.lease)], "blind"));
      throw error;
    }
    return this.#leaseView(claim);
  }

  /** Nobody else can get the lock if the new expiry time reaches a quorum before the old one passes. */
  async renew(lease: string, ttlMs: number): Promise<LockView> {
    const untilMs = this.#nowMs + ttlMs;
    const row = await this.#read();
    const old = claimsIn(row).find((claim) => claim.lease === lease);
    if (!old || this.#nowMs >= old.untilMs) throw leaseLost();
    const claim = { ...old, untilMs: Math.max(untilMs, old.untilMs) };
    await this.#write([assignmentOf(claim)], row);
    // An earlier renewal may have reached too few nodes, so that it protected nothing and another client got the lock.
    const rivals = claimsIn(await this.#read()).filter(
      (existing) => existing.lease !== lease && this.#blocks(existing),
    );
    if (this.#nowMs >= old.untilMs || rivals.length > 0) throw leaseLost();
    return this.#leaseView(claim);
  }

  async release(lease: string): Promise<null> {
    await this.#write([removalOf(lease)], await this.#read());
    return null;
  }

  /** The holder's clock may be behind, and this node's clock ahead. */
  #blocks({ untilMs }: Claim): boolean {
    return this.#nowMs < untilMs + 2 * this.#local.config.clock.maxDriftMs;
  }

  async #read(): Promise<Row> {
    const local = this.#local;
    await mustBeReadable(local);
    await meetSession(local, this.#context, {
      bucket: LOCKS_BUCKET,
      partition: () => partitionOfKey(local, this.#key),
    });
    const { row } = await local.replica.read(this.#key);
    // The old home deletes its replica, and knows nothing of claims in the new home.
    if (!livesHere(local, LOCKS_BUCKET))
      throw new Unavailable("moved", `bucket ${LOCKS_BUCKET} has just moved: try again`);
    return row;
  }

  #requestOf(ops: readonly Op[], seen: ClientWrite["seen"]): ClientWrite {
    return { ...this.#key, ops, seen, author: this.#context.caller.name, requestId: this.#context.requestId };
  }

  /** @param read a claim that was renewed since this row was read is not removed */
  async #write(ops: readonly Op[], read: Row, guard?: (row: Row) => void): Promise<void> {
    const local = this.#local;
    const awaited = writeLevel(local, this.#context, LOCKS_BUCKET);
    const request = this.#requestOf(ops, { dots: [...read.cells.values()].map(({ dot }) => dot) });
    // The record outlives every lease, and then expires.
    const life = ops.some((op) => "slot" in op) ? { life: { ttlMs: 2 * TTL_MS.max } } : {};
    const wrote = wroteOf(await local.replica.write({ ...request, ...life, ...(guard && { guard }) }));
    if ((await waitsFor(local, awaited, [wrote], wrote.isNew)) === false) throw notMet(local, awaited, [wrote]);
  }

  #leaseView(claim: Claim): LockView {
    return { lock: this.#key.key, lease: claim.lease, ...viewOf(claim) };
  }
}

function ttlMsOf(text: string): number {
  const ttlMs = parseDurationMs(text);
  if (ttlMs < TTL_MS.min || ttlMs > TTL_MS.max)
    throw new InputError("bad-lock", "the ttl of a lease must be from 1s to 24h");
  return ttlMs;
}

function leaseLost(): ProblemError {
  return new ProblemError("lease-lost", "the lease has expired, or another client claims the lock: stop the work", {
    status: 409,
  });
}

const removalOf = (lease: string): Op => ({ path: [lease], removeAll: true });

function assignmentOf({ lease, holder, untilMs }: Claim): Op {
  const bytes = utf8(JSON.stringify({ layout: 1, holder, untilMs }));
  return { path: [lease], slot: { op: "assign", contentType: "application/json", bytes } };
}
