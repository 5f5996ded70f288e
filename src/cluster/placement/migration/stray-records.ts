import { decodeRow } from "../../../../crdt/index.ts";
import { EVERYWHERE_NAME, homeOf } from "../../../core/metadata/homes.ts";
import { hiddenIn } from "../../../core/metadata/moves.ts";
import type { ControlState } from "../../../core/metadata/state.ts";
import { type ActorId, type NodeId, nodeOfActor } from "../../../kernel/ids.ts";
import type { MigratedRecord } from "../../../replica/migration/source.ts";
import { runsWithShares } from "../../../replica/types/share-owners.ts";
import { ignoreTransient, isTransient } from "../../../replica/types/transient-errors.ts";
import { lateWritesIn } from "../resharding/late-writes.ts";
import { type Shard, shardNumbered, shardOfKey } from "../shard-map.ts";
import { callAnyHolder, type MigrationContext } from "./attempt.ts";
import { bodiesOf } from "./chunk-transfer.ts";
import type { LocalReplica, Replicas } from "./replicas.ts";
import { hasEnded, type ReportedOwnership } from "./retired-actors.ts";
import { allOf, SHORT_MS } from "./rpc-client.ts";
import { type Packed, packed } from "./rpc-messages.ts";

// Hands misplaced records over to their bucket's home, so that a write routed by an outdated table isn't lost.

const CONFIRM_MS = 2_000;
const MAJORITY = { among: "owners", amount: "majority" } as const;

function isStray(state: ControlState, { home, number }: Shard, bucket: string): boolean {
  if (!shardNumbered(state, number)) return false;
  const move = state.moves.get(bucket);
  return (homeOf(state, bucket)?.home ?? EVERYWHERE_NAME) !== home && !(move && hiddenIn(move) === home);
}

/** An object whose chunks have not arrived yet stays here, and blocks no other record. */
async function hasChunks({ chunks }: LocalReplica, record: MigratedRecord): Promise<boolean> {
  const holdAll = chunks.chunkStore.pinning(async (pins) => {
    for (const body of bodiesOf(record)) await chunks.fetcher.hold(pins, body);
    return true;
  });
  return (await holdAll.catch(ignoreTransient)) ?? false;
}

/** Finds records in a replica where their bucket doesn't live. They were written by a member that didn't know the bucket's home, because
 *  it was cut off or its disk was rolled back. They were acknowledged, so they are added to the right home as concurrent values, and
 *  then deleted here. */
export class StrayRecords {
  readonly #context: MigrationContext;
  readonly #replicas: Replicas;
  #isStopped = false;

  constructor(context: MigrationContext, replicas: Replicas) {
    this.#context = context;
    this.#replicas = replicas;
  }

  stop(): void {
    this.#isStopped = true;
  }

  async tick(): Promise<void> {
    const { self, isAlive, env } = this.#context;
    for (const local of this.#replicas.all) {
      const { owners, readiness } = local.replica;
      // It does no harm if two holders send the strays at once, so gossip may choose the holder.
      const first = owners.all.find(({ id }) => id === self || isAlive(id as NodeId));
      if (this.#isStopped || first?.id !== self || !readiness.check(true).ready) continue;
      const buckets = await local.replica
        .buckets(true)
        .catch((error: unknown) => (isTransient(error) ? [] : Promise.reject(error)));
      for (const { bucket } of buckets)
        try {
          if (isStray(this.#replicas.state, local.shard, bucket) && !owners.destroyed.has(bucket))
            await this.#handOverBucket(local, bucket);
        } catch (error) {
          if (!isTransient(error)) throw error;
          env.log.warn("strays.not-carried", { bucket, shard: local.shard.name, reason: error.message });
        }
    }
  }

  /** Resolves with true once the right homes have what was written to this shard after its retirement. */
  async carryLate(local: LocalReplica): Promise<boolean> {
    const [{ log }, { state }, shard] = [this.#context.env, this.#replicas, local.shard.name];
    try {
      for await (const { bucket, records } of lateWritesIn(state, local)) {
        const ended = new Set(records.flatMap(({ body }) => runsWithShares(body)));
        await this.#send(state, local.shard, bucket, records, [...ended]);
        log.warn("strays.carried", { bucket, shard, records: records.length });
      }
      return true;
    } catch (error) {
      if (!isTransient(error)) throw error;
      log.warn("strays.not-carried", { shard, reason: error.message });
      return false;
    }
  }

  async #handOverBucket(local: LocalReplica, bucket: string): Promise<void> {
    const { shard, replica } = local;
    const { plane, env } = this.#context;
    // With a stale state, the records that a mover has migrated would look like strays. So would an old home's records
    // whose deletion hasn't arrived yet.
    const state = await plane.read(CONFIRM_MS);
    const partitions = replica.written().map((_, partition) => partition);
    if (!isStray(state, shard, bucket) || (await replica.durability.join(partitions, MAJORITY, CONFIRM_MS)).length > 0)
      return;
    const { source } = replica.bucketTransfer;
    for (let after: string | null = null; !this.#isStopped;) {
      const { records, next } = await source.page(bucket, after);
      if (next === null) return;
      const verdicts = await this.#verdictsOn(state, shard, bucket, records);
      // A counter stays until the nodes of its shares have reported whether these may be sold. Other records don't wait for it.
      const hasVerdicts = ({ body }: MigratedRecord): boolean =>
        runsWithShares(body).every((run) => verdicts.get(run) !== null);
      const strays: MigratedRecord[] = [];
      for (const record of records.filter(({ body }) => body && decodeRow(body).cells.size > 0).filter(hasVerdicts))
        if (await hasChunks(local, record))
          strays.push({ ...record, receipts: await source.receiptsOf({ bucket, key: record.key }) });
      after = next;
      if (strays.length === 0) continue;
      if ((await plane.read(CONFIRM_MS)).version !== state.version) return;
      const ended = [...verdicts.keys()].filter((run) => verdicts.get(run));
      await this.#send(state, shard, bucket, strays, ended);
      await replica.bucketTransfer.removeStrays(bucket, strays);
      env.log.warn("strays.carried", { bucket, shard: shard.name, records: strays.length });
    }
  }

  /** For each run with a share in these records, whether it has ended. Null where that isn't known. */
  async #verdictsOn(
    state: ControlState,
    shard: Shard,
    bucket: string,
    records: readonly MigratedRecord[],
  ): Promise<Map<ActorId, boolean | null>> {
    const runs = [...new Set(records.flatMap(({ body }) => runsWithShares(body)))];
    const nodes = [...new Set(runs.map(nodeOfActor))].filter((node) => state.members.has(node));
    const fetchOwnership = async (node: NodeId): Promise<[NodeId, ReportedOwnership]> => {
      const response = await this.#context.calls
        .call(node, "begin", { bucket, shard: shard.number }, SHORT_MS)
        .catch(ignoreTransient);
      return [node, response ? response.selling : null];
    };
    const reported = new Map(await Promise.all(nodes.map(fetchOwnership)));
    return new Map(runs.map((run) => [run, hasEnded(state, shard, run, reported.get(nodeOfActor(run)))]));
  }

  async #send(
    state: ControlState,
    from: Shard,
    bucket: string,
    strays: readonly MigratedRecord[],
    ended: string[],
  ): Promise<void> {
    const context = this.#context;
    const byShard = new Map<number, { readonly shard: Shard; readonly records: Packed[] }>();
    for (const stray of strays) {
      const shard = shardOfKey(state, context.hashing, { bucket, key: stray.key });
      const group = byShard.get(shard.number) ?? { shard, records: [] };
      byShard.set(shard.number, group);
      group.records.push(packed(stray));
    }
    const ofObjects = strays.some((stray) => bodiesOf(stray).length > 0) && { chunksIn: from.number };
    const sent = [...byShard.values()].map(({ shard, records }) =>
      callAnyHolder(context, state, shard, ["strays", { bucket, shard: shard.number, records, ended, ...ofObjects }]),
    );
    await allOf(sent);
  }
}
