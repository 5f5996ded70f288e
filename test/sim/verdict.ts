import type { RowKey } from "../../src/storage/store.ts";
import { checkBases, type ShownConflict } from "./checkers/bases.ts";
import { checkDocuments } from "./checkers/documents.ts";
import { checkFinal } from "./checkers/final.ts";
import { type History, keyId, type Seen, type Violations } from "./checkers/history.ts";
import { Moved, type Stay } from "./checkers/moved.ts";
import { historyOfShard } from "./checkers/of-replica.ts";
import { checkPolicies } from "./checkers/policies.ts";
import { checkReads } from "./checkers/reads.ts";
import { checkSessions } from "./checkers/sessions.ts";
import { checkSums, checkValues } from "./checkers/values.ts";
import { checkWrites } from "./checkers/writes.ts";
import type { SimCluster } from "./cluster.ts";
import { Finals } from "./finals.ts";
import type { Replicas, SimReplica } from "./replicas.ts";
import type { RunTables } from "./run-tables.ts";
import { TALLY, type Tally } from "./tally.ts";
import type { HotKey } from "./workload.ts";

export interface VerdictOptions {
  readonly cluster: SimCluster;
  readonly replicas: Replicas;
  readonly history: History;
  readonly violations: Violations;
  readonly keys: readonly HotKey[];
  readonly stays: readonly Stay[];
  readonly tally: Tally;
  readonly tables: RunTables;
}

/** Has no writes in any ledger. */
const OTHER_KEY: RowKey = { bucket: "another replica", key: "" };

/** Gives each checker its part of a run that is over. */
export class Verdict {
  readonly #o: VerdictOptions;
  readonly #moved: Moved | null;

  constructor(options: VerdictOptions) {
    const { replicas, stays, violations } = options;
    this.#o = options;
    this.#moved = replicas.moves && new Moved(replicas, stays, violations);
  }

  /** Judges each answer that a client got. */
  checkHistory(): void {
    const { replicas, history: all, violations, stays } = this.#o;
    for (const replica of replicas.all) {
      const history = this.#historyOf(replica);
      checkWrites(history, replica.ledger, violations);
      checkReads(history, replica.ledger, violations);
      // A read in any replica must keep what the session has seen of this one.
      const reads = all.reads.map((read) =>
        replicas.answering(read.reply) === replica ? read : { ...read, reply: { ...read.reply, key: OTHER_KEY } },
      );
      const ofAll = replicas.home
        ? historyOfShard({ writes: [], reads }, replica.shard, replica.ledger, () => true)
        : all;
      const leftAt = stays.findLastIndex(({ home }) => home === replica.shard.home) + 1;
      const retiredAtMs = replicas.living.includes(replica) ? undefined : stays[leftAt]?.sinceMs;
      checkSessions(ofAll, replica.ledger, violations, retiredAtMs);
    }
    this.#moved?.checkOrder(all);
  }

  /** The requests that this replica has answered or logged. */
  #historyOf(replica: SimReplica): History {
    const { replicas, history } = this.#o;
    if (!replicas.home) return history;
    const isHere = (key: RowKey, reply: Seen | null, tag = ""): boolean => {
      if (!replicas.mayMove(key.bucket)) return replicas.of(key) === replica;
      return (tag !== "" && replica.ledger.byTag.has(tag)) || (reply !== null && replicas.answering(reply) === replica);
    };
    return historyOfShard(history, replica.shard, replica.ledger, isHere);
  }

  /** Judges what nodes show of this replica when all has settled. */
  async checkFinals(replica: SimReplica, withinMs: number): Promise<void> {
    const { cluster, replicas, violations, tables, tally } = this.#o;
    const [{ ledger }, history] = [replica, this.#historyOf(replica)];
    const isHere = (key: RowKey): boolean => replicas.of(key) === replica;
    const keys = this.#o.keys.filter(isHere);
    const finals = await new Finals(cluster, replicas, this.#o.keys).of(replica, withinMs);
    const writes = this.#o.history.writes.filter(({ key }) => isHere(key));
    checkFinal(finals, ledger, violations);
    if (this.#moved) this.#moved.checkValues(finals, keys, this.#o.history);
    else checkValues(finals, history, ledger, violations);
    checkDocuments(finals, { reads: [], writes: history.writes.filter(({ key }) => isHere(key)) }, ledger, violations);
    checkSums(finals, { reads: [], writes }, (tag) => replicas.excuseRequest("request-missing", tag), violations);
    if (!replica.isShard) await tables.check(finals, withinMs, violations);
    if (isHere(TALLY)) tally.check(finals, replicas, violations);
    for (const key of keys) {
      const reads = await Promise.all(replica.nodes.flatMap((name) => replica.at(name)?.read(key) ?? []));
      const rows = reads.map(({ row }) => row);
      checkPolicies(keyId(key), rows, violations);
    }
    const [first] = finals;
    const shown = [...(first?.conflicts.values() ?? [])].map((id) =>
      cluster.getJson(first?.name ?? "", `/v1/conflicts/${id}`),
    );
    checkBases((await Promise.all(shown)) as ShownConflict[], ledger, violations);
  }

  checkJournals(): void {
    for (const replica of this.#o.replicas.all)
      for (const name of replica.nodes) {
        const kept = new Set(replica.image(name)?.journal.map(({ seq }) => seq));
        for (const seq of replica.ledger.disk(name).journalSeqs)
          if (!kept.has(seq)) this.#o.violations.add("journal is complete", `${name} lost record ${seq}`);
      }
  }
}
