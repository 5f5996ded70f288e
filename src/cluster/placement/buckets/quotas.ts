import { utf8 } from "../../../core/kernel/bytes.ts";
import { groupBy } from "../../../core/kernel/group-by.ts";
import { fnv1a } from "../../../core/kernel/hashing.ts";
import type { ControlState } from "../../../core/metadata/state.ts";
import { PeriodicTask } from "../../../runtime/async/periodic-task.ts";
import type { Env } from "../../../runtime/env/env.ts";
import type { LocalReplica, Replicas } from "../migration/replicas.ts";
import type { ReplicaSelector } from "../rpc/replica-selector.ts";
import { EVERYWHERE, holdersOf, type Shard, shardsOf, shardsOfBucket } from "../shard-map.ts";
import type { BucketRequest, BucketResponse, BucketRpc } from "./rpc.ts";

// Distributed quotas that need no coordination on the write path: shards go by each other's reported usage. Usage is summed over the
// shards, because a quota applies to the whole bucket.

/** The time between two sums over the shards of a home. Longer: a bucket grows further beyond its quota; shorter: more small messages. */
export const SUM_EVERY_MS = 1_000;
const ASK_MS = 2_000;
/** How long a list waits for a holder that reads whole buckets. */
const COUNT_MS = 30_000;
const IDLE_MS = 3_600_000;

export interface QuotasOptions {
  readonly env: Env;
  readonly self: string;
  readonly replicas: Replicas;
  readonly order: ReplicaSelector;
  readonly questions: BucketRpc;
  readonly onFailure: (error: unknown) => void;
}

type Bytes = ReadonlyMap<string, number>;

/** Lets each replica count its buckets with a quota, and tells each shard how much the other shards of its home have. */
export class Quotas {
  readonly #o: QuotasOptions;
  readonly #looks: PeriodicTask;
  /** By the number of the home's first shard. The last answer counts while no holder of a shard answers. */
  #homes = new Map<number, HomeBytes>();

  constructor(options: QuotasOptions) {
    this.#o = options;
    this.#looks = new PeriodicTask(options.env, async () => {
      await this.#round().catch(options.onFailure);
      return this.#withQuotas().length > 0 ? SUM_EVERY_MS : IDLE_MS;
    });
  }

  /** To be called after the rules of a replica have changed. */
  follow(): void {
    if (this.#withQuotas().length > 0) this.#looks.within(0);
  }

  stop(): void {
    this.#looks.stop();
  }

  answer({ shards, count, marks }: BucketRequest<"bytes">): Promise<BucketResponse<"bytes">> {
    const bytesIn = async (number: number, at: number): Promise<[string, number][] | null> => {
      const replica = this.#o.replicas.all.find(({ shard }) => shard.number === number)?.replica;
      if (replica?.owners.notServing !== null) return null;
      const { bucketBytes } = replica;
      const { counted } = bucketBytes;
      if (count.length === 0) return marks && marks[at] === markOf(counted) ? [] : counted;
      const found = new Map(counted);
      for (const bucket of count) if (!found.has(bucket)) found.set(bucket, await bucketBytes.count(bucket));
      return [...found];
    };
    return Promise.all(shards.map(bytesIn));
  }

  /** The bytes of these buckets over all their shards. A bucket is left out if one of its shards has not told them.
   *  @param mayCount holders read the buckets whose bytes they don't know */
  async bytesOf(state: ControlState, buckets: readonly string[], mayCount: boolean): Promise<Bytes> {
    const sums = new Map<string, number>();
    const ofHome = async (own: readonly string[]): Promise<void> => {
      const shards = shardsOfBucket(state, own[0] ?? "");
      const told = [...(await this.#ask(state, shards, mayCount ? own : [])).values()].map((one) => new Map(one));
      for (const bucket of own) {
        const parts = told.flatMap((bytes) => bytes.get(bucket) ?? []);
        const sum = parts.reduce((total, one) => total + one, 0);
        if (parts.length === shards.length) sums.set(bucket, sum);
      }
    };
    await Promise.all([...groupBy(buckets, (bucket) => shardsOfBucket(state, bucket)[0]?.home).values()].map(ofHome));
    return sums;
  }

  #withQuotas(): LocalReplica[] {
    return this.#o.replicas.all.filter(({ replica }) => replica.owners.rules.withQuota.size > 0);
  }

  async #round(): Promise<void> {
    const { replicas, onFailure } = this.#o;
    const here = this.#withQuotas();
    for (const { replica } of here) replica.bucketBytes.refresh().catch(onFailure);
    if (here.length === 0) return this.#homes.clear();
    const { state } = replicas;
    const homes = [...state.homes.values()].filter(({ home }) => here.some(({ shard }) => shard.home === home));
    const sums = new Map(homes.map(({ first }) => [first, this.#homes.get(first) ?? new HomeBytes()]));
    this.#homes = sums;
    const sumsOf = ({ number, index }: Shard): HomeBytes | undefined => sums.get(number - index);
    for (const { shard, replica } of here) sumsOf(shard)?.keepOnly(replica.owners.rules.withQuota);
    const shards = homes.flatMap((home) => (home.shards > 1 ? shardsOf(home) : []));
    const last = new Map(shards.map((shard) => [shard.number, sumsOf(shard)?.lastOf(shard.number)]));
    const told = await this.#ask(state, shards, [], last);
    for (const shard of shards) sumsOf(shard)?.take(shard.number, told.get(shard.number) ?? []);
    for (const { shard, replica } of here) {
      const ofHome = sumsOf(shard);
      if (ofHome) replica.owners.rules.bytesElsewhere = (bucket) => ofHome.besides(shard.number, bucket);
    }
  }

  /** Asks one holder of each shard, and each node once. The next holder is asked for the shards that are still missing.
   *  @param last by shard: another node needn't send the same again */
  async #ask(
    state: ControlState,
    shards: readonly Shard[],
    count: readonly string[],
    last?: ReadonlyMap<number, ReportedBytes | undefined>,
  ): Promise<Map<number, ReportedBytes>> {
    const told = new Map<number, ReportedBytes>();
    const holders = new Map(shards.map((shard) => [shard.number, this.#holdersOf(state, shard)]));
    const askNode = async ([node, numbers]: [string | undefined, number[]]): Promise<void> => {
      if (node === undefined) return;
      const before = last && node !== this.#o.self ? numbers.map((number) => last.get(number)) : null;
      const marks = before?.map((one) => (one ? markOf(one) : null));
      const ask = { shards: numbers, count: [...count], ...(marks && { marks }) };
      const answer = await this.#o.questions.ask(node, "bytes", ask, count.length > 0 ? COUNT_MS : ASK_MS);
      if (answer instanceof Error) return;
      for (const [i, number] of numbers.entries()) if (answer[i]) told.set(number, answer[i]);
    };
    for (let turn = 0; ; turn++) {
      const left = [...holders].filter(([number, nodes]) => !told.has(number) && turn < nodes.length);
      if (left.length === 0) return told;
      const numbers = left.map(([number]) => number);
      await Promise.all([...groupBy(numbers, (number) => holders.get(number)?.[turn])].map(askNode));
    }
  }

  #holdersOf(state: ControlState, shard: Shard): readonly string[] {
    const { self, order } = this.#o;
    const holders = holdersOf(state, shard);
    if (!holders) return shard.number === EVERYWHERE.number ? [self] : [];
    const others = order.of(state, shard, holders).filter((node) => node !== self);
    return holders.holds.includes(self) ? [self, ...others] : others;
  }
}

/** The bytes of buckets in one shard, as a holder tells them. */
type ReportedBytes = readonly (readonly [string, number])[];

const marks = new WeakMap<ReportedBytes, number>();

/** A number for what was told. Other bytes very likely have another number. */
export function markOf(told: ReportedBytes): number {
  const mark = marks.get(told) ?? fnv1a(utf8(JSON.stringify(told)));
  marks.set(told, mark);
  return mark;
}

/** Sums the bytes of one home's buckets over its shards. Nothing is done for a shard that tells the same again. */
class HomeBytes {
  readonly #sums = new Map<string, number>();
  readonly #shards = new Map<number, { told: ReportedBytes; readonly bytes: Map<string, number> }>();
  #buckets: ReadonlySet<string> = new Set();

  /** Names the buckets that have a quota. */
  keepOnly(buckets: ReadonlySet<string>): void {
    if (buckets === this.#buckets) return;
    this.#buckets = buckets;
    const gone = [...this.#sums.keys()].filter((bucket) => !buckets.has(bucket));
    for (const bucket of gone) this.#sums.delete(bucket);
    for (const shard of this.#shards.values()) {
      for (const bucket of gone) shard.bytes.delete(bucket);
      // Its holder may have known of a new quota before this node.
      shard.told = [];
    }
  }

  lastOf(shard: number): ReportedBytes | undefined {
    return this.#shards.get(shard)?.told;
  }

  /** A bucket that isn't named keeps its last number: a holder that has just started has not counted yet. */
  take(shard: number, told: ReportedBytes): void {
    const known = this.#shards.get(shard) ?? { told: [], bytes: new Map<string, number>() };
    if (told === known.told || told.length === 0) return;
    this.#shards.set(shard, known);
    known.told = told;
    for (const [bucket, bytes] of told) {
      const added = bytes - (known.bytes.get(bucket) ?? 0);
      if (added === 0 || !this.#buckets.has(bucket)) continue;
      known.bytes.set(bucket, bytes);
      this.#sums.set(bucket, (this.#sums.get(bucket) ?? 0) + added);
    }
  }

  /** The bytes of a bucket in all shards but this one. */
  besides(shard: number, bucket: string): number {
    return (this.#sums.get(bucket) ?? 0) - (this.#shards.get(shard)?.bytes.get(bucket) ?? 0);
  }
}
