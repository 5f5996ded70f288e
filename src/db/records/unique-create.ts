import {
  type Contest,
  contestIn,
  type Dot,
  idOfBytes,
  incarnationsOf,
  lastRoundOf,
  type Row,
  type ValueId,
  VersionVector,
} from "../../../crdt/index.ts";
import { present } from "../../kernel/assert.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import { type ClientWrite, type ContestStep, Outbid, Unavailable, type WriteResult } from "../../replica/api.ts";
import { waitsFor } from "../consistency/durability.ts";
import { writeLevel } from "../consistency/levels.ts";
import type { Context } from "../context.ts";
import { type LocalShard, livesHere, partitionOfKey } from "../local-shard.ts";
import { problemOf } from "../problems.ts";
import { writeForClient } from "./client-writes.ts";
import { BY_MAJORITY, catchUpWithMajority, contend, falseIfRefused, noMajority } from "./contention.ts";
import { countedBefore } from "./derived-write.ts";

// The creation of a unique key. Like SET NX (majority-create.ts), it reads from a majority, reserves the key, writes,
// and reads again, without a leader (I10). It adds a durable bid before the write (crdt/awards.ts), because a
// reservation is forgotten in a crash, and says nothing to a retry. With that step, this is one decree of Paxos:
//
// 1. Read. If the key has a record, and this request has neither bid nor written, the request has lost.
// 2. Reserve the key. Reservations only keep contenders from outbidding each other; safety doesn't depend on them.
// 3. Bid at a majority, and read.
// 4. If no other bid is as high, write an award at a majority: with the value, or for the record that the read found.
// 5. Read. An award that a majority had before this read is final unless a higher bid is open.
//
// A retry at any node takes the same steps. It finds the award of an earlier attempt in step 1, and continues with
// step 5. If it finds only an open bid, it outbids it, so that an award which is still on a crashed node loses.
// Another attempt may also be delayed until the record is deleted. So a request that may have one *concedes* before it
// reports a loss in step 1: it stores a receipt at a majority, and reads again. That attempt finds the receipt in step 3.
//
// Invariant: of a final award and a later bid, one writer sees the other, because two majorities share an owner. So a
// later award names another record only if the final award's record was deleted. No clock takes part in this.

/** For an award that only ends the open bids: no record has this incarnation. */
const NO_RECORD = [1];

type Creation = ClientWrite & Required<Pick<ClientWrite, "idempotencyKey">>;

/** What this replica knows of the key and the request. */
interface Standing extends Contest {
  /** Those of the record; empty if it is absent. */
  readonly incarnations: readonly ValueId[];
  /** True if only this node's clock says that the record has expired (I15). */
  readonly mayNotHaveExpired: boolean;
  /** The dots of all that the row stores. */
  readonly dots: readonly Dot[];
  /** Set if an attempt of this request has written its value. */
  readonly applied: WriteResult | null;
  /** Set if an attempt of this request has conceded. */
  readonly conceded: WriteResult | null;
}

/** Resolves once the request has won. Rejects with 409 `key-taken` if it has lost, and with `outcome-unknown` if its value
 *  was written and no majority has confirmed it. After any other error, this call has left no value. */
export async function createUnique(local: LocalShard, context: Context, request: Creation): Promise<WriteResult> {
  const contender = new Contender(local, context, request);
  try {
    return await contend(local, (sinceMs) => contender.attempt(sinceMs));
  } catch (error) {
    const type = problemOf(error)?.problem.type;
    if (!contender.hasValue || type === undefined || type === "key-taken") throw error;
    throw outcomeUnknown();
  }
}

class Contender {
  readonly #local: LocalShard;
  readonly #context: Context;
  readonly #request: Creation;
  /** The incarnation of the record that this request creates. It is the same at each node. */
  readonly #id: ValueId;
  /** The write whose receipt says that the request has conceded. Null if the request has no other attempts. */
  readonly #concession: ClientWrite | null;
  /** What a majority is known to have. */
  readonly #durable = new VersionVector();
  #created: WriteResult | null = null;
  hasValue = false;

  constructor(local: LocalShard, context: Context, request: Creation) {
    this.#local = local;
    this.#context = context;
    this.#request = request;
    this.#id = idOfBytes(Uint8Array.of(...request.idempotencyKey.id, ...request.idempotencyKey.body));
    const idempotencyKey = local.idempotency.keyOf(context, request.author, request, 1);
    this.#concession = idempotencyKey ? { ...this.#bare(), idempotencyKey } : null;
  }

  /** Resolves with false if the contender must try again. */
  async attempt(sinceMs: number): Promise<WriteResult | false> {
    const outcome = await this.#learn();
    if (outcome) return outcome;
    const { bucket, key } = this.#request;
    const reservation = await this.#local.replica.reservations.reserve({ bucket, key }, sinceMs);
    if (!reservation) return false;
    let awarded: readonly Dot[] | undefined;
    try {
      awarded = await this.#bidAndAward();
      if (!awarded) return false;
      await this.#untilAtMajority(awarded);
      return await this.#learn();
    } finally {
      reservation.release(awarded && vectorOf(awarded));
    }
  }

  /** Steps 1 and 5. Resolves with false if nothing is decided, and rejects if the request has lost. */
  async #learn(): Promise<WriteResult | false> {
    for (;;) {
      await catchUpWithMajority(this.#local, this.#request);
      const standing = await this.#standing();
      const { award, openBids, incarnations, applied, conceded } = standing;
      const isLoser = this.#isLoser(standing);
      const hasBid = applied || isLoser || openBids.some(({ content }) => content.bid.contender === this.#id);
      // An update can arrive before the creation, with its receipt.
      if (!applied && incarnations.includes(this.#id)) throw outcomeUnknown();
      if (hasBid ? openBids.length > 0 : incarnations.length === 0 && !conceded) return false;
      // An award that is gone was at all owners.
      const proof = hasBid ? (award ? [award.dot] : []) : await this.#concede();
      if (!proof.every((dot) => this.#durable.covers(dot))) await this.#untilAtMajority(proof);
      else if (applied && !isLoser) return this.#created ?? applied;
      else throw keyTaken();
    }
  }

  /** Resolves with a dot of the concession, which is written once. */
  async #concede(): Promise<readonly Dot[]> {
    return this.#concession ? (await this.#local.replica.write(this.#concession)).dots.slice(-1) : [];
  }

  /** Steps 3 and 4, up to the award's commit at this node. Resolves with the award's dots, unless it was outbid. */
  async #bidAndAward(): Promise<readonly Dot[] | undefined> {
    const before = await this.#standing();
    if (before.mayNotHaveExpired) return undefined;
    // The time keeps rounds rising at a node that still has an award which the others have collected.
    const round = Math.max(lastRoundOf(before) + 1, Math.floor(this.#local.env.clock.wallMs()));
    // If the request has written its value, the bid before that write stands for it.
    const bid = await this.#write({ kind: "bid", round, contender: before.applied ? undefined : this.#id });
    if (!bid) return undefined;
    const { dots } = bid;
    let awarded: WriteResult | undefined;
    try {
      await this.#untilAtMajority(dots);
      await catchUpWithMajority(this.#local, this.#request);
      awarded = await this.#award(round, dots);
      return awarded?.dots;
    } finally {
      if (!awarded) await this.#write({ kind: "withdraw", round, dots }).catch(falseIfRefused);
    }
  }

  async #award(round: number, dots: readonly Dot[]): Promise<WriteResult | undefined> {
    const standing = await this.#standing();
    const { incarnations, applied, conceded, award } = standing;
    if (standing.mayNotHaveExpired) return undefined;
    if (incarnations.length > 0) {
      // A contender that found this award without its record would take the record for deleted.
      await this.#untilAtMajority(standing.dots);
      return this.#write({ kind: "award", round, dots, winners: incarnations });
    }
    if (applied || conceded || this.#isLoser(standing))
      return this.#write({ kind: "award", round, dots, winners: award?.content.award.winners ?? NO_RECORD });
    const step = { kind: "create", round, dots, winners: [this.#id] } as const;
    // The write of a file can fail after its commit.
    const created = await writeForClient(this.#local, this.#context, { ...this.#request, step }).catch(
      async (error: unknown) => {
        await this.#standing();
        return undefinedIfOutbid(error);
      },
    );
    if (!created || created.isRepeated) return undefined;
    this.hasValue = true;
    this.#created = created;
    return created;
  }

  #isLoser({ award }: Standing): boolean {
    return award?.content.award.losers.includes(this.#id) ?? false;
  }

  /** A write without the request's value. Resolves with undefined if the step was outbid. */
  #write(step: ContestStep): Promise<WriteResult | undefined> {
    return this.#local.replica.write({ ...this.#bare(), step }).catch(undefinedIfOutbid);
  }

  #bare(): ClientWrite {
    const { bucket, key, author } = this.#request;
    return { bucket, key, author, ops: [], seen: "blind" };
  }

  async #standing(): Promise<Standing> {
    const local = this.#local;
    const { replica } = local;
    const conceded = this.#concession && (await countedBefore(local, this.#concession));
    let found: Omit<Standing, "applied" | "conceded"> | undefined;
    const look: ClientWrite["guard"] = (shown, _alike, ends, stored: Row = shown) => {
      found = {
        ...contestIn(stored),
        incarnations: incarnationsOf(shown),
        mayNotHaveExpired: ends?.ended !== undefined && ends.ended.atMs > replica.ends.earliestNowMs(),
        dots: [...stored.cells.values()].map(({ dot }) => dot),
      };
    };
    // The row must be from the moment at which the receipt is missing, or have what the receipt stands for.
    const applied = await countedBefore(local, { ...this.#bare(), idempotencyKey: this.#request.idempotencyKey }, look);
    if (applied) await replica.write({ ...this.#bare(), guard: look });
    this.hasValue ||= applied !== null;
    // After a move, the old home deletes its rows, and knows nothing of bids in the new home.
    if (!livesHere(local, this.#request.bucket))
      throw new Unavailable("moved", `bucket ${this.#request.bucket} has just moved: try again`);
    return { ...present(found, "a write runs its guard"), applied, conceded };
  }

  async #untilAtMajority(dots: readonly Dot[]): Promise<void> {
    const local = this.#local;
    const wrote = { partition: partitionOfKey(local, this.#request), vector: vectorOf(dots) };
    const level = writeLevel(local, BY_MAJORITY, this.#request.bucket);
    if ((await waitsFor(local, level, [wrote], true)) === false) throw noMajority();
    this.#durable.join(wrote.vector);
  }
}

function vectorOf(dots: readonly Dot[]): VersionVector {
  const vector = new VersionVector();
  for (const dot of dots) if (!vector.covers(dot)) vector.rise(dot.actor, dot.seq);
  return vector;
}

function undefinedIfOutbid(error: unknown): undefined {
  if (!(error instanceof Outbid)) throw error;
  return undefined;
}

function keyTaken(): ProblemError {
  return new ProblemError("key-taken", "this key is unique, and another request has created its record");
}

function outcomeUnknown(): ProblemError {
  return new ProblemError(
    "outcome-unknown",
    "a majority of the nodes has not confirmed who created this unique key: repeat the request with the same Idempotency-Key, at any node, to learn whether the key is yours",
    { status: 504 },
  );
}
