import { dotKey } from "../../../crdt/index.ts";
import { SHARD_PARTITIONS } from "../../../src/db/tokens/vector-codec.ts";
import type { ActorId } from "../../../src/kernel/ids.ts";
import type { RowKey } from "../../../src/storage/store.ts";
import { NaiveTwin } from "../../crdt/twin.ts";
import type { Replicas, SimReplica } from "../replicas.ts";
import { BUCKET } from "../workload.ts";
import type { Written } from "./disk-state.ts";
import { updateOf } from "./documents.ts";
import type { FinalNode } from "./final.ts";
import { type History, keyId, type Seen, type Violations, type WriteAttempt } from "./history.ts";
import { collects, dependentResetsOf } from "./naive.ts";
import { checkShown, exactAmong, sawBy } from "./values.ts";

/** The time for which a bucket lives in one home. */
export interface Stay {
  readonly home: string;
  readonly sinceMs: number;
}

/** A write of a client, with its place among the bucket's stays. */
interface Placed {
  readonly write: Written;
  readonly replica: SimReplica;
  readonly stay: number;
  /** The bucket lived in another home by then. */
  readonly isStray: boolean;
}

/** Judges what clients did with a bucket in all the homes that it has had. */
export class Moved {
  readonly #replicas: Replicas;
  readonly #stays: readonly Stay[];
  readonly #violations: Violations;

  constructor(replicas: Replicas, stays: readonly Stay[], violations: Violations) {
    this.#replicas = replicas;
    this.#stays = stays;
    this.#violations = violations;
  }

  /** Each write comes after those that its node had. */
  #writesOf(key: RowKey): Placed[] {
    const { all, origins } = this.#replicas;
    const placed = all.flatMap((replica) =>
      (replica.ledger.byKey.get(keyId(key)) ?? []).flatMap((write) => {
        const stay = this.#stays.findLastIndex(({ sinceMs }) => sinceMs <= write.atMs);
        const isStray = this.#stays[stay]?.home !== replica.shard.home;
        return origins.isCarried(write) || collects(write) ? [] : [{ write, replica, stay, isStray }];
      }),
    );
    return placed.sort((a, b) => a.stay - b.stay);
  }

  /** A node whose disk had gone back by then may have forgotten a move. */
  #mayHaveForgotten(node: string, atMs: number, write: Written): boolean {
    const { firstSetbackMs } = this.#replicas.everywhere.ledger.disk(node);
    return firstSetbackMs <= atMs && this.#violations.excuses.forLimit("move-forgotten", write);
  }

  /** Nobody writes in a home that the bucket has left, and no session that has seen a write in the new home reads in the old one. */
  checkOrder({ reads }: History): void {
    for (const key of this.#replicas.keysOf(BUCKET)) {
      const writes = this.#writesOf(key);
      for (const { write, replica, isStray } of writes)
        if (isStray && !this.#mayHaveForgotten(write.node, write.atMs, write))
          this.#violations.add(
            "old homes take no writes",
            `${write.name} of ${keyId(key)} is in ${replica.shard.name}`,
          );
      for (const { client, level, session, reply } of reads) {
        if (level !== "session" || keyId(reply.key) !== keyId(key)) continue;
        const answering = this.#replicas.answering(reply);
        const [home, stay] = [answering?.shard.home, this.#stayOf(answering, reply)];
        const isSeen = ({ write: { partition, entry }, replica: { shard } }: Placed): boolean =>
          session
            ?.find((seen) => seen.partition === shard.number * SHARD_PARTITIONS + partition)
            ?.vector.covers({ actor: entry.actor, seq: entry.first }) ?? false;
        const later = writes.find((one) => stay >= 0 && one.stay > stay && !one.isStray && isSeen(one));
        if (later && !this.#mayHaveForgotten(reply.node, reply.doneMs, later.write)) {
          const what = `${client} at ${reply.node}, ${reply.doneMs} ms, ${keyId(key)}`;
          this.#violations.add("session", `${what}: ${later.write.name} was seen in the new home, and ${home} answers`);
        }
      }
    }
  }

  /** One twin gets the requests of all stays: whoever writes after a switch has seen all that was written before it. */
  checkValues(nodes: readonly FinalNode[], keys: readonly RowKey[], { writes }: History): void {
    const attempts = new Map(writes.map((attempt) => [attempt.tag, attempt]));
    for (const key of keys) {
      if (this.#violations.excuses.forLost("moved-record-unchecked", this.#lossInMove(key))) continue;
      const vector = nodes[0]?.explained.get(keyId(key))?.vector ?? {};
      const isKept = ({ lost, entry }: Written): boolean => !lost || (vector[entry.actor] ?? 0) >= entry.first;
      const lines = this.#twinOf(this.#writesOf(key), attempts, isKept);
      if (lines !== null) checkShown(keyId(key), lines, nodes, this.#violations);
    }
  }

  /** A lost write of this key that a move may have carried, or has written. Nobody can tell whether its values live on. */
  #lossInMove(key: RowKey): Written | undefined {
    const writes = this.#replicas.writesOf(key);
    const carriedMs = writes.filter((write) => this.#replicas.origins.isCarried(write)).map(({ atMs }) => atMs);
    const lastMs = Math.max(this.#stays.at(-1)?.sinceMs ?? 0, ...carriedMs);
    const { ledger } = this.#replicas.of(key);
    return writes.find((write) => write.lost && (write.atMs <= lastMs || ledger.written.get(write.name) !== write));
  }

  /** What the twin shows; null if it can't tell. */
  #twinOf(
    writes: readonly Placed[],
    attempts: ReadonlyMap<string, WriteAttempt>,
    isKept: (write: Written) => boolean,
  ): string | null {
    const twin = new NaiveTwin();
    const ids = new Map(writes.map(({ write }, id) => [write, id]));
    const exact = exactAmong(ids.keys());
    const attemptOf = ({ write }: Placed): WriteAttempt | undefined => attempts.get(write.entry.stamp.reason ?? "");
    for (const [id, placed] of writes.entries()) {
      const [{ write, replica, stay, isStray }, attempt] = [placed, attemptOf(placed)];
      if (!attempt || updateOf(attempt) || isStray) return null;
      const base = this.#baseOf(replica, write.key, stay);
      const here = this.#idsOf(write.here, base, stay, writes);
      const saw = this.#idsSeenBy(attempt, writes);
      if (!here || saw === undefined) return null;
      const removes = (other: Placed): boolean => other.stay === stay && isRemoval(attemptOf(other));
      if (takesOver(attempt, write, base) && writes.some((other) => removes(other) && !write.here.has(other.write)))
        return null;
      // A run's sums begin anew in each stay.
      const actor = `${stay}-${write.entry.actor}` as ActorId;
      const removal = {
        isExact: exact.has(write),
        namesCounts: attempt.context?.namesCounts,
        dependentResets: dependentResetsOf(write),
      };
      twin.record({ id, actor, key: "", ops: attempt.ops, here, saw, ...removal });
    }
    return twin.show("", new Set([...ids].flatMap(([write, id]) => (isKept(write) ? [id] : []))));
  }

  /** The stay during which this replica's home gave an answer; -1 if the bucket had not lived there. */
  #stayOf(replica: SimReplica | undefined, { doneMs }: Seen): number {
    return this.#stays.findLastIndex(({ home, sinceMs }) => home === replica?.shard.home && sinceMs <= doneMs);
  }

  /** The writes of a key that a replica had when a stay began, among them all that were carried there. */
  #baseOf({ ledger }: SimReplica, key: RowKey, stay: number): Written[] {
    const sinceMs = this.#stays[stay]?.sinceMs ?? 0;
    return (ledger.byKey.get(keyId(key)) ?? []).filter(({ atMs }) => atMs < sinceMs);
  }

  /** The twin's ids of these writes and of all earlier stays. Undefined if a disk that went back lacked what was carried. */
  #idsOf(seen: ReadonlySet<Written>, base: Written[], stay: number, all: readonly Placed[]): Set<number> | undefined {
    if (!base.every((one) => seen.has(one))) return undefined;
    return new Set(all.flatMap((one, id) => (one.stay < stay || seen.has(one.write) ? [id] : [])));
  }

  /** A context survives a move, so only the replica that issued it can tell what it covers. Null for a blind write. */
  #idsSeenBy(attempt: WriteAttempt, all: readonly Placed[]): Set<number> | null | undefined {
    const { context, key } = attempt;
    if (!context) return null;
    if (context.dots?.size === 0) return new Set();
    const replica = this.#replicas.answering(context);
    const seen = replica && sawBy(attempt, replica.ledger);
    if (!replica || !seen) return undefined;
    const stay = this.#stayOf(replica, context);
    return this.#idsOf(new Set(seen), this.#baseOf(replica, key, stay), stay, all);
  }
}

/** An increment of a mover's next run takes over the sums of all runs, which that mover has written. The twin knows no such increment,
 *  and shows the same only unless a removal meets it. */
function takesOver({ ops }: WriteAttempt, { entry }: Written, base: readonly Written[]): boolean {
  const isIncrement = ops.some((op) => "slot" in op && op.slot.op === "increment");
  return isIncrement && entry.removes.some((dot) => base.some(({ cells }) => cells.has(dotKey(dot))));
}

function isRemoval(attempt: WriteAttempt | undefined): boolean {
  return attempt?.ops.some((op) => "removeAll" in op || (op.path.length === 0 && op.slot.op === "assign")) ?? false;
}
