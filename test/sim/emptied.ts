import { type Rng, shuffle } from "../../src/kernel/rng.ts";
import { EMPTY_IMAGE } from "../../src/storage/memory/image.ts";
import type { SimCluster } from "./cluster.ts";
import type { Replicas } from "./replicas.ts";

/** A node's process ends, and its next one finds an empty data directory: Raft's log, its copy of the data and what it knew of
 *  its cluster are gone. What it alone had is lost and excused. */
export function emptyDirectory(cluster: SimCluster, { everywhere, shards }: Replicas, name: string): void {
  // If all nodes lose the configuration, they found a new cluster, which has no homes.
  const isKnownElsewhere = cluster.names.some((other) => other !== name && cluster.member(other).running?.plane.state);
  if (isOneOfTwoVoters(cluster, name) || (shards.length > 0 && !isKnownElsewhere)) return;
  cluster.crash(name);
  const before = cluster.image(name);
  if (!before) return;
  everywhere.ledger.restored(name, before, EMPTY_IMAGE);
  for (const replica of shards) {
    const image = replica.image(name);
    if (image) replica.ledger.emptied(name, image);
  }
  cluster.wipe(name);
}

const ACCEPT_EVERY_MS = 2_000;

/** An operator who accepts the loss of each shard or store that all its owners have lost. The ledgers still report any
 *  write that is missing without an excuse. */
export function acceptLosses(cluster: SimCluster): { stop(): void } {
  let isStopped = false;
  const run = async (): Promise<void> => {
    for (; !isStopped; await cluster.kernel.sleep(ACCEPT_EVERY_MS))
      for (const { running } of cluster.members.values()) {
        void running?.placement.shards.acceptLoss(false);
        void running?.plane.acceptLoss(false);
      }
  };
  void run();
  return {
    stop: () => {
      isStopped = true;
    },
  };
}

/** The other one can't agree on anything without it: somebody has to recover the Raft group by hand. */
export function isOneOfTwoVoters(cluster: SimCluster, name: string): boolean {
  const statuses = cluster.names.flatMap((other) => cluster.member(other).running?.plane.status() ?? []);
  return statuses.some(({ voters }) => voters.length <= 2 && voters.includes(name));
}

const APART_MS = 1_500;
const ALONE_MS = 6_000;

/** A node loses its disk while another one is cut off, which then comes back as the others are cut off: of what was on most disks before,
 *  those two have nothing. */
export async function emptyBetweenCuts(
  cluster: SimCluster,
  name: string,
  { rng, empty, isOver }: { readonly rng: Rng; readonly empty: () => void; readonly isOver: () => boolean },
): Promise<void> {
  const { kernel, names } = cluster;
  const [late, ...holders] = shuffle(
    names.filter((other) => other !== name),
    rng,
  );
  if (late === undefined) return empty();
  for (const other of [name, ...holders]) kernel.cut(late, other);
  await kernel.sleep(APART_MS);
  if (!isOver() && cluster.names.includes(name)) {
    for (const holder of holders) kernel.cut(holder, name);
    empty();
    kernel.heal(late, name);
    if (!cluster.isAlive(name)) cluster.start(name);
    await kernel.sleep(ALONE_MS);
  }
  kernel.heal(late, name);
  for (const holder of holders) for (const other of [late, name]) kernel.heal(holder, other);
}

/** Starts a node that only clients reach for so long. */
export async function startApart(cluster: SimCluster, name: string, ms: number): Promise<void> {
  cluster.kernel.note("fault", "old-directory", name);
  const isolation = isolate(cluster, name, ms);
  cluster.start(name);
  await isolation;
}

/** For so long, only clients reach this node. */
export async function isolate({ kernel, names }: SimCluster, name: string, ms: number): Promise<void> {
  const others = names.filter((other) => other !== name);
  for (const other of others) kernel.cut(name, other);
  await kernel.sleep(ms);
  for (const other of others) kernel.heal(name, other);
}
