import type { Layout, VersionVector } from "../../../crdt/index.ts";
import {
  decodeRow,
  hashKey,
  isPresent,
  leafOf,
  rowDigest,
  rowInventory,
  slotsOf,
  stateOfLeaf,
} from "../../../crdt/index.ts";
import { equalBytes } from "../../kernel/bytes.ts";
import type { Config } from "../../runtime/config/types.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { Store } from "../../storage/store.ts";
import { type Commit, commitOf, DamagedError, DiskFullError, type StoreState } from "../../storage/store.ts";
import { isDue } from "../expiry/expiry-index.ts";
import { isAuxRow } from "../rows/aux-rows.ts";
import { MerkleDigests } from "../rows/merkle-digests.ts";
import type { Partition } from "../rows/partitions.ts";
import { partitionsWithoutSums } from "../rows/partitions.ts";
import { rowPages } from "../rows/row-pages.ts";
import type { ReplicaSet } from "../types/replica-set.ts";

// Recovery of Merkle digests that the disk has lost, checked against the log so that damage isn't taken for the truth.

/** A damage record (a leaf's `Damage`) that wasn't saved because the disk was full. The next commit must write it,
 *  before the sums or together with them. */
export interface UnsavedDamage {
  readonly partition: number;
  readonly leaf: number;
  readonly vector: VersionVector;
}

const LOG_RECORDS = 2_000;
const LOG_BYTES = 4 * 2 ** 20;

export interface SumsOptions {
  readonly config: Pick<Config, "cluster">;
  readonly owners: ReplicaSet;
  readonly env: Env;
  readonly store: Store;
}

type Context = SumsOptions & { readonly layout: Layout };

/** Recomputes lost sums from the rows at startup. Sums from the rows alone would accept any rows that the same disk
 *  lost or kept too long, so they are trusted only where the log agrees. Any other leaf counts as damaged, whatever its
 *  sums are, until it is compared with a peer (docs/internals/storage.md, Damaged leaves). A node that never had a peer
 *  trusts its rows: it has nobody to compare with, and nobody to whom a wrong row could spread. Returns the damage
 *  records that could not be saved, because sums that are loaded without those records would be trusted. */
export async function recoverDigests(
  options: SumsOptions,
  layout: Layout,
  partitions: readonly Partition[],
  saved: StoreState,
): Promise<UnsavedDamage[]> {
  const context = { ...options, layout };
  const lost = partitionsWithoutSums(saved, partitions);
  const unsaved: UnsavedDamage[] = [];
  for (const p of partitions) if (lost.has(p.id)) unsaved.push(...(await restore(p, context, saved.lastPos)));
  return unsaved;
}

async function restore(p: Partition, context: Context, lastPos: number): Promise<UnsavedDamage[]> {
  const { owners, env, layout } = context;
  const bad = await addRows(p, context);
  const logged = await sumsOfLog(p, context);
  const hasPeers = owners.others.length > 0;
  const isDoubtful = (leaf: number): boolean => bad.has(leaf) || (logged ? !agree(p.sums, logged, leaf) : hasPeers);
  const doubtful = [...Array(2 ** layout.leafBits).keys()].filter(isDoubtful);
  for (const leaf of doubtful) p.damaged.set(leaf, { vector: stateOfLeaf(p.state, leaf).vector.copy(), lack: null });
  env.log.warn("storage.sums-lost", {
    partition: p.id,
    records: p.sums.records,
    from: logged ? "rows and log" : "rows",
    leavesToCompare: doubtful.length,
  });
  const isSaved = await save(p, context, doubtful, lastPos);
  return isSaved ? [] : [...p.damaged].map(([leaf, { vector }]) => ({ partition: p.id, leaf, vector }));
}

/** Fills the sums from the rows. Returns the leaves that have damaged rows. */
async function addRows({ id, sums }: Partition, { config, env, store, layout }: Context): Promise<Set<number>> {
  const { salt } = config.cluster;
  const bad = new Set<number>();
  for await (const rows of rowPages(store, slotsOf(layout, id)))
    for (const { bucket, key, slot, body } of rows) {
      if (isDue({ bucket })) continue;
      const leaf = leafOf(slot, layout);
      if (body === null) {
        bad.add(leaf);
        continue;
      }
      if (isAuxRow({ bucket })) continue;
      const row = decodeRow(body);
      const keyHash = hashKey(env.sha256, salt, bucket, key);
      const digest = rowDigest(env.sha256, salt, keyHash, row);
      sums.add(leaf, digest, rowInventory(env.sha256, salt, keyHash, row), Number(isPresent(row)));
    }
  return bad;
}

/** The sums that the log adds up to; null if the log doesn't hold everything that the vector covers. */
async function sumsOfLog({ id, state }: Partition, { store, layout }: Context): Promise<MerkleDigests | null> {
  const sums = new MerkleDigests(2 ** layout.leafBits);
  for (const [actor, seq] of state.vector.entries())
    for (let next = 1; next <= seq;) {
      const records = await store.readLogOf(id, actor, next, LOG_RECORDS, LOG_BYTES).catch((error: unknown) => {
        // Damage to the log is handled where the log is needed. Here it is only a cross-check, and a peer can provide
        // another.
        if (error instanceof DamagedError) return [];
        throw error;
      });
      if (records.length === 0) return null;
      for (const { first, last, slot, digestDelta, inventoryDelta, recordDelta } of records) {
        if (first !== next) return null;
        sums.add(leafOf(slot, layout), digestDelta, inventoryDelta, recordDelta);
        next = last + 1;
      }
    }
  return sums;
}

function agree(a: MerkleDigests, b: MerkleDigests, leaf: number): boolean {
  return (
    equalBytes(a.digestOf(leaf), b.digestOf(leaf)) &&
    equalBytes(a.inventoryOf(leaf), b.inventoryOf(leaf)) &&
    a.recordCounts[leaf] === b.recordCounts[leaf]
  );
}

/** Saves sums and damage records in one transaction: without the records, the next start would trust the sums. Returns
 *  false if the disk was full. */
async function save(p: Partition, { store }: Context, leaves: readonly number[], lastPos: number): Promise<boolean> {
  const vectorOf = (leaf: number): Uint8Array => stateOfLeaf(p.state, leaf).vector.encode();
  const damaged: Commit["damaged"] = leaves.map((leaf) => ({ partition: p.id, leaf, vector: vectorOf(leaf) }));
  const sums = [{ partition: p.id, pos: lastPos, body: p.sums.encode() }];
  try {
    await store.commit(commitOf({ sums, damaged }));
    return true;
  } catch (error) {
    if (!(error instanceof DiskFullError)) throw error;
    return false;
  }
}
