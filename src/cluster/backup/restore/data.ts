import { decodeEntry, includes } from "../../../../crdt/index.ts";
import { Policies } from "../../../core/conflicts/policy.ts";
import { firstOfEra } from "../../../core/metadata/dropped-keys.ts";
import { present } from "../../../kernel/assert.ts";
import { equalBytes } from "../../../kernel/bytes.ts";
import type { NodeId, Region } from "../../../kernel/ids.ts";
import { BucketKeys, SAVED_RELEASES } from "../../../replica/encryption/bucket-keys.ts";
import { forRestoredRows, type KeptKey } from "../../../replica/encryption/kept-keys.ts";
import { Replica } from "../../../replica/replica.ts";
import { isAuxRow, recordOfAuxRow } from "../../../replica/rows/aux-rows.ts";
import { VectorPacker } from "../../../replica/rows/stored-vectors.ts";
import { ReplicaSet } from "../../../replica/types/replica-set.ts";
import type { Config } from "../../../runtime/config/types.ts";
import type { Env } from "../../../runtime/env/env.ts";
import { BUCKET_KEY } from "../../../storage/blobs/manifest.ts";
import { closeAll } from "../../../storage/close-all.ts";
import { type Commit, commitOf, type RowKey, type Store } from "../../../storage/store.ts";
import type { Chain } from "../archive/chain.ts";
import { decodeLog, decodeRows, type LoggedEntry } from "../archive/contents.ts";
import { replay } from "./log-replay.ts";
import type { Plan } from "./plan.ts";

// Point-in-time recovery of one replica: it loads a snapshot of the rows, then replays the log. The cutoff keeps a prefix of each actor's
// log (I8).

/** Rows that one transaction writes. */
const ROWS_AT_ONCE = 2_000;

export interface RestoreTarget {
  /** The node to which the data will belong. Its data directory must be empty, and its cluster must have the salt of the plan. */
  readonly config: Config;
  readonly env: Env;
  /** Set if the directory is the folder of a shard. */
  readonly use?: "shard";
}

export interface RestoreDataOptions<T> {
  /** Restores only this bucket's records whose keys begin with the prefix. The record that marks the bucket as an object bucket is
   *  always restored. */
  readonly only?: { readonly bucket: string; readonly prefix: string };
  /** True: the values of encrypted buckets are left out, and their keys aren't needed. Digests stay the same. */
  readonly withoutSecrets?: boolean;
  /** Called with each row of the snapshot, including the rows that `only` filters out. */
  readonly onRow?: (row: RowKey) => void;
  /** Called with each log entry, including those written after the restore time. */
  readonly onEntry?: (entry: LoggedEntry) => void;
  /** Called when all data is there, while the replica is still open. */
  readonly finally?: (replica: Replica) => Promise<T>;
}

export interface MadeData<T> {
  /** The digest over all partitions, as nodes report it. */
  readonly digest: string;
  readonly records: number;
  readonly partitions: readonly { readonly digest: string; readonly records: number }[];
  /** Changes whose dependencies are in no backup. They are left out. */
  readonly waiting: number;
  readonly result: T | null;
}

/** Builds a node's data from backups: first the rows, then all later log entries up to the time of the plan. The entries take the same
 *  code path as entries replicated from other nodes. */
export async function makeData<T = null>(
  plan: Plan,
  target: RestoreTarget,
  options: RestoreDataOptions<T> = {},
): Promise<MadeData<T>> {
  await fillRows(plan, target, options);
  const { config, env } = target;
  const { id, region, dataDir } = config.node;
  const store = await env.disk.openStore(dataDir, target.use);
  let failure: string | null = null;
  const onFailure = (reason: string): void => {
    failure = reason;
  };
  const keys = new BucketKeys(env, onFailure);
  const owners = new ReplicaSet(id as NodeId, [{ id: id as NodeId, region: region as Region }]);
  let replica: Replica | null = null;
  try {
    replica = await Replica.open({
      config,
      owners,
      env,
      onFailure,
      policies: new Policies(() => null),
      store: keys.over(store),
      gossipedAddress: () => null,
      gossipedLoss: () => null,
      attribute: () => {},
      tuning: { layout: plan.layout },
      isReplaying: true,
    });
    const receiver = {
      receive: (entries: readonly LoggedEntry[]) => (replica as Replica).receive(entries.map(({ body }) => body)),
      written: () => (replica as Replica).written(),
    };
    const isWanted = wantedBy(plan);
    const entries = entriesOf(plan, isWanted, (body) => keys.openEntry(body), options.onEntry);
    // A later file may have revealed that a waiting entry was written after the restore time.
    const waiting = (await replay(receiver, entries)).filter(isWanted).length;
    const result = (await options.finally?.(replica)) ?? null;
    if (failure !== null) throw new Error(failure);
    const { digest, records, partitions } = replica.status();
    return { digest, records, partitions, waiting, result };
  } finally {
    await closeAll([() => replica?.stop() ?? Promise.resolve(), () => store.close()]);
  }
}

async function* entriesOf(
  plan: Plan,
  isWanted: (entry: LoggedEntry) => boolean,
  open: (body: Uint8Array) => Uint8Array,
  onEntry: (entry: LoggedEntry) => void = () => {},
): AsyncGenerator<readonly LoggedEntry[]> {
  for (const file of plan.chain.log) {
    const entries: LoggedEntry[] = [];
    for (const encrypted of decodeLog(await plan.archive.get(file))) {
      const entry = { ...encrypted, body: open(encrypted.body) };
      onEntry(entry);
      if (isWanted(entry)) entries.push(entry);
    }
    yield entries;
  }
}

function wantedBy({ chain: { upTo }, atMs }: Plan): (entry: LoggedEntry) => boolean {
  const moment = new PointInTime(atMs);
  if (upTo === null) return (entry) => moment.has(entry);
  return ({ partition, body }) => {
    const vector = upTo[partition];
    return vector !== undefined && includes(vector, decodeEntry(body));
  };
}

/** Writes the rows as they are in the backup: the rows of encrypted buckets stay encrypted. */
async function fillRows<T>(
  plan: Plan,
  { config, env, use }: RestoreTarget,
  { only, withoutSecrets, onRow }: RestoreDataOptions<T>,
): Promise<void> {
  const { chain } = plan;
  const isWanted = (row: RowKey): boolean => {
    onRow?.(row);
    if (only === undefined) return true;
    const record = isAuxRow(row) ? recordOfAuxRow(row).record : row;
    return record.bucket === only.bucket && (record.key.startsWith(only.prefix) || record.key === BUCKET_KEY);
  };
  const store = await env.disk.openStore(config.node.dataDir, use);
  try {
    await store.load();
    for (const file of chain.rows)
      for (const { partition, vector, rows } of decodeRows(await plan.archive.get(file))) {
        if (!equalBytes(vector, present(chain.rowsTags[partition], "a partition is one of the layout"))) continue;
        const wanted = rows.filter(isWanted);
        for (let at = 0; at < wanted.length; at += ROWS_AT_ONCE)
          await store.commit(commitOf({ rows: wanted.slice(at, at + ROWS_AT_ONCE) }));
      }
    await putVectors(store, plan);
    await store.commit(commitOf({ settings: settingsOf(plan, startAfterAll(chain, env), withoutSecrets === true) }));
  } finally {
    await store.close();
  }
}

/** Stores the vectors of the rows, which are also the floors of the empty log. A floor without sums makes the next start recompute the
 *  sums from the rows. */
async function putVectors(store: Store, { chain: { rowsAt, actors } }: Plan): Promise<void> {
  const packer = new VectorPacker();
  for (const [id, vector] of rowsAt.entries()) {
    const partition = { id, state: { vector, floor: vector }, actors, packed: null };
    if (packer.isDue(partition)) {
      const { packed, onSaved } = packer.pack(partition, partition.state);
      await store.commit(commitOf({ packed }));
      onSaved();
    } else {
      const vectors = vector.entries().map(([actor, seq]) => ({ partition: id, actor, seq }));
      await store.commit(commitOf({ vectors, floors: vectors }));
    }
  }
}

/** A time after the start of each run in the backups, even if this machine's clock is behind. The restored node's runs begin later. */
function startAfterAll({ actors }: Chain, { clock }: Env): number {
  let sinceMs = Math.floor(clock.wallMs());
  for (let number = 0; number < actors.size; number++) sinceMs = Math.max(sinceMs, actors.startAt(number) + 1);
  return sinceMs;
}

/** No node may keep using its old shares of counters with bounds, because it may have used them up after the backup. So `countsSince`
 *  ends all runs from before the restore. */
function settingsOf({ bucketKeys, newest }: Plan, sinceMs: number, withoutSecrets: boolean): Commit["settings"] {
  const settings = [{ name: "countsSince", value: String(sinceMs) }];
  // The first revision of its era, so that the replica compares its keys with the cluster's when it starts.
  if (newest.keyReleases)
    settings.push({ name: SAVED_RELEASES, value: String(firstOfEra(newest.keyReleases.revision)) });
  if (bucketKeys === null) return settings;
  const keys = (JSON.parse(bucketKeys) as readonly KeptKey[]).map(forRestoredRows);
  const kept = withoutSecrets ? keys.map((key) => ({ ...key, wrapped: null })) : keys;
  return [...settings, { name: "bucket.keys", value: JSON.stringify(kept) }];
}

/** Separates the log entries up to a point in time from later ones. Timestamps alone aren't enough, because a move rewrites values with
 *  their old timestamps. But an actor writes its entries in a partition in order, so whatever follows a later entry is later, too. */
class PointInTime {
  readonly #atMs: number;
  /** By partition and actor: the first entry that is known to be later. */
  readonly #laterFrom = new Map<string, number>();

  constructor(atMs: number) {
    this.#atMs = atMs;
  }

  /** The result for an entry can change from true to false after more entries have been checked. */
  has({ partition, atMs, body }: LoggedEntry): boolean {
    if (atMs <= this.#atMs && this.#laterFrom.size === 0) return true;
    const { actor, first } = decodeEntry(body);
    const name = `${partition} ${actor}`;
    if (first >= (this.#laterFrom.get(name) ?? Number.POSITIVE_INFINITY)) return false;
    if (atMs > this.#atMs) this.#laterFrom.set(name, first);
    return atMs <= this.#atMs;
  }
}
