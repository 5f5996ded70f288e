import type { Row } from "../../../crdt/index.ts";
import { isReadable } from "../../http/api/readable.ts";
import { fromUtf8 } from "../../kernel/bytes.ts";
import type { Timer } from "../../world/world.ts";
import type { Elsewhere } from "../port/elsewhere.ts";
import type { GatewayParts } from "../port/gateway.ts";
import { Catalog, type Listed } from "./catalog.ts";
import { BUCKET, type Instance, instanceIn } from "./instance.ts";
import { Standings } from "./standing.ts";
import { Watches } from "./watches.ts";

const LOOK_EVERY_MS = 250;

/** What a client asks for. Null stands for all. */
export interface Subject {
  readonly datacenter: string | null;
  readonly name: string | null;
}

export interface Found {
  readonly listed: readonly Listed[];
  readonly index: number;
  /** For how long nothing was heard of the datacenter; null if it can be reached. */
  readonly silenceMs: number | null;
}

const textOf = ({ datacenter, name }: Subject): string => `${datacenter ?? ""}/${name?.toLowerCase() ?? ""}`;

/** Keeps this node's catalog up to date with the records and with the nodes that it can reach. It begins at its first use. */
export class Directory {
  readonly catalog = new Catalog();
  readonly #parts: GatewayParts;
  readonly #elsewhere: Elsewhere;
  readonly #standings: Standings;
  #watches: Watches | undefined;
  #loading: Promise<void> | undefined;
  #timer: Timer | undefined;
  #unfollow: (() => void) | undefined;
  #isStopped = false;

  constructor(parts: GatewayParts, elsewhere: Elsewhere) {
    this.#parts = parts;
    this.#elsewhere = elsewhere;
    this.#standings = new Standings(parts.api.replica.region);
  }

  get #indexes(): Watches {
    this.#watches ??= new Watches(this.#parts.world, this.#parts.world.rng.u32());
    return this.#watches;
  }

  /** Resolves when the catalog has all records of this node. Rejects if they can't be read; the next call tries again. */
  loaded(): Promise<void> {
    this.#parts.records.mustLiveHere(BUCKET);
    this.#loading ??= this.#load().catch((error: unknown) => {
      this.#loading = undefined;
      throw error;
    });
    return this.#loading;
  }

  async #load(): Promise<void> {
    if (this.#isStopped) return;
    const { records } = this.#parts;
    // A page of the scan may be older than a commit that came while it was read.
    let changed: Set<string> | null = new Set();
    this.#unfollow?.();
    this.#unfollow = records.follow(({ bucket, key }, row) => {
      if (bucket !== BUCKET) return;
      changed?.add(key);
      this.#take(key, row);
    });
    for await (const { key, row } of records.scan(BUCKET, "")) if (!changed.has(key)) this.#take(key, row);
    changed = null;
    if (!this.#isStopped) this.#look();
  }

  stop(): void {
    this.#isStopped = true;
    this.#unfollow?.();
    this.#timer?.cancel();
    this.#watches?.end();
  }

  #take(key: string, row: Row): void {
    const instance = instanceIn(key, row);
    const before = this.catalog.set(key, instance);
    if (JSON.stringify(before ?? null) === JSON.stringify(instance)) return;
    for (const one of [before, instance]) if (one) this.#changed(one);
  }

  #changed({ datacenter, name }: Instance): void {
    for (const one of [name, null]) this.#indexes.changed(textOf({ datacenter, name: one }));
  }

  #look(): void {
    const { api, world } = this.#parts;
    const alive = new Set(api.members().flatMap(({ id, state }) => (state === "alive" ? [id] : [])));
    const others = api.replica.heard().map(({ node, region, isSilent, heardMs }) => {
      return { node, region, heardMs, isReached: !isSilent || alive.has(node) };
    });
    for (const node of this.#standings.see(others, world.clock.wallMs()))
      for (const instance of this.catalog.ownedBy(node)) this.#changed(instance);
    this.#timer = world.timers.after(LOOK_EVERY_MS, () => this.#look());
  }

  /** True if the cluster has agreed that the node is no member any more. */
  isRemoved(node: string): boolean {
    const { state } = this.#parts.api.plane;
    return state?.removed.ids.has(node) === true && !state.members.has(node);
  }

  /** Asks a node that is ready while this one is catching up. Throws 503 `catching-up`, and never answers with too few instances. */
  async find(subject: Subject): Promise<Found> {
    const answer = isReadable(this.#parts.api)
      ? null
      : await this.#elsewhere.whileBehind(`find/${JSON.stringify(subject)}`);
    return answer ? (JSON.parse(fromUtf8(answer.body as Uint8Array)) as Found) : this.findHere(subject);
  }

  async findHere(subject: Subject): Promise<Found> {
    await this.loaded();
    const { api, world } = this.#parts;
    const { datacenter, name } = subject;
    const listed = (name === null ? this.catalog.all() : this.catalog.named(name))
      .filter((one) => (datacenter ?? one.datacenter) === one.datacenter)
      .filter((one) => !this.isRemoved(one.node) && !this.catalog.isReplaced(one))
      .map((instance): Listed => {
        // An owner that is no member has left long ago, or is the node of another cluster whose backup was restored here.
        return {
          instance,
          standing: instance.node === api.replica.node ? "up" : (this.#standings.of(instance.node) ?? "doubtful"),
        };
      });
    const silenceMs = datacenter === null ? null : this.#standings.silenceOf(datacenter, world.clock.wallMs());
    return { listed, silenceMs, index: this.#indexes.indexOf(textOf(subject)) };
  }

  async wait(subject: Subject, index: number, waitMs: number, left: AbortSignal | undefined): Promise<void> {
    await this.loaded();
    if (!this.#isStopped) await this.#indexes.wait(textOf(subject), index, waitMs, left);
  }
}
