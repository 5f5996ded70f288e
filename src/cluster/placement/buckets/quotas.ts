import type { ControlState } from "../../../core/metadata/state.ts";
import { utf8 } from "../../../kernel/bytes.ts";
import { fnv1a } from "../../../kernel/hashing.ts";
import { PeriodicTask } from "../../../runtime/async/periodic-task.ts";
import type { Env } from "../../../runtime/env/env.ts";
import type { LocalReplica, Replicas } from "../migration/replicas.ts";
import type { ReplicaSelector } from "../rpc/replica-selector.ts";
import { EVERYWHERE, holdersOf, type Shard, shardsOf, shardsOfBucket } from "../shard-map.ts";
import type { BucketRequest, BucketResponse, BucketRpc } from "./rpc.ts";

// Distributed quotas that need no coordination on the write path: shards rely on each other's reported usage. Usage is summed over the
// shards, because a quota applies to the whole bucket.

/** The time between two sums over the shards of a home. Longer: a bucket grows further beyond its quota; shorter: more small messages. */
export const SUM_EVERY_MS = 1_000;
const CALL_MS = 2_000;
/** How long a listing waits for a holder that has to scan whole buckets. */
const COUNT_MS = 30_000;
const IDLE_MS = 3_600_000;

export interface QuotasOptions {
  readonly env: Env;
  readonly self: string;
  readonly replicas: Replicas;
  readonly order: ReplicaSelector;
  readonly rpc: BucketRpc;
  readonly onFailure: (error: unknown) => void;
}

type Bytes = ReadonlyMap<string, number>;

/** Makes each replica count the bytes of its buckets with a quota, and gives each shard the usage of the other shards of its home. */
export class Quotas {
  readonly #options: QuotasOptions;
  readonly #ticker: PeriodicTask;
  /** By the number of the home's first shard. While no holder of a shard responds, its last response is used. */
  #homes = new Map<number, HomeBytes>();

  constructor(options: QuotasOptions) {
    this.#options = options;
    this.#ticker = new PeriodicTask(options.env, async () => {
      await this.#round().catch(options.onFailure);
      return this.#withQuotas().length > 0 ? SUM_EVERY_MS : IDLE_MS;
    });
  }

  /** To be called after the rules of a replica have changed. */
  follow(): void {
    if (this.#withQuotas().length > 0) this.#ticker.within(0);
  }

  stop(): void {
    this.#ticker.stop();
  }

  answer({ shards, count, marks: hashes }: BucketRequest<"bytes">): Promise<BucketResponse<"bytes">> {
    const bytesIn = async (number: number, at: number): Promise<[string, number][] | null> => {
      const replica = this.#options.replicas.all.find(({ shard }) => shard.number === number)?.replica;
      if (replica?.owners.notServing !== null) return null;
      const { bucketBytes } = replica;
      const { counted } = bucketBytes;
      if (count.length === 0) return hashes && hashes[at] === hashOfReport(counted) ? [] : counted;
      const sizes = new Map(counted);
      for (const bucket of count) if (!sizes.has(bucket)) sizes.set(bucket, await bucketBytes.count(bucket));
      return [...sizes];
    };
    return Promise.all(shards.map(bytesIn));
  }

  /** The bytes of these buckets over all their shards. A bucket is left out if one of its shards has not reported them.
   *  @param mayCount holders scan the buckets whose bytes they don't know */
  async bytesOf(state: ControlState, buckets: readonly string[], mayCount: boolean): Promise<Bytes> {
    const sums = new Map<string, number>();
    const ofHome = async (own: readonly string[]): Promise<void> => {
      const shards = shardsOfBucket(state, own[0] ?? "");
      const reported = [...(await this.#fetchBytes(state, shards, mayCount ? own : [])).values()].map(
        (report) => new Map(report),
      );
      for (const bucket of own) {
        const parts = reported.flatMap((bytes) => bytes.get(bucket) ?? []);
        const sum = parts.reduce((total, part) => total + part, 0);
        if (parts.length === shards.length) sums.set(bucket, sum);
      }
    };
    await Promise.all(
      [...Map.groupBy(buckets, (bucket) => shardsOfBucket(state, bucket)[0]?.home).values()].map(ofHome),
    );
    return sums;
  }

  #withQuotas(): LocalReplica[] {
    return this.#options.replicas.all.filter(({ replica }) => replica.owners.rules.withQuota.size > 0);
  }

  async #round(): Promise<void> {
    const { replicas, onFailure } = this.#options;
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
    const reported = await this.#fetchBytes(state, shards, [], last);
    for (const shard of shards) sumsOf(shard)?.take(shard.number, reported.get(shard.number) ?? []);
    for (const { shard, replica } of here) {
      const ofHome = sumsOf(shard);
      if (ofHome) replica.owners.rules.bytesElsewhere = (bucket) => ofHome.excluding(shard.number, bucket);
    }
  }

  /** Calls one holder of each shard, and each node once. For the shards that are still missing, it then calls the next holder.
   *  @param last the last report of each shard, which another node needn't send again if it is unchanged */
  async #fetchBytes(
    state: ControlState,
    shards: readonly Shard[],
    count: readonly string[],
    last?: ReadonlyMap<number, ReportedBytes | undefined>,
  ): Promise<Map<number, ReportedBytes>> {
    const reported = new Map<number, ReportedBytes>();
    const holders = new Map(shards.map((shard) => [shard.number, this.#holdersOf(state, shard)]));
    const callNode = async ([node, numbers]: [string | undefined, number[]]): Promise<void> => {
      if (node === undefined) return;
      const previous = last && node !== this.#options.self ? numbers.map((number) => last.get(number)) : null;
      const hashes = previous?.map((report) => (report ? hashOfReport(report) : null));
      const request = { shards: numbers, count: [...count], ...(hashes && { marks: hashes }) };
      const response = await this.#options.rpc.call(node, "bytes", request, count.length > 0 ? COUNT_MS : CALL_MS);
      if (response instanceof Error) return;
      for (const [i, number] of numbers.entries()) if (response[i]) reported.set(number, response[i]);
    };
    for (let turn = 0; ; turn++) {
      const left = [...holders].filter(([number, nodes]) => !reported.has(number) && turn < nodes.length);
      if (left.length === 0) return reported;
      const numbers = left.map(([number]) => number);
      await Promise.all([...Map.groupBy(numbers, (number) => holders.get(number)?.[turn])].map(callNode));
    }
  }

  #holdersOf(state: ControlState, shard: Shard): readonly string[] {
    const { self, order } = this.#options;
    const holders = holdersOf(state, shard);
    if (!holders) return shard.number === EVERYWHERE.number ? [self] : [];
    const others = order.of(state, shard, holders).filter((node) => node !== self);
    return holders.holds.includes(self) ? [self, ...others] : others;
  }
}

/** The bytes of buckets in one shard, as a holder reports them. */
type ReportedBytes = readonly (readonly [string, number])[];

const hashes = new WeakMap<ReportedBytes, number>();

/** A hash of a report. A different report very likely has a different hash. */
export function hashOfReport(reported: ReportedBytes): number {
  const hash = hashes.get(reported) ?? fnv1a(utf8(JSON.stringify(reported)));
  hashes.set(reported, hash);
  return hash;
}

/** Sums the bytes of one home's buckets over its shards. An unchanged report of a shard costs no work. */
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

  /** A bucket that the report omits keeps its last number: a holder that has just started has not counted yet. */
  take(shard: number, reported: ReportedBytes): void {
    const known = this.#shards.get(shard) ?? { told: [], bytes: new Map<string, number>() };
    if (reported === known.told || reported.length === 0) return;
    this.#shards.set(shard, known);
    known.told = reported;
    for (const [bucket, bytes] of reported) {
      const added = bytes - (known.bytes.get(bucket) ?? 0);
      if (added === 0 || !this.#buckets.has(bucket)) continue;
      known.bytes.set(bucket, bytes);
      this.#sums.set(bucket, (this.#sums.get(bucket) ?? 0) + added);
    }
  }

  /** The bytes of a bucket in all shards but this one. */
  excluding(shard: number, bucket: string): number {
    return (this.#sums.get(bucket) ?? 0) - (this.#shards.get(shard)?.bytes.get(bucket) ?? 0);
  }
}
