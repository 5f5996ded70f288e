import { decodeRow, isPresent } from "../../../../crdt/index.ts";
import type { HomeMap } from "../../../core/metadata/homes.ts";
import { present } from "../../../kernel/assert.ts";
import { isMarkKey } from "../../../kernel/device-mark-keys.ts";
import { type ActorId, type NodeId, nodeOfActor } from "../../../kernel/ids.ts";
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
import type { MigrationRequest, MigrationResponse, Packed, Vectors } from "./rpc-messages.ts";

// The data transfer of an online migration: a first pass over all records, then rounds that catch up with the changes.

/** Shards of the old home that are read together. Each response may take a MiB, and all may go to one mover in one message. */
const READS_AT_ONCE = 16;

/** A shard of the old home. The new home has each of its records as of the vectors in `told`, or newer. */
interface SourceShard {
  readonly shard: Shard;
  told: Vectors;
}

/** A shard of the new home, and the holder that writes there. What other actors wrote up to the vectors in `told` has been corrected. */
export interface Mover {
  readonly shard: Shard;
  readonly node: string;
  readonly actor: string;
  told: Vectors;
}

/** One range that the first pass reads: records of the old home, receipts there, or what earlier attempts left in the new home. */
interface Range {
  readonly at: SourceShard | Mover;
  readonly among: string | null;
  after: string | null;
}

interface Changes extends Omit<NonNullable<MigrationResponse<"changes">>, "told" | "upTo"> {
  readonly told: Vectors;
  readonly upTo: Vectors | undefined;
}

/** The rows of deleted records and the marks of devices move too, but the total of a move doesn't include them. */
function isRecord([key, body]: Packed): boolean {
  return body !== null && body.length > 0 && !isMarkKey(key) && isPresent(decodeRow(body));
}

/** Makes a bucket's records in the new home equal to those in the old home, and keeps them so. A step that fails has
 *  marked nothing as done, so it can be repeated. */
export class RecordTransfer {
  readonly #attempt: Attempt;
  readonly #bucket: string;
  readonly #sources: readonly SourceShard[];
  readonly movers: readonly Mover[];
  readonly #remainingRanges: Range[];
  readonly #maps: { readonly before: HomeMap; readonly after: HomeMap };
  readonly #edits = new MigratedEdits();
  /** The runs whose shares were migrated, each with its shard of the old home. */
  readonly #runs = new Map<ActorId, Shard>();
  /** The runs among them whose shares no node inherits. */
  #ended: readonly ActorId[] = [];
  #serial = 0;
  /** False while a hold may exist that the move would separate from its counter. */
  #areHoldsChecked = false;

  static async begin(attempt: Attempt): Promise<RecordTransfer> {
    const { state, move } = attempt.now;
    const { bucket, context } = attempt;
    const beginMover = async (shard: Shard): Promise<Mover> => {
      const [node] = inOrder(context, staying(state, shard));
      if (node === undefined) throw new Unavailable("move-waits", `no node holds shard ${shard.name}`);
      const { vectors, actor } = await context.calls.call(node, "begin", { bucket, shard: shard.number });
      return { shard, node, actor, told: await context.codec.decode(shard.number, vectors) };
    };
    const movers = await allOf(shardsNamed(state, move.to).map(beginMover));
    const beginSource = async (shard: Shard): Promise<SourceShard & { records: number }> => {
      const { vectors, records } = await attempt.callAnyHolder(shard, "begin", { bucket, shard: shard.number });
      return { shard, told: await context.codec.decode(shard.number, vectors), records };
    };
    const sources = await allOf(shardsNamed(state, move.from).map(beginSource));
    Object.assign(attempt.progress, { done: 0, total: sources.reduce((sum, { records }) => sum + records, 0) });
    return new RecordTransfer(attempt, sources, movers);
  }

  private constructor(attempt: Attempt, sources: readonly SourceShard[], movers: readonly Mover[]) {
    const { state, move } = attempt.now;
    this.#attempt = attempt;
    this.#bucket = move.bucket;
    this.#sources = sources;
    this.movers = movers;
    this.#maps = { before: state, after: afterMove(state, move) };
    this.#remainingRanges = [
      ...[...movers, ...sources].map((at) => ({ at, among: null, after: null })),
      ...sources.flatMap((at) => receiptBuckets.map((among) => ({ at, among, after: null }))),
    ];
  }

  get isPassDone(): boolean {
    return this.#remainingRanges.length === 0;
  }

  /** Migrates the next page of the first pass. */
  async step(): Promise<void> {
    const range = present(this.#remainingRanges[0], "the pass isn't done");
    const { at, among, after } = range;
    const request = { ...this.#reading(at.shard, at.told), among, after };
    const { calls } = this.#attempt.context;
    const { records, next } = await ("node" in at
      ? calls.call(at.node, "page", request)
      : this.#attempt.callAnyHolder(at.shard, "page", request));
    if ("node" in at) await this.#migrateRecords(records.map(([key]) => key));
    else await this.#write(records);
    if (!("node" in at) && among === null) this.#attempt.progress.done += records.filter(isRecord).length;
    range.after = next;
    if (next === null) this.#remainingRanges.shift();
  }

  /** Migrates what has changed in the old home, and rewrites what earlier movers have changed in the new one. Each
   *  shard continues until it has reached what its holder had at the first request, however much is written meanwhile. */
  async follow(): Promise<void> {
    const goals = new Map<SourceShard, Vectors | undefined>();
    for (let open = [...this.#sources, ...this.movers]; open.length > 0;) {
      const responses = await allOf(open.map((at) => this.#changesOf(at, goals.get(at))));
      for (const [i, at] of open.entries()) goals.set(at, responses[i]?.upTo);
      const recordsOf = (areNew: boolean): Packed[] =>
        open.flatMap((at, i) => ("node" in at === areNew ? (responses[i]?.records ?? []) : []));
      const reached = new Map(open.map((at, i) => [at, present(responses[i], "each shard has answered").told]));
      const [changes, foreign] = [recordsOf(false), recordsOf(true).map(([key]) => key)];
      const receiptRecords = changes.flatMap(([key, , , receipts]): Packed[] =>
        receipts.length > 0 ? [[key, null, [], receipts]] : [],
      );
      const { appended, whole } = this.#edits.sort(changes, foreign);
      await this.#migrateRecords(whole, [...appended, ...receiptRecords], reached).catch((error: unknown) => {
        this.#edits.forget();
        throw error;
      });
      if (responses.some(({ holds }) => this.#findSeparatedHold(holds))) this.#areHoldsChecked = false;
      for (const [at, told] of reached) at.told = told;
      open = open.filter((_, i) => !responses[i]?.isEnd);
    }
  }

  #reading(shard: Shard, atLeast: Vectors): Omit<MigrationRequest<"read">, "keys"> {
    return { bucket: this.#bucket, shard: shard.number, atLeast: this.#attempt.context.codec.encode(shard, atLeast) };
  }

  async #changesOf(at: SourceShard | Mover, goal: Vectors | undefined): Promise<Changes> {
    const { calls, codec } = this.#attempt.context;
    const request = { ...this.#reading(at.shard, at.told), ...(goal && { upTo: codec.encode(at.shard, goal) }) };
    const response = await ("node" in at
      ? calls.call(at.node, "changes", { ...request, except: at.actor })
      : this.#attempt.callAnyHolder(at.shard, "changes", { ...request, except: null }));
    if (!response) throw new AttemptOver(`the log of ${at.shard.name} no longer has all changes`);
    const told = await codec.decode(at.shard.number, response.told);
    return { ...response, told, upTo: response.upTo && (await codec.decode(at.shard.number, response.upTo)) };
  }

  /** The vectors of each mover. Throws AttemptOver if a mover has restarted, because its disk may have lost writes. */
  written(): Promise<{ readonly shard: Shard; readonly vectors: Vectors }[]> {
    const ofMover = async ({ shard, node, actor }: Mover): Promise<{ shard: Shard; vectors: Vectors }> => {
      const now = await this.#attempt.context.calls.call(node, "begin", { bucket: this.#bucket, shard: shard.number });
      if (now.actor !== actor) throw new AttemptOver(`${node} has started again`);
      return { shard, vectors: await this.#attempt.context.codec.decode(shard.number, now.vectors) };
    };
    return allOf(this.movers.map(ofMover));
  }

  /** Throws AttemptOver if disks were rolled back, and no member still has what this transfer has seen. Every call
   *  would wait forever. */
  mustNotBeAhead(positions: ShardPositions): void {
    for (const { shard, told } of [...this.#sources, ...this.movers]) {
      const left = positions.of(shard);
      const isLost = told.some((vector, i) => vector.size > 0 && !left[i]?.reaches(vector));
      if (isLost) throw new AttemptOver(`${shard.name} has lost writes that this attempt has seen`);
    }
  }

  /** Shares are migrated as usable until their nodes report otherwise: the pass waits for no member, and a run may end
   *  at any time. Throws Unavailable if a node doesn't know yet, or if shares went to the wrong heir. The pass over the
   *  records is then repeated. */
  mustHaveRightHeirs(positions: ShardPositions): void {
    const { state } = this.#attempt.now;
    const ended: ActorId[] = [];
    for (const [run, shard] of this.#runs) {
      const node = nodeOfActor(run);
      const verdict = hasEnded(state, shard, run, positions.selling(shard, node));
      if (verdict === null)
        throw new Unavailable("move-waits", `${node} can't tell yet whether its shares in ${shard.name} may be sold`);
      if (verdict) ended.push(run);
    }
    if (ended.join() !== this.#ended.join()) {
      this.#ended = ended;
      this.#remainingRanges.splice(
        0,
        this.#remainingRanges.length,
        ...this.#sources.map((at) => ({ at, among: null, after: null })),
      );
      this.#attempt.progress.done = 0;
    }
    // If a closed bucket can't be reopened, this is called a second time with no `step` in between.
    if (this.isPassDone) return;
    throw new Unavailable("move-waits", "some counters have shares that nobody may sell, so they are compared again");
  }

  /** Throws AttemptOver if another holder must take a mover's place. */
  mustHaveMovers(): void {
    const { context, now } = this.#attempt;
    const isUp = (node: string): boolean => node === context.self || context.isAlive(node as NodeId);
    for (const { shard, node } of this.movers) {
      const holders = staying(now.state, shard);
      if (!holders.includes(node) || (!isUp(node) && holders.some(isUp))) throw new AttemptOver(`${node} is gone`);
    }
  }

  /** A hold ends in one transaction with its counter. Throws Unavailable while the move would separate the two.
   *  @param maySearch false while there is no time to scan all holds */
  async mustKeepHolds(maySearch: boolean): Promise<void> {
    if (this.#areHoldsChecked) return;
    if (!maySearch) throw new Unavailable("move-waits", "a new hold would be parted from its counter");
    for (const { shard, told } of this.#sources)
      for (let after: string | null = null, isEnd = false; !isEnd; isEnd = after === null) {
        const request: MigrationRequest<"holds"> = { ...this.#reading(shard, told), after };
        const { holds, next } = await this.#attempt.callAnyHolder(shard, "holds", request);
        const separated = this.#findSeparatedHold(holds);
        if (separated)
          throw new Unavailable(
            "move-waits",
            `a hold in bucket ${separated.hold.bucket} and its counter in bucket ${separated.counter.bucket} would be in different shards: keep such holds or give them back`,
          );
        after = next;
      }
    this.#areHoldsChecked = true;
  }

  #findSeparatedHold(
    holds: MigrationResponse<"holds">["holds"],
  ): MigrationResponse<"holds">["holds"][number] | undefined {
    const { hashing } = this.#attempt.context;
    if (holds.length === 0) return undefined;
    const { state, move } = this.#attempt.now;
    const map = afterMove(state, move);
    return holds.find(
      ({ hold, counter }) => shardOfKey(map, hashing, hold).number !== shardOfKey(map, hashing, counter).number,
    );
  }

  /** Reads these records in the old home now, and writes them to the new one.
   *  @param others further records to write together with them
   *  @param reached the vectors that the old holders must have, where these are ahead of `told` */
  async #migrateRecords(
    keys: readonly string[],
    others: readonly Packed[] = [],
    reached?: ReadonlyMap<SourceShard, Vectors>,
  ): Promise<void> {
    let more = others;
    const bySource = this.#byShard(this.#maps.before, this.#sources, [...new Set(keys)], (key) => key);
    for (let open = [...bySource]; open.length > 0; open = open.filter(([, left]) => left.length > 0)) {
      const readSome = async ([source, left]: [SourceShard, string[]]): Promise<Packed[]> => {
        const { shard, told } = source;
        const request = { ...this.#reading(shard, reached?.get(source) ?? told), keys: left.slice(0, STEP.limit) };
        const records = await this.#attempt.callAnyHolder(shard, "read", request);
        left.splice(0, records.length);
        return records;
      };
      await this.#write([...(await allOf(open.slice(0, READS_AT_ONCE).map(readSome))).flat(), ...more]);
      more = [];
    }
    if (more.length > 0) await this.#write(more);
  }

  async #write(records: readonly Packed[]): Promise<void> {
    const { context, name: attempt } = this.#attempt;
    const serial = ++this.#serial;
    const request = { bucket: this.#bucket, attempt, serial, ended: [...this.#ended] };
    for (const [key, body] of records)
      for (const run of runsWithShares(body))
        if (!this.#runs.has(run))
          this.#runs.set(run, shardOfKey(this.#maps.before, context.hashing, { bucket: this.#bucket, key }));
    const byMover = this.#byShard(this.#maps.after, this.movers, records, ([key]) => key);
    const writeSome = ([{ shard, node }, group]: [Mover, Packed[]]): Promise<null> =>
      context.calls.call(node, "write", { ...request, shard: shard.number, records: group });
    await allOf([...byMover].map(writeSome));
    this.#edits.note(records);
  }

  #byShard<S, T>(map: HomeMap, shards: readonly S[], items: readonly T[], keyOf: (item: T) => string): Map<S, T[]> {
    const groups = new Map<S, T[]>();
    for (const item of items) {
      const { index } = shardOfKey(map, this.#attempt.context.hashing, { bucket: this.#bucket, key: keyOf(item) });
      const shard = present(shards[index], "a home keeps its shards");
      const group = groups.get(shard);
      if (group) group.push(item);
      else groups.set(shard, [item]);
    }
    return groups;
  }
}
