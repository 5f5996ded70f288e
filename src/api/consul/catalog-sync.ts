import type { Row } from "../../../crdt/index.ts";
import { BucketMirror } from "../../db/api.ts";
import { fromUtf8 } from "../../kernel/bytes.ts";
import { LruMap } from "../../kernel/lru-map.ts";
import { Pace } from "../../runtime/async/pace.ts";
import type { Timer } from "../../runtime/env/env.ts";
import type { GatewayParts } from "../gateway/gateway.ts";
import { ANSWER_BYTES_MAX, type GatewayRpc } from "../gateway/rpc.ts";
import { BlockingQueries } from "./blocking-queries.ts";
import { Catalog, type Listed } from "./catalog.ts";
import { BUCKET, instanceIn, isSameInstance, sharingWith } from "./instance.ts";
import { NodeList } from "./node-list.ts";

const TICK_MS = 250;
/** The maximum total number of instances in the cached lists. */
const CACHED_MAX = 200_000;
/** A response for another node is encoded in pieces of this size. */
const PIECE_CHARS = 256 * 2 ** 10;
const NO_INSTANCES: readonly Listed[] = [];

/** Selects instances. Null matches all. */
export interface CatalogFilter {
  readonly datacenter: string | null;
  readonly name: string | null;
}

export interface CatalogResult {
  /** The same array for as long as it is cached and nothing changes. */
  readonly listed: readonly Listed[];
  readonly index: number;
  /** The time since the last contact with the datacenter; null if it is reachable. */
  readonly silenceMs: number | null;
}

const textOf = ({ datacenter, name }: CatalogFilter): string => `${datacenter ?? ""}/${name?.toLowerCase() ?? ""}`;

/** Keeps this node's catalog of services in sync with the stored records and the reachability of nodes. It starts at its first use. */
export class CatalogSync {
  readonly catalog = new Catalog();
  readonly roster: NodeList;
  readonly mirror: BucketMirror;
  readonly #parts: GatewayParts;
  readonly #rpc: GatewayRpc;
  readonly #pace: Pace;
  readonly #lists = new LruMap<string, readonly Listed[]>(CACHED_MAX);
  readonly #readBarrier = new SingleFlight<void>();
  readonly #remoteLookups = new SingleFlight<CatalogResult | null>();
  #watches: BlockingQueries | undefined;
  #timer: Timer | undefined;
  #isStopped = false;

  constructor(parts: GatewayParts, rpc: GatewayRpc) {
    this.#parts = parts;
    this.#rpc = rpc;
    this.mirror = new BucketMirror(parts.db.router, BUCKET, {
      take: (key, row) => this.#applyRow(key, row),
      lost: () => this.#watches?.end(),
    });
    this.roster = new NodeList(parts, rpc, this.mirror);
    this.#pace = new Pace(parts.env);
  }

  get #indexes(): BlockingQueries {
    this.#watches ??= new BlockingQueries(this.#parts.env, this.#parts.env.rng.u32());
    return this.#watches;
  }

  /** Resolves when the catalog has all records of this node, or of the bucket's home. Rejects if they can't be read; the next call tries
   *  again. */
  async loaded(): Promise<void> {
    await this.mirror.whole();
    if (!this.#timer && !this.#isStopped) this.#tick();
  }

  stop(): void {
    this.#isStopped = true;
    this.mirror.stop();
    this.#timer?.cancel();
    this.#watches?.end();
  }

  #applyRow(key: string, row: Row | null): boolean {
    const previous = this.catalog.at(key);
    const instance = sharingWith(previous, row && instanceIn(key, row));
    this.catalog.set(key, instance);
    if (!isSameInstance(previous ?? null, instance))
      for (const version of [previous, instance]) if (version) this.#changed(version.datacenter, version.name);
    return instance !== null;
  }

  #changed(datacenter: string, name: string | null): void {
    for (const subject of new Set([name, null].map((serviceName) => textOf({ datacenter, name: serviceName })))) {
      this.#lists.delete(subject);
      this.#indexes.changed(subject);
    }
  }

  #tick(): void {
    const changed = this.roster.refresh(this.catalog.owners());
    for (const { region } of changed) if (region !== null) this.#changed(region, null);
    for (const node of new Set(changed.map((info) => info.node)))
      for (const { datacenter, name } of this.catalog.ownedBy(node)) this.#changed(datacenter, name);
    this.#timer = this.#parts.env.timers.after(TICK_MS, () => this.#tick());
  }

  /** Resolves when the catalog meets the bucket's consistency level for reads. Throws 503 `level-not-met`. */
  async meetReadLevel(): Promise<void> {
    await this.loaded().catch(this.#failInTurn);
    await this.#readBarrier.run(BUCKET, () => this.mirror.meetReadLevel()).catch(this.#failInTurn);
  }

  /** Spreads rejections over time, because thousands of clients may be waiting for the operation that failed. */
  readonly #failInTurn = (error: unknown): Promise<never> => this.#pace.run(() => Promise.reject(error));

  /** While this node is catching up, calls a node that is ready. Throws 503 `catching-up`, and never returns too few instances. */
  async find(subject: CatalogFilter): Promise<CatalogResult> {
    // Calling another node would bring the instances to a region that their home refuses.
    this.mirror.mustBeServed();
    if (this.#parts.db.rows.everywhere.isReadable()) return this.findHere(subject);
    const lookup = this.#remoteLookups.run(textOf(subject), async () => {
      const response = await this.#rpc.whileBehind(`find/${JSON.stringify(subject)}`);
      return response && (JSON.parse(fromUtf8(response.body as Uint8Array)) as CatalogResult);
    });
    return (await lookup.catch(this.#failInTurn)) ?? this.findHere(subject);
  }

  async findHere(subject: CatalogFilter): Promise<CatalogResult> {
    await this.meetReadLevel();
    return this.#pace.run(() => {
      // The catalog is emptied when its home begins to refuse this node.
      this.mirror.mustBeServed();
      const [{ datacenter }, text] = [subject, textOf(subject)];
      const listed = this.#lists.get(text) ?? this.#listOf(subject);
      // Cached lists are invalidated by datacenter, so a list of all datacenters can't be cached.
      if (datacenter !== null && listed.length > 0) this.#lists.set(text, listed, listed.length);
      const silenceMs = datacenter === null ? null : this.roster.silenceOf(datacenter);
      return { listed: listed.length > 0 ? listed : NO_INSTANCES, silenceMs, index: this.#indexes.indexOf(text) };
    });
  }

  /** The result of `findHere`, as JSON for another node. Null if it is too large for a link. */
  async textForOthers(subject: CatalogFilter): Promise<string | null> {
    const { listed, index, silenceMs } = await this.findHere(subject);
    const texts: string[] = [];
    let chars = 0;
    while (texts.length < listed.length) {
      await this.#pace.run(() => {
        for (const endChars = chars + PIECE_CHARS; texts.length < listed.length && chars < endChars;) {
          const text = JSON.stringify(listed[texts.length]);
          texts.push(text);
          chars += text.length;
        }
      });
      if (chars > ANSWER_BYTES_MAX) return null;
    }
    return `{"index":${index},"silenceMs":${silenceMs},"listed":[${texts.join()}]}`;
  }

  #listOf({ datacenter, name }: CatalogFilter): Listed[] {
    return (name === null ? this.catalog.all() : this.catalog.named(name))
      .filter((instance) => (datacenter ?? instance.datacenter) === instance.datacenter)
      .filter((instance) => !this.roster.of(instance.node).isRemoved && !this.catalog.isReplaced(instance))
      .map((instance) => ({ instance, standing: this.roster.of(instance.node).standing }));
  }

  async wait(subject: CatalogFilter, index: number, waitMs: number, left: AbortSignal | undefined): Promise<void> {
    await this.loaded();
    if (!this.#isStopped) await this.#indexes.wait(textOf(subject), index, waitMs, left);
  }
}

interface Flight<T> {
  readonly running: Promise<T>;
  next?: Promise<T>;
}

/** Lets callers with the same key share the work. Each gets the result of a run that began after its call, so no result is stale. */
export class SingleFlight<T> {
  readonly #flights = new Map<string, Flight<T>>();

  run(key: string, work: () => Promise<T>): Promise<T> {
    const flight = this.#flights.get(key);
    if (!flight) return this.#begin(key, work);
    const begin = (): Promise<T> => this.#begin(key, work);
    flight.next ??= flight.running.then(begin, begin);
    return flight.next;
  }

  #begin(key: string, work: () => Promise<T>): Promise<T> {
    const flight: Flight<T> = { running: work() };
    const end = (): void => void (flight.next || this.#flights.delete(key));
    this.#flights.set(key, flight);
    flight.running.then(end, end);
    return flight.running;
  }
}
