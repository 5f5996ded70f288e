import type { Move } from "../../../core/metadata/moves.ts";
import type { ControlState } from "../../../core/metadata/state.ts";
import { Unavailable } from "../../../replica/api.ts";
import { ignoreTransient } from "../../../replica/types/transient-errors.ts";
import { holdersOf, type Shard } from "../shard-map.ts";
import { type Attempt, AttemptOver, report } from "./attempt.ts";
import { mustHaveChunks } from "./chunk-transfer.ts";
import { holding, serving, shardsNamed } from "./homes.ts";
import { RecordTransfer } from "./record-transfer.ts";
import { allOf } from "./rpc-client.ts";
import type { MigrationResponse, Vectors } from "./rpc-messages.ts";

// The coordinator of a bucket migration. Each phase is committed in Raft, so another node can take over.

/** The bucket is closed only after a round that took at most this long, because the final round will take about as long. */
export const ROUND_MS_MAX = 1_500;
/** During the first pass, changes are migrated this often, before they are trimmed from the old home's log. If that takes
 *  longer, the pass then gets the same time, so that it ends under any load. */
const FOLLOW_MS = 5_000;
const RETRY_MS = 500;
/** A waiting move checks this often whether writes were lost. The check is slow while a member is unreachable. */
const LOSSES_MS = 5_000;
/** After a closing that failed, clients may write for this long before the next one. */
const OPEN_MS = 10_000;

/** Takes a move through its phases, for one attempt. */
export class Coordinator {
  readonly #attempt: Attempt;
  #transfer: RecordTransfer | null = null;
  #followAfterMs: number;
  #closeAfterMs = 0;
  #lossCheckAfterMs = 0;
  #hasClearedEarly = false;

  constructor(attempt: Attempt) {
    this.#attempt = attempt;
    this.#followAfterMs = attempt.nowMs + FOLLOW_MS;
  }

  /** Resolves with the reason why the attempt is over. */
  async run(): Promise<string> {
    try {
      for (;;) await this.#next();
    } catch (error) {
      if (error instanceof AttemptOver) return error.message;
      throw error;
    }
  }

  async #next(): Promise<void> {
    const attempt = this.#attempt;
    const { state, move } = attempt.now;
    try {
      if (move.isPaused) await attempt.rest(RETRY_MS);
      else if (move.isReady) await this.#awaitGroup();
      else if (move.phase === "preparing") await this.#prepare(state, move);
      else if (move.phase === "copying") await this.#transferNext(state, move);
      else if (move.phase === "closing") await this.#switch(state, move);
      else await this.#clear(state, move);
      attempt.progress.waitsFor = null;
    } catch (error) {
      if (!(error instanceof Unavailable)) throw error;
      attempt.progress.waitsFor = error.message;
      await attempt.rest(RETRY_MS);
      await this.#checkForLosses();
    }
  }

  /** The transfer follows the old home meanwhile, so that the last round stays short. */
  async #awaitGroup(): Promise<void> {
    await this.#attempt.rest(RETRY_MS);
    if (this.#attempt.now.move.phase !== "copying") return;
    this.#transfer?.mustHaveMovers();
    await this.#transfer?.follow();
  }

  /** A step may be waiting for writes that were lost. Only the positions of all members together can show that. */
  async #checkForLosses(): Promise<void> {
    const attempt = this.#attempt;
    const { state, move } = attempt.now;
    if (!this.#transfer || move.phase !== "copying" || attempt.nowMs < this.#lossCheckAfterMs) return;
    const positions = await attempt.fetchPositions(move, state.members.keys()).catch(ignoreTransient);
    this.#lossCheckAfterMs = attempt.nowMs + LOSSES_MS;
    if (positions) this.#transfer.mustNotBeAhead(positions);
  }

  /** The mover treats whatever it finds in the new home as an earlier mover's writes, so stray records must have left first. */
  async #prepare(state: ControlState, move: Move): Promise<void> {
    const shards = shardsNamed(state, move.to);
    const positions = await this.#attempt.fetchPositions(
      move,
      new Set(shards.flatMap((shard) => serving(state, shard))),
    );
    if (shards.some((shard) => positions.hasRecords(shard)))
      throw new Unavailable("move-waits", `${move.to} has stray records of the bucket, which go to ${move.from} first`);
    await report(this.#attempt.context, move, "copy");
  }

  async #transferNext(state: ControlState, move: Move): Promise<void> {
    const attempt = this.#attempt;
    this.#transfer ??= await RecordTransfer.begin(attempt);
    const transfer = this.#transfer;
    transfer.mustHaveMovers();
    if (transfer.isPassDone || attempt.nowMs >= this.#followAfterMs) {
      const startedMs = attempt.nowMs;
      await transfer.follow();
      this.#followAfterMs = attempt.nowMs + Math.max(FOLLOW_MS, attempt.nowMs - startedMs);
    }
    if (!transfer.isPassDone) return transfer.step();
    await transfer.mustKeepHolds(true);
    // A trial of the final round: the bucket isn't closed while a member is unreachable, or while that round would take long.
    const roundMs = await this.#round(state, move, transfer);
    if (roundMs > ROUND_MS_MAX)
      throw new Unavailable(
        "move-waits",
        `the last round took ${Math.round(roundMs)} ms, and writes may wait ${ROUND_MS_MAX} ms`,
      );
    if (attempt.nowMs < this.#closeAfterMs)
      throw new Unavailable("move-waits", "the last closing failed, so clients may write for a while");
    await report(attempt.context, move, "close");
  }

  async #switch(state: ControlState, move: Move): Promise<void> {
    const attempt = this.#attempt;
    try {
      if (!this.#transfer) throw new AttemptOver("another attempt has closed the bucket");
      await this.#round(state, move, this.#transfer);
      const checked = { members: [...state.members.keys()], tableVersion: state.sharding?.version ?? 0 };
      await report(attempt.context, move, "switch", checked);
    } catch (error) {
      this.#closeAfterMs = attempt.nowMs + OPEN_MS;
      await report(attempt.context, move, "reopen").catch(ignoreTransient);
      throw error;
    }
  }

  /** Establishes the six rules of a switch (docs/internals/placement.md, Bucket migration). Returns how long that took, in ms. */
  async #round(state: ControlState, move: Move, transfer: RecordTransfer): Promise<number> {
    const attempt = this.#attempt;
    const startedMs = attempt.nowMs;
    const changing = transfer.movers.find(({ shard }) => holdersOf(state, shard)?.change);
    if (changing) throw new Unavailable("move-waits", `a holder of shard ${changing.shard.name} comes or goes`);
    // Rule 1: all members have stopped writing in the old home.
    const positions = await attempt.fetchPositions(move, state.members.keys());
    const sources = shardsNamed(state, move.from).map((shard) => {
      return { shard, nodes: holding(state, shard), vectors: positions.of(shard) };
    });
    const targets = transfer.movers.map(({ shard, node }) => ({ shard, nodes: [node], vectors: positions.of(shard) }));
    await allOf([
      // Rule 2: whichever old holder the mover reads has all that the members had when they stopped.
      attempt.awaitVectors(sources, move.phase === "closing" ? move.since : null),
      // Rule 4: the mover has all that any node has of the new home, which includes the writes of earlier movers.
      attempt.awaitVectors(targets),
    ]);
    await transfer.follow();
    await transfer.mustKeepHolds(false);
    // Rule 5: no share has an heir unless its node could have sold it.
    transfer.mustHaveRightHeirs(positions);
    // Rule 3: all holders of the new home have what was migrated.
    const written = await transfer.written();
    await attempt.awaitVectors(written.map(({ shard, vectors }) => ({ shard, vectors, nodes: serving(state, shard) })));
    // Rule 6: they also have the chunks that these records name.
    if (positions.mayHaveChunks) await mustHaveChunks(attempt, shardsNamed(state, move.to));
    attempt.progress.lastRoundMs = Math.ceil(attempt.nowMs - startedMs);
    return attempt.progress.lastRoundMs;
  }

  /** Deletes the records that clients don't use: in the old home after the switch, in the new home after a cancel. */
  async #clear(state: ControlState, move: Move): Promise<void> {
    const attempt = this.#attempt;
    const shards = shardsNamed(state, move.phase === "clearing" ? move.from : move.to);
    // No client ever reads the records of a cancelled move, so an unreachable member need not delay most of their
    // removal.
    if (move.phase === "cancelling" && !this.#hasClearedEarly) {
      for (const shard of shards) await this.#empty(move, shard, null);
      this.#hasClearedEarly = true;
    }
    const syncHolders = async (): Promise<(shard: Shard) => Vectors | null> => {
      const positions = await attempt.fetchPositions(move, state.members.keys());
      await attempt.awaitVectors(
        shards.map((shard) => ({ shard, nodes: holding(state, shard), vectors: positions.of(shard) })),
      );
      return (shard) => positions.stopped(shard);
    };
    const stopped = await syncHolders();
    for (const shard of shards) await this.#empty(move, shard, stopped(shard));
    // A holder that is missing the deletions would mistake its records for strays.
    await syncHolders();
    await report(attempt.context, move, "end");
  }

  async #empty(move: Move, shard: Shard, stopped: Vectors | null): Promise<void> {
    const attempt = this.#attempt;
    attempt.progress.waitsFor = null;
    for (let after: string | null = null, isEnd = false; !isEnd; isEnd = after === null) {
      while (attempt.now.move.isPaused) await attempt.rest(RETRY_MS);
      const upTo = stopped && attempt.context.codec.encode(shard, stopped);
      const request = { bucket: move.bucket, shard: shard.number, attempt: attempt.name, after, upTo };
      const cleared: MigrationResponse<"clear"> = await attempt.callAnyHolder(shard, "clear", request);
      after = cleared.next;
    }
  }
}
