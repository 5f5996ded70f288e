import type { Rng } from "../../src/kernel/rng.ts";
import { EMPTY_IMAGE } from "../../src/storage/memory/image.ts";
import { damageRow, damageSums, type StoreImage } from "../../src/storage/memory/store.ts";
import { type DiskState, seqOf } from "./checkers/disk-state.ts";
import { type KeyId, keyId, recordId } from "./checkers/history.ts";
import type { SimCluster } from "./cluster.ts";
import { isOneOfTwoVoters } from "./emptied.ts";
import { DATA_DIR } from "./observed.ts";
import type { Replicas, SimReplica } from "./replicas.ts";
import { pick } from "./workload.ts";

/** What befalls the files of stopped nodes. Each call returns true if it has ended the node's process. */
export class DiskTrouble {
  readonly #cluster: SimCluster;
  readonly #replicas: Replicas;
  readonly #rng: Rng;
  /** By node: its stores a while ago. A shard of which it had no folder has no image. */
  readonly #images = new Map<string, ReadonlyMap<SimReplica, StoreImage | undefined>>();

  constructor(cluster: SimCluster, replicas: Replicas, rng: Rng) {
    this.#cluster = cluster;
    this.#replicas = replicas;
    this.#rng = rng;
  }

  /** What is damaged elsewhere may be sound here alone. */
  isLastSound(name: string): boolean {
    return this.#replicas.all.some((replica) => hasDamage(replica, name));
  }

  /** Garbles a row, one that another node can heal: the last sound copy is nobody's to guess. */
  damage(name: string): boolean {
    const replica = this.#replicaAt(name);
    const image = replica.image(name);
    if (!image || !this.#cluster.isAlive(name)) return false;
    const others = this.#healers(replica, name);
    const damaged = new Map(others.map((other) => [other, damagedLeaves(replica, other)]));
    const isHealedBy = (other: string, id: KeyId): boolean =>
      !damaged.get(other)?.has(leafOf(replica, id)) && canHeal(replica, other, name, id);
    const rows = [...image.rows.values()].filter((row) => others.some((other) => isHealedBy(other, recordId(row))));
    if (rows.length === 0) return false;
    const { bucket, key } = pick(rows, this.#rng);
    return this.#befall(name, replica, (image) => damageRow(image, bucket, key, "flip"));
  }

  /** Garbles what a node saved of a partition's sums. Where its log was cut it doubts all leaves of that partition then, so one other
   *  node must be able to heal them all. */
  loseSums(name: string): boolean {
    const replica = this.#replicaAt(name);
    const image = replica.image(name);
    if (!image || image.sums.size === 0 || !this.#cluster.isAlive(name)) return false;
    const partition = pick([...image.sums.keys()], this.#rng);
    const ids = keysOf(replica, new Set([partition]));
    // Leaves without a key are doubted, too, and nobody can say of them that nothing is missing once all doubt them.
    const isSound = (other: string): boolean => {
      const { damaged, lostSums } = replica.image(other) ?? {};
      return !lostSums?.has(partition) && ![...(damaged?.values() ?? [])].some((mark) => mark.partition === partition);
    };
    const canHealAll = (other: string): boolean => {
      const damaged = damagedLeaves(replica, other);
      return (
        isSound(other) && ids.every((id) => !damaged.has(leafOf(replica, id)) && canHeal(replica, other, name, id))
      );
    };
    if (!this.#healers(replica, name).some(canHealAll)) return false;
    return this.#befall(name, replica, (image) => damageSums(image, partition));
  }

  /** Puts images back that were taken a while ago: a backup restored, a virtual machine rolled back. With shards these are all stores of
   *  the node, or one. Folders that were made since are gone then, and erased ones are there again. */
  rollBack(name: string): boolean {
    const { all, everywhere } = this.#replicas;
    const old = this.#images.get(name);
    if (!everywhere.image(name)) return false;
    this.takeImages(name);
    // The older image may lie below the log that is cut there, too.
    if (!old || !this.#cluster.isAlive(name) || this.isLastSound(name) || !this.#mayPutBack(name, old)) return false;
    this.#cluster.crash(name);
    const isOne = all.length > 1 && this.#rng.below(2) === 0;
    for (const replica of isOne ? [pick(all, this.#rng)] : all) this.#putBack(name, replica, old.get(replica));
    return true;
  }

  /** Keeps a copy of a node's whole directory, with its Raft log. The result puts that copy back, and is true if it could. */
  copyDirectory(name: string): () => boolean {
    // A node that was emptied a moment ago has no directory yet.
    if (!this.#cluster.member(name).node?.disk.raftImage(DATA_DIR)) return () => false;
    const { raft } = this.#cluster.wholeImage(name);
    const images = this.#replicas.all.map((replica) => [replica, replica.image(name)] as const);
    return () => {
      if (!this.#cluster.names.includes(name) || !this.#cluster.isAlive(name) || this.isLastSound(name)) return false;
      if (isOneOfTwoVoters(this.#cluster, name) || !this.#mayPutBack(name, images)) return false;
      this.#cluster.crash(name);
      for (const [replica, image] of images) this.#putBack(name, replica, image);
      this.#cluster.member(name).node?.disk.restoreRaft(DATA_DIR, raft);
      return true;
    };
  }

  /** The next rollback of this node goes back to now. */
  takeImages(name: string): void {
    this.#images.set(name, new Map(this.#replicas.all.map((replica) => [replica, replica.image(name)])));
  }

  /** Somebody removes the folder of one shard. */
  emptyShard(name: string): boolean {
    const replica = this.#replicaAt(name);
    if (!replica.isShard || !this.#cluster.isAlive(name) || hasDamage(replica, name)) return false;
    this.#cluster.crash(name);
    this.#putBack(name, replica, undefined);
    return true;
  }

  /** An image with damage needs a node that still has all its writes, because a damaged partition serves no snapshot. Otherwise only
   *  an operator can help. */
  #mayPutBack(name: string, images: Iterable<readonly [SimReplica, StoreImage | undefined]>): boolean {
    return [...images].every(
      ([replica, image]) =>
        !image ||
        damagedLeavesIn(replica, image).size === 0 ||
        this.#healers(replica, name).some((other) => reaches(replica.ledger.disk(other).vectors, image)),
    );
  }

  #putBack(name: string, replica: SimReplica, image: StoreImage | undefined): void {
    const { ledger, folder } = replica;
    const before = replica.image(name);
    if (image) {
      ledger.restored(name, before ?? EMPTY_IMAGE, image);
      this.#cluster.restoreImage(name, image, folder);
    } else if (before) {
      ledger.emptied(name, before);
      this.#cluster.member(name).node?.disk.empty(folder);
    }
  }

  /** One of the node's shards, if it has any: seeds without a home strain the other data. */
  #replicaAt(name: string): SimReplica {
    const held = this.#replicas.shards.filter(({ ledger }) => ledger.hasDisk(name));
    return held.length > 0 ? pick(held, this.#rng) : this.#replicas.everywhere;
  }

  /** The other nodes that have this replica. Of a shard, only holders that are whole and are to stay. */
  #healers(replica: SimReplica, name: string): string[] {
    const stays = (node: string): boolean => {
      const held = this.#cluster.member(node).running?.placement.shards.find(replica.shard.number);
      return held?.role === "holds" && held.isComplete && !replica.ledger.disks.givenUp.has(node);
    };
    return replica.nodes.filter((other) => other !== name && (!replica.isShard || stays(other)));
  }

  /** Ends a process; its next one finds on the disk what became of it meanwhile. */
  #befall(name: string, replica: SimReplica, become: (image: StoreImage) => StoreImage): true {
    this.#cluster.crash(name);
    const image = replica.image(name);
    if (image) this.#cluster.restoreImage(name, become(image), replica.folder);
    return true;
  }
}

/** @param but a node that doesn't count */
export function hasDamage(replica: SimReplica, but?: string): boolean {
  return replica.nodes.some((node) => node !== but && damagedLeaves(replica, node).size > 0);
}

/** Leaves on a disk that are marked as damaged, hold a garbled row, or lost their sums. Asked of the disk itself: what
 *  befalls a stopped node's the ledger hears only when the node is up again. */
function damagedLeaves(replica: SimReplica, name: string): Set<string> {
  return damagedLeavesIn(replica, replica.image(name));
}

function damagedLeavesIn(replica: SimReplica, image: StoreImage | undefined): Set<string> {
  const marked = [...(image?.damaged.values() ?? [])].map(({ partition, leaf }) => `${partition} ${leaf}`);
  const garbled = [...(image?.rows.values() ?? [])].filter(({ isSound }) => !isSound);
  const doubted = keysOf(replica, image?.lostSums ?? new Set());
  return new Set([...marked, ...[...garbled.map(recordId), ...doubted].map((id) => leafOf(replica, id))]);
}

function reaches(vectors: DiskState["vectors"], image: StoreImage): boolean {
  return [...image.vectors.values()].every(({ partition, actor, seq }) => seqOf(vectors, partition, actor) >= seq);
}

function keysOf({ ledger }: SimReplica, partitions: ReadonlySet<number>): KeyId[] {
  return [...ledger.byKey].filter(([, [write]]) => write && partitions.has(write.partition)).map(([id]) => id);
}

function leafOf({ ledger }: SimReplica, id: KeyId): string {
  const write = ledger.byKey.get(id)?.[0];
  return `${write?.partition} ${write?.leaf}`;
}

/** Has one disk all of a key's leaf, and does the other's log reach back far enough for it to follow? (Who lies below the
 *  log would need a copy of the damaged partition first, and gets none.) */
function canHeal({ ledger }: SimReplica, other: string, name: string, id: KeyId): boolean {
  const healer = ledger.disk(other);
  const { applied, floors } = ledger.disk(name);
  const leaf = new Set(ledger.keysBeside(id));
  const partition = ledger.byKey.get(id)?.[0]?.partition;
  if (partition === undefined) return false;
  const follows = [...(floors.get(partition) ?? [])].every(
    ([actor, seq]) => seqOf(healer.vectors, partition, actor) >= seq,
  );
  return follows && [...applied].every((write) => !leaf.has(keyId(write.key)) || healer.applied.has(write));
}
