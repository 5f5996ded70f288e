import type { Op, Row } from "../../../crdt/index.ts";
import { dotKey, findCells, idOf, idOfText, isTombstone } from "../../../crdt/index.ts";
import { type Conflict, conflictsOf } from "../../core/conflicts/conflict.ts";
import { contentOf, latest, originOf } from "../../core/conflicts/orderings.ts";
import { type Policies, type Policy, policyAt, settlesSome } from "../../core/conflicts/policy.ts";
import { showRegister } from "../../core/conflicts/resolution-rules.ts";
import { POLICY_AUTHOR } from "../../core/conflicts/settled.ts";
import { InputError } from "../../kernel/assert.ts";
import { compareText } from "../../kernel/bytes.ts";
import type { NodeId } from "../../kernel/ids.ts";
import { PeriodicTask } from "../../runtime/async/periodic-task.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { OpeningPlace, RowKey } from "../../storage/store.ts";
import { type ClientWrite, type ReplicaApi, type ScanResult, StoreFailedError, Unavailable } from "../api.ts";
import type { ConflictChange } from "../write/conflict-tracker.ts";

// Automatic conflict resolution. A policy only chooses the winner among siblings, so removing the others takes a write.

export interface ConflictResolverOptions {
  readonly replica: Pick<
    ReplicaApi,
    "node" | "owners" | "readiness" | "conflicts" | "read" | "writeAll" | "subscribe" | "hashOf" | "watermarks"
  >;
  readonly policies: Policies;
  readonly env: Pick<Env, "clock" | "timers" | "log">;
}

const EVERY_MS = 1_000;
/** How many conflicts of a bucket are read and resolved at a time. More: other writes wait longer; fewer: a long list
 *  takes longer. */
const PAGE = { order: "key", tags: [], limit: 100, maxBytes: 2 ** 20 } as const;
/** The shortest pause between pages of a long list. If the last page took longer, the pause is as long as that, so that
 *  clients have half of the node. */
const REST_MS = 10;
/** A conflict is resolved once it has lasted this long, because writes that are still in flight may end it, or belong
 *  to it. */
const RESOLVE_AFTER_MS = 2_000;
/** How long to wait for each owner that precedes this one in a conflict's order. An owner that resolves nothing by then
 *  counts as down. */
const NEXT_AFTER_MS = 15_000;
/** How many new conflicts are remembered until they are due. Further conflicts are found in the list. */
const NEW_MAX = 10_000;

interface Resolution {
  readonly keyHash: Uint8Array;
  readonly write: ClientWrite;
}

/** What is known of a bucket's list of conflicts. */
interface Listed {
  /** The version of the bucket's policies. A new version may resolve what the previous one left. */
  readonly version: string;
  /** Where the next page begins. */
  after: OpeningPlace | undefined;
  /** True if the next page should follow at once, because there may be much to resolve. */
  isUrgent: boolean;
  hasSettled: boolean;
  /** By owner: since when conflicts have waited for it while it resolved none. */
  readonly idleSinceMs: Map<NodeId, number>;
  /** The owners for which conflicts wait, as seen since the list's beginning. */
  readonly awaited: Set<NodeId>;
}

/** Resolves conflicts at the paths whose policy says so. One owner resolves each conflict, by an ordinary write that removes
 *  exactly the values that it saw, and writes their current value. Values that arrive later stay, and are evaluated
 *  again. Type clashes, and fields that several writers had changed, are left to users. A new conflict is resolved once
 *  it has lasted for a while. The conflict list is scanned for conflicts that are older than the policy, and for those
 *  that other owners leave unresolved. */
export class ConflictResolver {
  readonly #options: ConflictResolverOptions;
  readonly #lists = new Map<string, Listed>();
  /** Conflicts that began, or changed, a short time ago: the oldest first. */
  readonly #new = new Map<string, { readonly key: RowKey; readonly sinceMs: number }>();
  readonly #unsubscribe: () => void;
  readonly #task: PeriodicTask;
  #tickMs = Number.NEGATIVE_INFINITY;

  constructor(options: ConflictResolverOptions) {
    this.#options = options;
    this.#unsubscribe = options.replica.subscribe((event) => {
      if (event.kind === "conflict") this.#changed(event.change);
    });
    const { clock } = options.env;
    this.#task = new PeriodicTask(options.env, async () => {
      const startedMs = clock.monotonicMs();
      const isUrgent = await this.#round();
      return isUrgent ? Math.max(REST_MS, clock.monotonicMs() - startedMs) : EVERY_MS;
    });
    this.#task.within(EVERY_MS);
  }

  stop(): void {
    this.#task.stop();
    this.#unsubscribe();
  }

  #changed({ bucket, key, id, by }: ConflictChange): void {
    const list = this.#lists.get(bucket);
    if (!list) return;
    if (by?.author.startsWith(POLICY_AUTHOR)) list.idleSinceMs.delete(by.node);
    const name = nameOf({ bucket, key });
    this.#new.delete(name);
    if (id === null) return;
    this.#new.set(name, { key: { bucket, key }, sinceMs: this.#options.env.clock.monotonicMs() });
    const [oldest] = this.#new.keys();
    if (oldest === undefined || this.#new.size <= NEW_MAX) return;
    this.#new.delete(oldest);
    list.isUrgent = true;
  }

  /** Resolves with true if the next round should begin at once. Doesn't reject for transient errors, or errors that
   *  stop the node. */
  async #round(): Promise<boolean> {
    this.#follow();
    const { owners, readiness } = this.#options.replica;
    if (this.#lists.size === 0 || owners.isFollower || owners.notServing !== null || !readiness.check().ready)
      return false;
    const nowMs = this.#options.env.clock.monotonicMs();
    const isTick = nowMs - this.#tickMs >= EVERY_MS;
    if (isTick) this.#tickMs = nowMs;
    try {
      await this.#resolve(null, await this.#dueOfNew());
      for (const [bucket, list] of this.#lists)
        if (isTick || list.isUrgent) await this.#resolve(list, await this.#dueIn(bucket, list));
      return [...this.#lists.values()].some((list) => list.isUrgent);
    } catch (error) {
      if (!this.#task.isStopped && !(error instanceof Unavailable || error instanceof StoreFailedError)) throw error;
      return false;
    }
  }

  /** Applies the current policies. */
  #follow(): void {
    const versions = new Map<string, string>();
    for (const { bucket, policy } of this.#options.policies.all)
      if (settlesSome(policy)) versions.set(bucket, `${versions.get(bucket) ?? ""} ${policy.name} ${policy.version}`);
    for (const bucket of this.#lists.keys()) if (!versions.has(bucket)) this.#lists.delete(bucket);
    for (const [bucket, version] of versions)
      if (this.#lists.get(bucket)?.version !== version)
        this.#lists.set(bucket, {
          version,
          after: undefined,
          isUrgent: true,
          hasSettled: false,
          idleSinceMs: new Map(),
          awaited: new Set(),
        });
  }

  async #resolve(list: Listed | null, due: readonly ClientWrite[]): Promise<void> {
    if (due.length === 0 || this.#task.isStopped) return;
    const results = await this.#options.replica.writeAll(due);
    const settled = results.filter((result) => !(result instanceof Error)).length;
    if (settled === 0) return;
    if (list) list.hasSettled = true;
    this.#options.env.log.info("conflicts.settled", { settled });
  }

  async #dueOfNew(): Promise<ClientWrite[]> {
    const untilMs = this.#options.env.clock.monotonicMs() - RESOLVE_AFTER_MS;
    const due: ClientWrite[] = [];
    for (const [name, { key, sinceMs }] of this.#new) {
      if (sinceMs > untilMs || due.length === PAGE.limit || this.#task.isStopped) break;
      this.#new.delete(name);
      const request = this.#resolutionOf({ ...key, ...(await this.#options.replica.read(key)) });
      if (request && this.#ownersBefore(request.keyHash).length === 0) due.push(request.write);
    }
    return due;
  }

  /** The writes that resolve the conflicts on the next page of the bucket's list. */
  async #dueIn(bucket: string, list: Listed): Promise<ClientWrite[]> {
    const { after } = list;
    const { rows, next } = await this.#options.replica.conflicts({ bucket, ...PAGE, ...(after && { after }) });
    const due = rows.flatMap((row) => {
      const request = this.#new.has(nameOf(row)) ? null : this.#resolutionOf(row);
      return request && this.#isOwnTurn(list, request.keyHash) ? [request.write] : [];
    });
    list.after = next ?? undefined;
    if (next) return due;
    list.isUrgent = list.hasSettled;
    list.hasSettled = false;
    for (const node of list.idleSinceMs.keys()) if (!list.awaited.has(node)) list.idleSinceMs.delete(node);
    list.awaited.clear();
    return due;
  }

  /** True if every owner before this one seems down or stuck: it has resolved nothing, although conflicts are waiting
   *  for it. */
  #isOwnTurn({ idleSinceMs, awaited }: Listed, keyHash: Uint8Array): boolean {
    const nowMs = this.#options.env.clock.monotonicMs();
    for (const node of this.#ownersBefore(keyHash)) {
      awaited.add(node);
      const sinceMs = idleSinceMs.get(node) ?? nowMs;
      idleSinceMs.set(node, sinceMs);
      if (nowMs - sinceMs < NEXT_AFTER_MS) return false;
    }
    return true;
  }

  /** The owners that come before this one in the order for this key. The order begins with another owner for each
   *  key. */
  #ownersBefore(keyHash: Uint8Array): NodeId[] {
    const { node, owners } = this.#options.replica;
    const ids = owners.all.map(({ id }) => id).sort(compareText);
    const first = ((keyHash[0] ?? 0) * 256 + (keyHash[1] ?? 0)) % Math.max(1, ids.length);
    const inOrder = [...ids.slice(first), ...ids.slice(0, first)];
    return inOrder.slice(0, Math.max(0, inOrder.indexOf(node)));
  }

  #resolutionOf({ bucket, key, row }: RowKey & ScanResult): Resolution | null {
    const policy = this.#options.policies.of(bucket, key);
    if (!settlesSome(policy)) return null;
    const places = conflictsOf(row, policy).filter(
      ({ kind, contested, path }) => kind === "siblings" && !contested && policyAt(policy, path).settles,
    );
    if (places.length === 0) return null;
    const names = new Set(places.map(({ path }) => policyAt(policy, path).name));
    const dots = places.flatMap(({ cells }) => cells.map(({ dot }) => dot));
    const write: ClientWrite = {
      bucket,
      key,
      ops: places.map((place) => assignWinner(place, policy)),
      seen: { dots },
      settles: true,
      repeats: places.flatMap(({ shown, cells }) => shown ?? cells),
      author: `${POLICY_AUTHOR}${[...names].join(", ")}`,
      reason: `settled by version ${policy.version} of the policy`,
      guard: (now, _alike, _ends, stored = now) => {
        if (!dots.every((dot) => now.cells.has(dotKey(dot)))) throw new InputError("settled", "somebody was faster");
        // The job would keep the winner's new dot, like any write that a node accepts after it has learned of the job.
        if (this.#options.replica.owners.deletionOf({ bucket, key }))
          throw new InputError("settled", "a deletion job covers this record");
        if (removesAbsentValue(stored) && !this.#hasCaughtUp())
          throw new InputError("settled", "a write that may end this conflict has not arrived");
      },
    };
    return { keyHash: this.#options.replica.hashOf({ bucket, key }), write };
  }

  /** True if this node has all that the other owners had written when a conflict that is due began. */
  #hasCaughtUp(): boolean {
    return (this.#options.replica.watermarks.stalenessMs() ?? Number.POSITIVE_INFINITY) <= RESOLVE_AFTER_MS;
  }
}

/** True if a write has removed a value that this node may not have received. That value may have replaced one of the
 *  siblings. For example, B replaces A, and C replaces B. A node without B shows A and C as siblings, and a resolution
 *  that chose A would bring it back for good. */
function removesAbsentValue(stored: Row): boolean {
  const tombstones = findCells(stored, "tombstone").filter(isTombstone);
  return stored.stubs.size > 0 || tombstones.some(({ content }) => content.ids.length > 0 && !content.stock);
}

function nameOf({ bucket, key }: RowKey): string {
  return `${bucket}/${key}`;
}

/** Writes the current value of the siblings. The new value keeps the origin (time and node) of the winner. */
function assignWinner({ path, cells }: Conflict, policy: Policy): Op {
  const { contentType, bytes, cell } = showRegister(cells, policy);
  const origin = originOf(cell ?? latest(cells));
  // The winner keeps its id. A merged value is a new value, which no removal of one sibling may take.
  const id = cell ? contentOf(cell).id : idOfText(String(cells.map(idOf).sort()));
  return {
    path,
    slot: {
      op: "assign",
      contentType,
      bytes,
      origin,
      ...(id !== undefined && { id }),
    },
  };
}
