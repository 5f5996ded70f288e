import type { ControlState } from "../../control/state.ts";
import { groupBy } from "../../kernel/group-by.ts";
import { Looks } from "../../plane/looks.ts";
import type { Replica } from "../../replication/replica.ts";
import type { World } from "../../world/world.ts";
import { EVERYWHERE, holdersOf, type Shard, shardsOf, shardsOfBucket } from "../map.ts";
import type { Here, Replicas } from "../moving/replicas.ts";
import type { HolderOrder } from "../sending/holder-order.ts";
import type { Answer, Ask, Questions } from "./questions.ts";

/** The time between two sums over the shards of a home. Longer: a bucket grows further beyond its quota; shorter: more small messages. */
export const SUM_EVERY_MS = 1_000;
const ASK_MS = 2_000;
/** How long a list waits for a holder that reads whole buckets. */
const COUNT_MS = 30_000;
const IDLE_MS = 3_600_000;

export interface QuotasOptions {
  readonly world: World;
  readonly self: string;
  readonly replicas: Replicas;
  readonly order: HolderOrder;
  readonly questions: Questions;
  readonly onFailure: (error: unknown) => void;
}

type Bytes = ReadonlyMap<string, number>;

/** Lets each replica count its buckets with a quota, and tells each shard how much the other shards of its home have. */
export class Quotas {
  readonly #o: QuotasOptions;
  readonly #looks: Looks;
  /** By shard. The last answer counts while no holder of the shard answers. */
  #told = new Map<number, Bytes>();

  constructor(options: QuotasOptions) {
    this.#o = options;
    this.#looks = new Looks(options.world, async () => {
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

  answer({ shards, count }: Ask<"bytes">): Promise<Answer<"bytes">> {
    const bytesIn = async (number: number): Promise<[string, number][] | null> => {
      const replica = this.#o.replicas.all.find(({ shard }) => shard.number === number)?.replica;
      if (replica?.owners.notServing !== null) return null;
      const { bucketBytes, owners } = replica;
      const found: [string, number][] = [];
      for (const bucket of new Set([...owners.rules.withQuota, ...count])) {
        const bytes = bucketBytes.known(bucket) ?? (count.includes(bucket) ? await bucketBytes.count(bucket) : null);
        if (bytes !== null) found.push([bucket, bytes]);
      }
      return found;
    };
    return Promise.all(shards.map(bytesIn));
  }

  /** The bytes of these buckets over all their shards. A bucket is left out if one of its shards has not told them.
   *  @param mayCount holders read the buckets whose bytes they don't know */
  async bytesOf(state: ControlState, buckets: readonly string[], mayCount: boolean): Promise<Bytes> {
    const sums = new Map<string, number>();
    const ofHome = async (own: readonly string[]): Promise<void> => {
      const shards = shardsOfBucket(state, own[0] ?? "");
      const told = await this.#ask(state, shards, mayCount ? own : []);
      for (const bucket of own) {
        const parts = shards.flatMap(({ number }) => told.get(number)?.get(bucket) ?? []);
        const sum = parts.reduce((total, one) => total + one, 0);
        if (parts.length === shards.length) sums.set(bucket, sum);
      }
    };
    await Promise.all([...groupBy(buckets, (bucket) => shardsOfBucket(state, bucket)[0]?.home).values()].map(ofHome));
    return sums;
  }

  #withQuotas(): Here[] {
    return this.#o.replicas.all.filter(({ replica }) => replica.owners.rules.withQuota.size > 0);
  }

  async #round(): Promise<void> {
    const { replicas, onFailure } = this.#o;
    const here = this.#withQuotas();
    for (const { replica } of here) replica.bucketBytes.refresh().catch(onFailure);
    if (here.length === 0) return this.#told.clear();
    const { state } = replicas;
    const homes = [...state.homes.values()].filter(({ home }) => here.some(({ shard }) => shard.home === home));
    const shards = homes.flatMap((home) => (home.shards > 1 ? shardsOf(home) : []));
    const [before, told] = [this.#told, await this.#ask(state, shards, [])];
    this.#told = new Map();
    for (const home of homes) {
      const own = here.filter(({ shard }) => shard.home === home.home);
      const buckets = [...(own[0]?.replica.owners.rules.withQuota ?? [])];
      const sums = new Map<string, number>();
      for (const { number } of shardsOf(home)) {
        // A holder that has just started has not counted yet.
        const bytesOf = (bucket: string): number =>
          told.get(number)?.get(bucket) ?? before.get(number)?.get(bucket) ?? 0;
        this.#told.set(number, new Map(buckets.map((bucket) => [bucket, bytesOf(bucket)])));
        for (const bucket of buckets) sums.set(bucket, (sums.get(bucket) ?? 0) + bytesOf(bucket));
      }
      for (const { shard, replica } of own) tellOthers(replica, sums, this.#told.get(shard.number));
    }
  }

  /** Asks one holder of each shard, and each node once. The next holder is asked for the shards that are still missing. */
  async #ask(state: ControlState, shards: readonly Shard[], count: readonly string[]): Promise<Map<number, Bytes>> {
    const told = new Map<number, Bytes>();
    const holders = new Map(shards.map((shard) => [shard.number, this.#holdersOf(state, shard)]));
    const askNode = async ([node, numbers]: [string | undefined, number[]]): Promise<void> => {
      if (node === undefined) return;
      const ask = { shards: numbers, count: [...count] };
      const answer = await this.#o.questions.ask(node, "bytes", ask, count.length > 0 ? COUNT_MS : ASK_MS);
      if (answer instanceof Error) return;
      for (const [i, number] of numbers.entries()) if (answer[i]) told.set(number, new Map(answer[i]));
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

function tellOthers({ owners }: Replica, sums: Bytes, own: Bytes | undefined): void {
  owners.rules.bytesElsewhere = new Map([...sums].map(([bucket, sum]) => [bucket, sum - (own?.get(bucket) ?? 0)]));
}
