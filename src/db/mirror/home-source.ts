import { Moved } from "../../cluster/placement/rpc/shard-rpc.ts";
import type { Shard } from "../../cluster/placement/shard-map.ts";
import { sleep } from "../../runtime/async/sleep.ts";
import { pollUntil } from "../../runtime/async/timeout.ts";
import { isCounting, usualLevel } from "../consistency/levels.ts";
import { type Refusal, shardsMissing, shardsOfPrefix } from "../router/fan-out.ts";
import type { Router } from "../router/router.ts";
import { contextOf, MEET_LEVEL, OWN, type PlainChange, WRITE } from "../rows/routed-rows.ts";
import { Unavailable, type Writer } from "../rows/rows.ts";
import { AWAIT_SESSION } from "./row-feed-rpc.ts";
import { ShardReader } from "./shard-reader.ts";
import type { Mirrored, Sink, Source } from "./source.ts";

/** The longest time that callers wait for feeds that are starting. */
const WAIT_MS = 4_000;
/** The feeds of two shards are unordered. This head start lets other mirrors receive a new record before they drop the one it replaces. */
const HEAD_START_MS = 500;

/** The rows of a bucket in a home, from one holder of each shard. Writes go to the same holders, so that their feeds show them. */
export class HomeSource implements Source {
  readonly #router: Router;
  readonly #bucket: string;
  readonly #prefix: string;
  readonly #readers: readonly ShardReader[];
  /** All callers share one wait, because there may be thousands. */
  #waiting: Promise<unknown> | undefined;
  #isStopped = false;

  constructor(router: Router, mirrored: Mirrored, shards: readonly Shard[], sink: Sink) {
    const onSettled = (): void => {
      if (this.#isStopped) return;
      if (this.isWhole) sink.whole();
      else if (this.#missing.size > 0) sink.lost();
    };
    this.#router = router;
    this.#bucket = mirrored.bucket;
    this.#prefix = mirrored.prefix;
    this.#readers = shards.map((shard) => new ShardReader(shard, { router, mirrored, sink, onSettled }));
  }

  get isWhole(): boolean {
    return this.#readers.every(({ isWhole }) => isWhole);
  }

  get trouble(): string | null {
    const missing = this.#missing;
    const [first] = missing;
    if (!first) return null;
    const more = missing.size > 1 ? ` and ${missing.size - 1} more` : "";
    return `this node can't read shard ${first[0]}${more}: ${first[1].message}`;
  }

  get #missing(): Map<string, Refusal> {
    return new Map(this.#readers.flatMap(({ shard, refusal }) => (refusal ? [[shard.name, refusal] as const] : [])));
  }

  async whole(): Promise<void> {
    if (this.isWhole) return;
    const isDone = (): boolean => this.#isStopped || this.isWhole;
    this.#waiting ??= pollUntil(this.#router.everywhere.env, () => isDone() || this.#missing.size > 0, WAIT_MS).finally(
      () => {
        this.#waiting = undefined;
      },
    );
    await this.#waiting;
    if (isDone()) return;
    if (this.#missing.size > 0) throw shardsMissing(this.#missing);
    throw new Unavailable("catching-up", `this node is still reading bucket ${this.#bucket} from its home: try again`);
  }

  async meetReadLevel(): Promise<void> {
    const [router, bucket] = [this.#router, this.#bucket];
    if (!isCounting(usualLevel(router.everywhere, "r", bucket))) return;
    await Promise.all(
      this.#readers.map((reader) =>
        reader.atHolder((node) => router.one(reader.shard, MEET_LEVEL, OWN, { bucket }, { node })),
      ),
    );
  }

  /** The write may have gone to another holder than the one that feeds this node. */
  async catchUp(keys: readonly string[], session: string | null): Promise<void> {
    const router = this.#router;
    // A request id must be unique to one node.
    const context = { ...OWN, requestId: `mirror-${router.everywhere.replica.node}` };
    const numbers = new Set(keys.map((key) => router.shardOf({ bucket: this.#bucket, key }).number));
    await Promise.all(
      this.#readers
        .filter(({ shard }) => numbers.has(shard.number))
        .map((reader) =>
          reader.atHolder(
            async (node) => session && router.one(reader.shard, AWAIT_SESSION, context, { session }, { node }),
          ),
        ),
    );
  }

  async atSources(call: (shard: Shard, node: string) => Promise<unknown>): Promise<void> {
    const numbers = new Set(shardsOfPrefix(this.#router, this.#bucket, this.#prefix).map(({ number }) => number));
    const readers = this.#readers.filter(({ shard }) => numbers.has(shard.number));
    await Promise.all(readers.map((reader) => reader.atHolder((node) => call(reader.shard, node))));
  }

  async write(writer: Writer, all: readonly PlainChange[]): Promise<void> {
    const router = this.#router;
    const context = contextOf(writer);
    const writeAt = async ([number, changes]: readonly [number, readonly PlainChange[]]): Promise<void> => {
      const reader = this.#readers.find(({ shard }) => shard.number === number);
      if (!reader) throw new Moved();
      const input = { changes, isOfClient: writer !== null };
      await reader.atHolder((node) => router.one(reader.shard, WRITE, context, input, { node, mayRepeat: true }));
    };
    const [first, ...others] = Map.groupBy(all, (change) => router.shardOf(change).number);
    if (first) await writeAt(first);
    if (others.length === 0) return;
    await sleep(router.everywhere.env.timers, HEAD_START_MS);
    await Promise.all(others.map(writeAt));
  }

  stop(): void {
    this.#isStopped = true;
    for (const reader of this.#readers) reader.stop();
  }
}
