import type { Dot, DotKey, Part, VersionVector } from "../../../crdt/index.ts";
import { dotKey, foldChain } from "../../../crdt/index.ts";
import { InputError, present } from "../../kernel/assert.ts";
import { PeriodicTask } from "../../runtime/async/periodic-task.ts";
import { nextTurn, sleep } from "../../runtime/async/sleep.ts";
import type { Clock, Log, Timers } from "../../runtime/env/env.ts";
import type { MemoryAccount } from "../../runtime/env/memory-account.ts";
import { finishInTurns } from "../../storage/mutex.ts";
import type { RowKey } from "../../storage/store.ts";
import type { ReplicaApi } from "../api.ts";
import { StoreFailedError, Unavailable } from "../api.ts";
import { dotsBelowTop, planCompaction } from "./compaction-plan.ts";
import { documentMemoryOf } from "./document-memory.ts";
import { updatesOf } from "./engine.ts";
import type { Engines } from "./engines.ts";

// Background compaction of collaborative documents; compaction-plan.ts decides what is merged.

export interface DocumentCompactionOptions {
  readonly replica: Pick<ReplicaApi, "documents" | "deletion" | "owners">;
  readonly account: MemoryAccount;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly log: Log;
  readonly replication: { readonly historyMs: number };
  readonly engines: Engines;
}

/** Time between two rounds over all documents. A longer time leaves unneeded parts on disk; a shorter one reads more
 *  documents in vain. */
const EVERY_MS = 60_000;
/** Pause between two documents, because requests of clients come first. */
const PAUSE_MS = 20;
/** Documents with fewer parts are left as they are. */
const PARTS_MIN = 8;
/** Parts that are dropped in one commit. Clients' writes have to wait for it. */
const DROPPED_AT_ONCE = 1_000;
/** The most deleted documents that are remembered until all owners know of the deletion. The parts of others stay
 *  longer. */
const DELETED_MAX = 10_000;

/** Parts on which no live edit was building any more when this node was at `vector`. */
interface Deleted {
  readonly dots: ReadonlySet<DotKey>;
  readonly vector: VersionVector;
}

/** Keeps the number of stored parts small: it merges parts that nobody will extend, and drops those that nobody will
 *  read again. */
export class DocumentCompaction {
  readonly #options: DocumentCompactionOptions;
  readonly #task: PeriodicTask;
  readonly #tooHeavy = new Set<string>();
  readonly #deleted = new Map<string, Deleted>();
  folded = 0;

  constructor(options: DocumentCompactionOptions) {
    this.#options = options;
    const everyMs = (): number => Math.min(EVERY_MS, Math.max(250, options.replication.historyMs / 4));
    this.#task = new PeriodicTask(options, () => this.round().then(everyMs));
    this.#task.within(everyMs());
  }

  /** Visits all documents. It does not reject on transient errors, or on errors caused by the node's shutdown. */
  async round(): Promise<void> {
    try {
      for (let after: string | null = null; !this.#task.isStopped;) {
        const { documents, next } = await this.#options.replica.documents.list(after);
        for (const key of documents) {
          if (this.#task.isStopped) return;
          if (!this.#tooHeavy.has(idOf(key)))
            await this.fold(key).catch((error: unknown) => this.#skipIfTooHeavy(key, error));
          await sleep(this.#options.timers, PAUSE_MS);
        }
        if (next === null) return;
        after = next;
      }
    } catch (error) {
      if (!this.#task.isStopped && !(error instanceof Unavailable || error instanceof StoreFailedError)) throw error;
    }
  }

  /** If a document was too heavy for its library, it would be too heavy next time too. So later rounds skip the
   *  document. */
  #skipIfTooHeavy(key: RowKey, error: unknown): void {
    if (!(error instanceof InputError && error.slug === "too-heavy")) throw error;
    this.#tooHeavy.add(idOf(key));
    this.#options.log.warn("documents.not-folded", { ...key, why: error.message });
  }

  fold(key: RowKey): Promise<void> {
    const { replica, account } = this.#options;
    return documentMemoryOf(account).reading(
      () => replica.documents.all(key),
      (parts) => parts.values(),
      (parts) => this.#foldParts(key, parts),
    );
  }

  async #foldParts(key: RowKey, parts: Map<DotKey, Part>): Promise<void> {
    const { replica, clock, replication, log } = this.#options;
    const { row, sessionVector } = await replica.documents.read(key);
    const live = [...row.cells.values()].filter(({ content }) => content.kind === "document").map(({ dot }) => dot);
    if (live.length > 0 && parts.size < PARTS_MIN) {
      this.#deleted.delete(idOf(key));
      return;
    }
    const historyFromMs = clock.wallMs() - replica.owners.rules.historyMsOf(key.bucket, replication.historyMs);
    const deletion = live.length === 0 ? await replica.deletion(key) : undefined;
    if (deletion && deletion.atMs >= historyFromMs) return; // the deletion can still be undone, however old the text is
    const steps = planCompaction(parts, live, { isSettled: replica.documents.settled(key), historyFromMs });
    const plan = await finishInTurns(steps, () => nextTurn(this.#options.timers));
    const put: Part[] = [];
    for (const chain of plan.merge) put.push(await this.#fold(chain, "merge"));
    for (const chain of plan.compact) put.push(await this.#fold(chain, "compact"));
    const deleted = await this.#knownAsDeleted(key, plan.drop, sessionVector);
    const dots = [...deleted, ...[...plan.merge, ...plan.compact].flatMap(dotsBelowTop)];
    const drop = dots.map((dot) => present(parts.get(dotKey(dot)), "a plan drops only stored parts"));
    if (drop.length === 0 || !(await this.#replace(key, put, drop))) return;
    this.folded += drop.length;
    log.debug("documents.folded", { bucket: key.bucket, parts: parts.size, left: parts.size - drop.length });
  }

  /** Replaces parts by the merged ones. No live edit builds on the dropped parts any more, so it does no harm if this
   *  ends early. */
  async #replace(key: RowKey, put: readonly Part[], drop: readonly Part[]): Promise<boolean> {
    const { documents } = this.#options.replica;
    for (let i = 0; i < drop.length; i += DROPPED_AT_ONCE) {
      if (!(await documents.replace(key, i === 0 ? put : [], drop.slice(i, i + DROPPED_AT_ONCE)))) return false;
      await nextTurn(this.#options.timers);
    }
    return true;
  }

  /** Returns these parts once all owners know of their deletion: a partitioned owner may have continued to write. */
  async #knownAsDeleted(key: RowKey, dots: readonly Dot[], vector: VersionVector): Promise<readonly Dot[]> {
    const id = idOf(key);
    const previous = this.#deleted.get(id);
    const keys = new Set<DotKey>();
    let isSame = previous !== undefined;
    for (const [i, dot] of dots.entries()) {
      if (i % DROPPED_AT_ONCE === 0) await nextTurn(this.#options.timers);
      const name = dotKey(dot);
      keys.add(name);
      isSame &&= previous?.dots.has(name) === true;
    }
    const isKnown =
      isSame && previous !== undefined && this.#options.replica.documents.isKnownToAll(key, previous.vector);
    if (dots.length === 0 || isKnown) this.#deleted.delete(id);
    else if (!isSame && (previous || this.#deleted.size < DELETED_MAX))
      this.#deleted.set(id, { dots: keys, vector: vector.copy() });
    return isKnown ? dots : [];
  }

  async #fold(chain: readonly Part[], how: "merge" | "compact"): Promise<Part> {
    const engine = await this.#options.engines.engineOf((chain[0] as Part).engine);
    return foldChain(chain, await engine[how](updatesOf(chain)));
  }

  stop(): void {
    this.#task.stop();
  }
}

function idOf({ bucket, key }: RowKey): string {
  return `${bucket}/${key}`;
}
