import { present } from "../../../core/kernel/assert.ts";
import { type ActorId, type NodeId, nodeOfActor } from "../../../core/kernel/ids.ts";
import type { HomeMap } from "../../../core/metadata/homes.ts";
import { Unavailable } from "../../../replica/api.ts";
import { receiptBuckets } from "../../../replica/idempotency/receipts.ts";
import { STEP } from "../../../replica/migration/source.ts";
import { runsWithShares } from "../../../replica/types/share-owners.ts";
import { type Shard, shardOfKey } from "../shard-map.ts";
import { type Attempt, AttemptOver, inOrder, type ShardPositions } from "./attempt.ts";
import { MigratedEdits } from "./document-edits.ts";
import { afterMove, shardsNamed, staying } from "./homes.ts";
import { hasEnded } from "./retired-actors.ts";
import { allOf } from "./rpc-client.ts";
import {
  decodeVectors,
  type MigrationRequest,
  type MigrationResponse,
  type Packed,
  type Vectors,
} from "./rpc-messages.ts";

// The data transfer of an online migration: a bulk copy, then rounds that catch up with the changes.

/** Shards of the old home that are read together. Each answer may take a MiB, and all may go to one mover in one message. */
const READS_AT_ONCE = 16;

/** A shard of the old home. The new home has each record of it as it was at `told`, or later. */
interface Old {
  readonly shard: Shard;
  told: Vectors;
}

/** A shard of the new home, and the holder that writes there. What other actors wrote up to `told` has been put right. */
export interface Mover {
  readonly shard: Shard;
  readonly node: string;
  readonly actor: string;
  told: Vectors;
}

/** One range that the first pass reads: records of the old home, receipts there, or what earlier attempts left in the new home. */
interface Range {
  readonly at: Old | Mover;
  readonly among: string | null;
  after: string | null;
}

/** Makes the new home's copy of a bucket equal to the old home's, and keeps it so. A step that fails has marked nothing as done, so it
 *  can be repeated. */
export class BucketCopy {
  readonly #attempt: Attempt;
  readonly #bucket: string;
  readonly #olds: readonly Old[];
  readonly movers: readonly Mover[];
  readonly #left: Range[];
  readonly #maps: { readonly before: HomeMap; readonly after: HomeMap };
  readonly #edits = new MigratedEdits();
  /** The runs whose shares were carried, each with its shard of the old home. */
  readonly #runs = new Map<ActorId, Shard>();
  /** Those of them whose shares go to nobody. */
  #ended: readonly ActorId[] = [];
  #serial = 0;
  /** False while a hold may exist that the move would part from its counter. */
  #areHoldsFit = false;

  static async begin(attempt: Attempt): Promise<BucketCopy> {
    const { state, move } = attempt.now;
    const { bucket, tools } = attempt;
    const beginMover = async (shard: Shard): Promise<Mover> => {
      const [node] = inOrder(tools, staying(state, shard));
      if (node === undefined) throw new Unavailable("move-waits", `no node holds shard ${shard.name}`);
      const { vectors, actor } = await tools.calls.ask(node, "begin", { bucket, shard: shard.number });
      return { shard, node, actor, told: vectors };
    };
    const movers = await allOf(shardsNamed(state, move.to).map(beginMover));
    const beginOld = async (shard: Shard): Promise<Old & { records: number }> => {
      const { vectors, records } = await attempt.askAny(shard, "begin", { bucket, shard: shard.number });
      return { shard, told: vectors, records };
    };
    const olds = await allOf(shardsNamed(state, move.from).map(beginOld));
    Object.assign(attempt.progress, { done: 0, total: olds.reduce((sum, { records }) => sum + records, 0) });
    return new BucketCopy(attempt, olds, movers);
  }

  private constructor(attempt: Attempt, olds: readonly Old[], movers: readonly Mover[]) {
    const { state, move } = attempt.now;
    this.#attempt = attempt;
    this.#bucket = move.bucket;
    this.#olds = olds;
    this.movers = movers;
    this.#maps = { before: state, after: afterMove(state, move) };
    this.#left = [
      ...[...movers, ...olds].map((at) => ({ at, among: null, after: null })),
      ...olds.flatMap((at) => receiptBuckets.map((among) => ({ at, among, after: null }))),
    ];
  }

  get isPassDone(): boolean {
    return this.#left.length === 0;
  }

  /** Carries the next page of the first pass. */
  async step(): Promise<void> {
    const range = present(this.#left[0], "the pass isn't done");
    const { at, among, after } = range;
    const ask = { bucket: this.#bucket, shard: at.shard.number, atLeast: at.told, among, after };
    const { calls } = this.#attempt.tools;
    const { records, next } = await ("node" in at
      ? calls.ask(at.node, "page", ask)
      : this.#attempt.askAny(at.shard, "page", ask));
    if ("node" in at) await this.#carry(records.map(([key]) => key));
    else await this.#write(records);
    if (!("node" in at) && among === null) this.#attempt.progress.done += records.length;
    range.after = next;
    if (next === null) this.#left.shift();
  }

  /** Carries what has changed in the old home, and writes anew what earlier movers have changed in the new one. Each shard goes on
   *  until it has reached what its holder had at some moment during this call. */
  async follow(): Promise<void> {
    for (let open = [...this.#olds, ...this.movers]; open.length > 0; ) {
      const found = await allOf(open.map((at) => this.#changesOf(at)));
      const recordsOf = (areNew: boolean): Packed[] =>
        open.flatMap((at, i) => ("node" in at === areNew ? (found[i]?.records ?? []) : []));
      const reached = new Map(open.map((at, i) => [at, present(found[i], "each shard has answered").told]));
      const [changes, foreign] = [recordsOf(false), recordsOf(true).map(([key]) => key)];
      const named = changes.flatMap(([key, , , receipts]): Packed[] =>
        receipts.length > 0 ? [[key, null, [], receipts]] : [],
      );
      const { appended, whole } = this.#edits.sort(changes, foreign);
      await this.#carry(whole, [...appended, ...named], reached).catch((error: unknown) => {
        this.#edits.forget();
        throw error;
      });
      if (found.some(({ holds }) => this.#apartAmong(holds))) this.#areHoldsFit = false;
      for (const [at, told] of reached) at.told = told;
      open = open.filter((_, i) => !found[i]?.isEnd);
    }
  }

  async #changesOf(at: Old | Mover): Promise<NonNullable<MigrationResponse<"changes">>> {
    const ask = { bucket: this.#bucket, shard: at.shard.number, atLeast: at.told };
    const found = await ("node" in at
      ? this.#attempt.tools.calls.ask(at.node, "changes", { ...ask, except: at.actor })
      : this.#attempt.askAny(at.shard, "changes", { ...ask, except: null }));
    if (!found) throw new AttemptOver(`the log of ${at.shard.name} no longer has all changes`);
    return found;
  }

  /** All that each mover has. Throws AttemptOver if a mover has started again, because its disk may have lost writes. */
  written(): Promise<{ readonly shard: Shard; readonly vectors: Vectors }[]> {
    const ofMover = async ({ shard, node, actor }: Mover): Promise<{ shard: Shard; vectors: Vectors }> => {
      const now = await this.#attempt.tools.calls.ask(node, "begin", { bucket: this.#bucket, shard: shard.number });
      if (now.actor !== actor) throw new AttemptOver(`${node} has started again`);
      return { shard, vectors: now.vectors };
    };
    return allOf(this.movers.map(ofMover));
  }

  /** Throws AttemptOver if no member has any more what this copy has seen, because disks went back: each question would wait for it. */
  mustNotBeAhead(stands: ShardPositions): void {
    for (const { shard, told } of [...this.#olds, ...this.movers]) {
      const left = decodeVectors(stands.of(shard));
      const isLost = decodeVectors(told).some((vector, i) => vector.size > 0 && !left[i]?.reaches(vector));
      if (isLost) throw new AttemptOver(`${shard.name} has lost writes that this attempt has seen`);
    }
  }

  /** Shares are carried as fit to be sold until their nodes say otherwise: the pass waits for no member, and a run may end at any time.
   *  Throws Unavailable if a node can't tell yet, or if shares went to the wrong heir. The records are then passed over again. */
  mustHaveRightHeirs(stands: ShardPositions): void {
    const { state } = this.#attempt.now;
    const ended: ActorId[] = [];
    for (const [run, shard] of this.#runs) {
      const node = nodeOfActor(run);
      const verdict = hasEnded(state, shard, run, stands.selling(shard, node));
      if (verdict === null)
        throw new Unavailable("move-waits", `${node} can't tell yet whether its shares in ${shard.name} may be sold`);
      if (verdict) ended.push(run);
    }
    if (ended.join() !== this.#ended.join()) {
      this.#ended = ended;
      this.#left.splice(0, this.#left.length, ...this.#olds.map((at) => ({ at, among: null, after: null })));
      this.#attempt.progress.done = 0;
    }
    // A closed bucket that can't be opened again comes here a second time, with no step between.
    if (this.isPassDone) return;
    throw new Unavailable("move-waits", "some counters have shares that nobody may sell, so they are compared again");
  }

  /** Throws AttemptOver if another holder must take a mover's place. */
  mustHaveMovers(): void {
    const { tools, now } = this.#attempt;
    const isUp = (node: string): boolean => node === tools.self || tools.isAlive(node as NodeId);
    for (const { shard, node } of this.movers) {
      const holders = staying(now.state, shard);
      if (!holders.includes(node) || (!isUp(node) && holders.some(isUp))) throw new AttemptOver(`${node} is gone`);
    }
  }

  /** A hold ends in one transaction with its counter. Throws Unavailable while the move would part the two.
   *  @param maySearch false while there is no time to look through all holds */
  async mustKeepHolds(maySearch: boolean): Promise<void> {
    if (this.#areHoldsFit) return;
    if (!maySearch) throw new Unavailable("move-waits", "a new hold would be parted from its counter");
    for (const { shard, told } of this.#olds)
      for (let after: string | null = null, isEnd = false; !isEnd; isEnd = after === null) {
        const ask: MigrationRequest<"holds"> = { bucket: this.#bucket, shard: shard.number, atLeast: told, after };
        const { holds, next } = await this.#attempt.askAny(shard, "holds", ask);
        const apart = this.#apartAmong(holds);
        if (apart)
          throw new Unavailable(
            "move-waits",
            `a hold in bucket ${apart.hold.bucket} and its counter in bucket ${apart.counter.bucket} would be in different shards: keep such holds or give them back`,
          );
        after = next;
      }
    this.#areHoldsFit = true;
  }

  #apartAmong(holds: MigrationResponse<"holds">["holds"]): MigrationResponse<"holds">["holds"][number] | undefined {
    const { hashing } = this.#attempt.tools;
    if (holds.length === 0) return undefined;
    const { state, move } = this.#attempt.now;
    const map = afterMove(state, move);
    return holds.find(
      ({ hold, counter }) => shardOfKey(map, hashing, hold).number !== shardOfKey(map, hashing, counter).number,
    );
  }

  /** Reads these records in the old home now, and writes them to the new one.
   *  @param others is written with them
   *  @param reached what the holders that are read must have, where that is more than was told */
  async #carry(
    keys: readonly string[],
    others: readonly Packed[] = [],
    reached?: ReadonlyMap<Old, Vectors>,
  ): Promise<void> {
    let more = others;
    const byOld = this.#byShard(this.#maps.before, this.#olds, [...new Set(keys)], (key) => key);
    for (let open = [...byOld]; open.length > 0; open = open.filter(([, left]) => left.length > 0)) {
      const readSome = async ([old, left]: [Old, string[]]): Promise<Packed[]> => {
        const { shard, told } = old;
        const ask = {
          bucket: this.#bucket,
          shard: shard.number,
          atLeast: reached?.get(old) ?? told,
          keys: left.slice(0, STEP.limit),
        };
        const records = await this.#attempt.askAny(shard, "read", ask);
        left.splice(0, records.length);
        return records;
      };
      await this.#write([...(await allOf(open.slice(0, READS_AT_ONCE).map(readSome))).flat(), ...more]);
      more = [];
    }
    if (more.length > 0) await this.#write(more);
  }

  async #write(records: readonly Packed[]): Promise<void> {
    const { tools, name: attempt } = this.#attempt;
    const serial = ++this.#serial;
    const ask = { bucket: this.#bucket, attempt, serial, ended: [...this.#ended] };
    for (const [key, body] of records)
      for (const run of runsWithShares(body))
        if (!this.#runs.has(run))
          this.#runs.set(run, shardOfKey(this.#maps.before, tools.hashing, { bucket: this.#bucket, key }));
    const byMover = this.#byShard(this.#maps.after, this.movers, records, ([key]) => key);
    const writeSome = ([{ shard, node }, some]: [Mover, Packed[]]): Promise<null> =>
      tools.calls.ask(node, "write", { ...ask, shard: shard.number, records: some });
    await allOf([...byMover].map(writeSome));
    this.#edits.note(records);
  }

  #byShard<S, T>(map: HomeMap, shards: readonly S[], items: readonly T[], keyOf: (item: T) => string): Map<S, T[]> {
    const found = new Map<S, T[]>();
    for (const item of items) {
      const { index } = shardOfKey(map, this.#attempt.tools.hashing, { bucket: this.#bucket, key: keyOf(item) });
      const shard = present(shards[index], "a home keeps its shards");
      const some = found.get(shard);
      if (some) some.push(item);
      else found.set(shard, [item]);
    }
    return found;
  }
}
