import { hiddenIn } from "../../../core/metadata/moves.ts";
import type { ControlState } from "../../../core/metadata/state.ts";
import { Unavailable } from "../../../replica/api.ts";
import type { Chunks } from "../../../replica/chunks/chunks.ts";
import { countKeys } from "../../../replica/encryption/key-wrapping.ts";
import type { Replica } from "../../../replica/replica.ts";
import type { Config } from "../../../runtime/config/types.ts";
import type { Env } from "../../../runtime/env/env.ts";
import { EVERYWHERE, type Hashing, type Shard } from "../shard-map.ts";
import { keysNeededIn } from "../shards/bucket-keys.ts";
import { shardsFolder } from "../shards/folders.ts";
import type { Shards } from "../shards/shards.ts";
import { fenceOf } from "../shards/write-fence.ts";

// Gives migrations uniform access to all local replicas, whether they are shards or `everywhere`.

export interface ReplicasOptions {
  readonly env: Env;
  readonly config: Config;
  readonly hashing: Hashing;
  readonly plane: { readonly state: ControlState | null; keep(): Promise<boolean> };
  readonly everywhere: Replica;
  /** The chunks of `everywhere`. */
  readonly chunks: Chunks;
  readonly shards: Pick<Shards, "all" | "find" | "onOpen">;
}

export interface LocalReplica {
  readonly shard: Shard;
  readonly replica: Replica;
  readonly chunks: Chunks;
}

/** The replicas of this node, as moves see them. It tells each replica which buckets to hide from clients. */
export class Replicas {
  readonly #options: ReplicasOptions;

  constructor(options: ReplicasOptions) {
    this.#options = options;
    options.shards.onOpen(() => this.follow());
    this.follow();
  }

  get all(): LocalReplica[] {
    return [
      { shard: EVERYWHERE, replica: this.#options.everywhere, chunks: this.#options.chunks },
      ...this.#options.shards.all,
    ];
  }

  /** Throws Unavailable if this node has no configuration yet. */
  get state(): ControlState {
    const { state } = this.#options.plane;
    if (!state) throw new Unavailable("move-waits", "it has no configuration yet");
    return state;
  }

  follow(): void {
    const { state } = this.#options.plane;
    for (const { shard, replica } of this.all) {
      const hidden = [...(state?.moves.values() ?? [])].filter((move) => hiddenIn(move) === shard.home);
      replica.owners.hidden = hidden.length === 0 ? null : new Set(hidden.map(({ bucket }) => bucket));
    }
  }

  /** Makes sure that each fence reflects the current state, whichever listener of the state is called first. */
  raiseFences(): void {
    const { everywhere, shards, hashing } = this.#options;
    everywhere.owners.fence = fenceOf(this.state, hashing, EVERYWHERE);
    for (const held of shards.all) held.follow(this.state);
  }

  /** A node that has closed a bucket must find it closed after a crash. Rejects with Unavailable. */
  async keepState(): Promise<void> {
    if (!(await this.#options.plane.keep())) throw new Unavailable("disk-full", "it can't save the configuration");
  }

  /** Throws Unavailable if the shard isn't open here. */
  open(number: number): LocalReplica {
    const local = number === EVERYWHERE.number ? this.all[0] : this.#options.shards.find(number);
    if (!local) throw new Unavailable("move-waits", "it hasn't opened the shard");
    return local;
  }

  /** Throws Unavailable unless the shard's local replica is complete, and has the keys of its encrypted buckets. */
  ready(number: number): Replica {
    const local = this.open(number);
    const { ready, warning } = local.replica.readiness.check(true);
    if (!ready) throw new Unavailable("move-waits", `${local.shard.name} is not ready (${warning})`);
    this.mustHaveKeys(local);
    return local.replica;
  }

  mustHaveKeys({ shard, replica }: LocalReplica): void {
    if (replica.owners.keys.here < countKeys(keysNeededIn(this.state, shard.home), this.state.keyReleases?.revision))
      throw new Unavailable("move-waits", `${shard.name} lacks the key of an encrypted bucket`);
  }

  /** The local replicas of these shards. Rejects with Unavailable if a folder isn't open yet: it may have writes that no other node has. */
  async among(wanted: readonly Shard[]): Promise<LocalReplica[]> {
    const { env, config } = this.#options;
    const folders = await env.disk.listStores(shardsFolder(config));
    const local = this.all.filter(({ shard }) => wanted.some(({ number }) => number === shard.number));
    const closed = wanted.find(({ name }) => folders.includes(name) && !local.some(({ shard }) => shard.name === name));
    if (closed) throw new Unavailable("move-waits", `it is opening shard ${closed.name}`);
    return local;
  }
}
