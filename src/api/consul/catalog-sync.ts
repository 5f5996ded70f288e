import type { Row } from "../../../crdt/index.ts";
import { fromUtf8 } from "../../core/kernel/bytes.ts";
import { LruMap } from "../../core/kernel/lru-map.ts";
import { BucketMirror } from "../../db/api.ts";
import { Pace } from "../../runtime/async/pace.ts";
import type { Timer } from "../../runtime/env/env.ts";
import type { GatewayParts } from "../gateway/gateway.ts";
import { ANSWER_BYTES_MAX, type GatewayRpc } from "../gateway/rpc.ts";
import { BlockingQueries } from "./blocking-queries.ts";
import { Catalog, type Listed } from "./catalog.ts";
import { BUCKET, instanceIn, isSameInstance, sharingWith } from "./instance.ts";
import { NodeList } from "./node-list.ts";

const LOOK_EVERY_MS = 250;
/** How many instances the lists have together that are kept for the next client. */
const KEPT_MAX = 200_000;
/** So much of an answer for another node is encoded at a time. */
const PIECE_CHARS = 256 * 2 ** 10;
const NOBODY: readonly Listed[] = [];

/** What a client asks for. Null stands for all. */
export interface CatalogFilter {
  readonly datacenter: string | null;
  readonly name: string | null;
}

export interface CatalogResult {
  /** The same array for as long as it is kept and nothing changes. */
  readonly listed: readonly Listed[];
  readonly index: number;
  /** For how long nothing was heard of the datacenter; null if it can be reached. */
  readonly silenceMs: number | null;
}

const textOf = ({ datacenter, name }: CatalogFilter): string => `${datacenter ?? ""}/${name?.toLowerCase() ?? ""}`;

/** Keeps this node's catalog up to date with the records and with the nodes that it can reach. It begins at its first use. */
export class CatalogSync {
  readonly catalog = new Catalog();
  readonly roster: NodeList;
  readonly mirror: BucketMirror;
  readonly #parts: GatewayParts;
  readonly #elsewhere: GatewayRpc;
  readonly #pace: Pace;
  readonly #lists = new LruMap<string, readonly Listed[]>(KEPT_MAX);
  readonly #levelling = new SingleFlight<void>();
  readonly #asking = new SingleFlight<CatalogResult | null>();
  #watches: BlockingQueries | undefined;
  #timer: Timer | undefined;
  #isStopped = false;

  constructor(parts: GatewayParts, elsewhere: GatewayRpc) {
    this.#parts = parts;
    this.#elsewhere = elsewhere;
    this.mirror = new BucketMirror(parts.db.router, BUCKET, {
      take: (key, row) => this.#take(key, row),
      lost: () => this.#watches?.end(),
    });
    this.roster = new NodeList(parts, elsewhere, this.mirror);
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
    if (!this.#timer && !this.#isStopped) this.#look();
  }

  stop(): void {
    this.#isStopped = true;
    this.mirror.stop();
    this.#timer?.cancel();
    this.#watches?.end();
  }

  #take(key: string, row: Row | null): boolean {
    const before = this.catalog.at(key);
    const instance = sharingWith(before, row && instanceIn(key, row));
    this.catalog.set(key, instance);
    if (!isSameInstance(before ?? null, instance))
      for (const one of [before, instance]) if (one) this.#changed(one.datacenter, one.name);
    return instance !== null;
  }

  #changed(datacenter: string, name: string | null): void {
    for (const subject of new Set([name, null].map((one) => textOf({ datacenter, name: one })))) {
      this.#lists.delete(subject);
      this.#indexes.changed(subject);
    }
  }

  #look(): void {
    const changed = this.roster.look(this.catalog.owners());
    for (const { region } of changed) if (region !== null) this.#changed(region, null);
    for (const node of new Set(changed.map((one) => one.node)))
      for (const { datacenter, name } of this.catalog.ownedBy(node)) this.#changed(datacenter, name);
    this.#timer = this.#parts.env.timers.after(LOOK_EVERY_MS, () => this.#look());
  }

  /** Resolves when the catalog has what the level of the bucket's reads asks for. Throws 503 `level-not-met`. */
  async levelled(): Promise<void> {
    await this.loaded().catch(this.#failInTurn);
    await this.#levelling.run(BUCKET, () => this.mirror.meetReadLevel()).catch(this.#failInTurn);
  }

  /** Thousands of clients may have waited for what failed. */
  readonly #failInTurn = (error: unknown): Promise<never> => this.#pace.run(() => Promise.reject(error));

  /** Asks a node that is ready while this one is catching up. Throws 503 `catching-up`, and never answers with too few instances. */
  async find(subject: CatalogFilter): Promise<CatalogResult> {
    // Another node would bring the instances to where their home refuses them.
    this.mirror.mustBeServed();
    if (this.#parts.db.rows.everywhere.isReadable()) return this.findHere(subject);
    const asking = this.#asking.run(textOf(subject), async () => {
      const answer = await this.#elsewhere.whileBehind(`find/${JSON.stringify(subject)}`);
      return answer && (JSON.parse(fromUtf8(answer.body as Uint8Array)) as CatalogResult);
    });
    return (await asking.catch(this.#failInTurn)) ?? this.findHere(subject);
  }

  async findHere(subject: CatalogFilter): Promise<CatalogResult> {
    await this.levelled();
    return this.#pace.run(() => {
      // The catalog is emptied when its home begins to refuse this node.
      this.mirror.mustBeServed();
      const [{ datacenter }, text] = [subject, textOf(subject)];
      const listed = this.#lists.get(text) ?? this.#listOf(subject);
      // Changes are noted by datacenter.
      if (datacenter !== null && listed.length > 0) this.#lists.set(text, listed, listed.length);
      const silenceMs = datacenter === null ? null : this.roster.silenceOf(datacenter);
      return { listed: listed.length > 0 ? listed : NOBODY, silenceMs, index: this.#indexes.indexOf(text) };
    });
  }

  /** What `findHere` finds, as JSON for another node. Null if no link would carry it. */
  async textForOthers(subject: CatalogFilter): Promise<string | null> {
    const { listed, index, silenceMs } = await this.findHere(subject);
    const texts: string[] = [];
    let chars = 0;
    while (texts.length < listed.length) {
      await this.#pace.run(() => {
        for (const endChars = chars + PIECE_CHARS; texts.length < listed.length && chars < endChars; ) {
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
      .filter((one) => (datacenter ?? one.datacenter) === one.datacenter)
      .filter((one) => !this.roster.of(one.node).isRemoved && !this.catalog.isReplaced(one))
      .map((instance) => ({ instance, standing: this.roster.of(instance.node).standing }));
  }

  async wait(subject: CatalogFilter, index: number, waitMs: number, left: AbortSignal | undefined): Promise<void> {
    await this.loaded();
    if (!this.#isStopped) await this.#indexes.wait(textOf(subject), index, waitMs, left);
  }
}

interface Line<T> {
  readonly running: Promise<T>;
  next?: Promise<T>;
}

/** Lets callers with the same question share the work. Each gets the result of a run that began after its call, so no result is too old. */
export class SingleFlight<T> {
  readonly #lines = new Map<string, Line<T>>();

  run(question: string, work: () => Promise<T>): Promise<T> {
    const line = this.#lines.get(question);
    if (!line) return this.#begin(question, work);
    const begin = (): Promise<T> => this.#begin(question, work);
    line.next ??= line.running.then(begin, begin);
    return line.next;
  }

  #begin(question: string, work: () => Promise<T>): Promise<T> {
    const line: Line<T> = { running: work() };
    const end = (): void => void (line.next || this.#lines.delete(question));
    this.#lines.set(question, line);
    line.running.then(end, end);
    return line.running;
  }
}
