import { type DotKey, decodeEntry, decodeRow, dotKey, lastSeq, VersionVector } from "../../crdt/index.ts";
import { Archive } from "../../src/cluster/backup/archive/archive.ts";
import { type Chain, chainFor, firstComplete } from "../../src/cluster/backup/archive/chain.ts";
import { decodeLog, decodeRows } from "../../src/cluster/backup/archive/contents.ts";
import { vectorIn, type WithTable } from "../../src/cluster/backup/archive/runs.ts";
import { InputError } from "../../src/kernel/assert.ts";
import { toBase64 } from "../../src/kernel/bytes.ts";
import { makeAead } from "../../src/runtime/env/real/aead.ts";
import { memoryArchives } from "./archives.ts";
import type { Asker } from "./asker.ts";
import type { Written } from "./checkers/disk-state.ts";
import { type KeyId, keyId, type Violations } from "./checkers/history.ts";
import type { Ledger } from "./checkers/ledger.ts";
import { liveCells } from "./checkers/naive.ts";
import type { SimCluster } from "./cluster.ts";
import type { Customer } from "./customer.ts";
import { pick } from "./workload.ts";

const THINK_MS = 8_000;
const MOMENTS = 12;
const POLL_MS = 100;
const MADE_WITHIN_MS = 60_000;

export const BACKUPS = "/backups";

/** The backups of a simulated cluster, for who reads them outside its nodes: that takes no time. */
export function archiveOf(cluster: SimCluster): Archive {
  const { sha256, kernel, names } = cluster;
  const archives = memoryArchives(kernel.places, () => 0);
  const { id } = cluster.config(names[0] ?? "").cluster;
  return new Archive({ sha256, aead: makeAead(() => new Uint8Array(12)), archives }, archives.open(BACKUPS), id, null);
}

interface Run {
  readonly id: string;
  readonly state: "running" | "done" | "failed";
  readonly reason: string | null;
}

/** Asks nodes for backups now and then, beside those that nodes make by themselves. In the end the archive has the data of any moment since
 *  the first backup, whichever nodes made it. */
export class Archivist implements Customer {
  readonly #asker: Asker;

  constructor(asker: Asker) {
    this.#asker = asker;
  }

  async work(untilMs: number): Promise<void> {
    const { cluster, rng, nodes } = this.#asker;
    while (cluster.kernel.nowMs < untilMs) {
      await cluster.kernel.sleep(1 + rng.below(THINK_MS));
      await this.#asker.once(pick(nodes, rng), { method: "POST", path: "/v1/backup", body: {} });
    }
  }

  async check(violations: Violations): Promise<void> {
    const { cluster, rng, nodes, replicas } = this.#asker;
    const requestedMs = cluster.kernel.nowMs;
    const why = await this.#backUp(pick(nodes, rng));
    if (why !== null) violations.add("backups are made", why);
    const archive = archiveOf(cluster);
    for (const { shard, isShard, ledger } of replicas.all)
      await this.#checkArchive(isShard ? archive.ofShard(shard) : archive, ledger, requestedMs, violations);
  }

  async #checkArchive(archive: Archive, ledger: Ledger, requestedMs: number, violations: Violations): Promise<void> {
    const { rng } = this.#asker;
    const manifests = await archive.manifests();
    // A node whose clock is behind puts its changes before the backup that they follow.
    const [first, last] = [manifests[Math.max(0, firstComplete(manifests))], manifests.at(-1)];
    if (!first || !last) return;
    const drawn = (): number => first.atMs + rng.below(last.atMs - first.atMs + 1);
    // Where the log was cut between two backups, nobody can tell when the changes were made that came with the rows. Then the last backup
    // by time may also lack changes that others have: its node's clock was ahead.
    const moments = isLogWhole(manifests) ? [...Array.from({ length: MOMENTS }, drawn), last.atMs] : [];
    const all = reachedBy(manifests);
    for (const atMs of new Set([...moments, Number.POSITIVE_INFINITY])) {
      const chain = chainAt(manifests, atMs);
      if (chain) compare(await recordsIn(archive, chain, atMs), ledger, { chain, atMs, all, requestedMs }, violations);
      else if (atMs >= last.atMs) violations.add("backups are whole", `the last backup, ${last.name}, has a gap`);
    }
  }

  /** Null if it is done. */
  async #backUp(node: string): Promise<string | null> {
    const { cluster } = this.#asker;
    const untilMs = cluster.kernel.nowMs + MADE_WITHIN_MS;
    const answer = await this.#asker.once(node, { method: "POST", path: "/v1/backup", body: {} });
    if (answer?.status !== 202) return `${node} answers ${answer?.status} ${answer?.text}`;
    const { id } = JSON.parse(answer.text) as Run;
    while (cluster.kernel.nowMs < untilMs) {
      await cluster.kernel.sleep(POLL_MS);
      const { run } = (await cluster.getJson(node, "/v1/backup")) as { run: Run };
      if (run.id !== id || run.state === "done") return null;
      if (run.state === "failed") return `${node}: ${run.reason}`;
    }
    return `${node} makes a backup for ever`;
  }
}

/** By partition: all that any of these backups says it has. */
function reachedBy(manifests: readonly WithTable[]): VersionVector[] {
  const all = manifests[0]?.partitions.map(() => new VersionVector()) ?? [];
  for (const manifest of manifests) for (const [i, vector] of all.entries()) vector.join(vectorIn(manifest, i, "to"));
  return all;
}

function isLogWhole(manifests: readonly WithTable[]): boolean {
  const have = reachedBy(manifests.slice(0, 1));
  return manifests.slice(1).every((manifest) =>
    have.every((vector, i) => {
      const isJoined = vector.reaches(vectorIn(manifest, i, "from"));
      vector.join(vectorIn(manifest, i, "to"));
      return isJoined;
    }),
  );
}

/** Null where the log was shorter than the time between two backups. */
function chainAt(manifests: readonly WithTable[], atMs: number): Chain | null {
  try {
    return chainFor(manifests, atMs);
  } catch (error) {
    if (error instanceof InputError && error.slug === "backup-gap") return null;
    throw error;
  }
}

/** The live dots of each record, worked out from the files alone and without the rules of the product. */
async function recordsIn(archive: Archive, chain: Chain, atMs: number): Promise<Map<KeyId, Set<DotKey>>> {
  const [live, removed] = [new Dots(), new Dots()];
  for (const file of chain.rows)
    for (const { partition, vector, rows } of decodeRows(await archive.get(file))) {
      if (toBase64(vector) !== chain.rowsTags.map(toBase64)[partition]) continue;
      for (const row of rows) {
        if (row.bucket.startsWith("$")) continue;
        const { cells, stubs } = decodeRow(row.body);
        live.add(keyId(row), cells.keys());
        removed.add(keyId(row), stubs.keys());
      }
    }
  const covered = chain.rowsAt;
  for (const file of chain.log)
    for (const logged of decodeLog(await archive.get(file))) {
      const entry = decodeEntry(logged.body);
      if (logged.atMs > atMs || (covered[logged.partition]?.seq(entry.actor) ?? 0) >= lastSeq(entry)) continue;
      const added = entry.adds.map((_, i) => dotKey({ actor: entry.actor, seq: entry.first + i }));
      live.add(keyId(entry), added);
      removed.add(keyId(entry), entry.removes.map(dotKey));
    }
  for (const [id, dots] of removed) for (const dot of dots) live.get(id)?.delete(dot);
  return live;
}

/** The same dot may stand in several partitions, and so at several keys. */
class Dots extends Map<KeyId, Set<DotKey>> {
  add(id: KeyId, dots: Iterable<DotKey>): void {
    this.set(id, new Set([...(this.get(id) ?? []), ...dots]));
  }
}

interface Moment {
  readonly chain: Chain;
  readonly atMs: number;
  /** By partition: the entries that are in any backup. */
  readonly all: readonly VersionVector[];
  /** When the final backup was requested, by the simulator's clock. */
  readonly requestedMs: number;
}

/** What the rows include counts whatever its time: clocks of nodes differ. Who names no time gets all that is in any backup. */
function compare(
  found: ReadonlyMap<KeyId, ReadonlySet<DotKey>>,
  ledger: Ledger,
  { chain, atMs, all, requestedMs }: Moment,
  violations: Violations,
): void {
  const isAll = atMs === Number.POSITIVE_INFINITY;
  const covered = isAll ? all : chain.rowsAt;
  // Garbage collection keeps writing during and after the final backup, and a slow clock gives such an entry a time before that backup.
  const isExpected = (write: Written): boolean => write.atMs <= requestedMs || isIn(all, write);
  for (const [id, writes] of ledger.byKey) {
    const then = writes
      .filter(isExpected)
      .filter((write) => (!isAll && write.entry.stamp.hlc.ms <= atMs) || isIn(covered, write));
    const wanted = [...liveCells(then).keys()].sort();
    const shown = [...(found.get(id) ?? [])].sort();
    // Of what no disk has any more, a backup may have a part.
    const lost = writes.find((write) => write.lost);
    if (String(wanted) !== String(shown) && !violations.excuses.forLost("backup-differs", lost))
      violations.add("backups have the data of then", `${id} as of ${atMs} has ${shown}, and had ${wanted}`);
  }
}

function isIn(vectors: readonly VersionVector[], { entry, partition }: Written): boolean {
  return (vectors[partition]?.seq(entry.actor) ?? 0) >= lastSeq(entry);
}
