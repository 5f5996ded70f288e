import { VersionVector } from "../../crdt/index.ts";
import { joinSeen } from "../../src/db/tokens/join-seen.ts";
import { isSummaryOfAnyShard, renumbered, SHARD_PARTITIONS } from "../../src/db/tokens/vector-codec.ts";
import type { ActorId } from "../../src/kernel/ids.ts";
import { isPlaceholder, placeholderOf, randomOfActor } from "../../src/replica/api.ts";
import { VectorSummaries } from "../../src/replica/read/vector-summaries.ts";
import type { Replica } from "../../src/replica/replica.ts";
import type { PartitionSeen } from "../../src/replica/types/records.ts";
import { cutOf, filledIn, isSummary, summaryIn } from "../../src/replica/types/vector-summary.ts";

// Tells the checkers what the line in a session token covers. A line is only a digest, so its vectors are noted when a replica draws it.

const { cover } = VectorSummaries.prototype;

export class SessionLines {
  /** By the line's entries: the vectors that it stands for. */
  readonly #covered = new Map<string, readonly PartitionSeen[]>();

  readonly #writers: () => readonly ActorId[];

  /** @param writers the runs that have written so far */
  constructor(writers: () => readonly ActorId[]) {
    this.#writers = writers;
  }

  /** Notes the lines that these replicas draw, until the returned function is called. */
  watch(replicas: () => readonly Replica[]): () => void {
    const note = (lines: VectorSummaries, drawn: readonly PartitionSeen[]): void => {
      const replica = replicas().find((one) => one.summaries === lines);
      const line = drawn.at(-1);
      if (replica && line && isSummary(line)) this.#note(replica, line);
    };
    VectorSummaries.prototype.cover = function (this: VectorSummaries, seen, detail) {
      const drawn = cover.call(this, seen, detail);
      if (drawn !== seen) note(this, drawn);
      return drawn;
    };
    return () => {
      VectorSummaries.prototype.cover = cover;
    };
  }

  #note(replica: Replica, line: PartitionSeen): void {
    if (this.#covered.has(keyOf(line))) return;
    const index = replica.vectors.runs.actors;
    const cut = cutOf({ index, owners: [...replica.owners.regions.keys()] }, summaryIn(line));
    const covered = replica.vectors.runs.vectors().map((vector, partition) => {
      return { partition, vector: filledIn(index, vector, cut, []) };
    });
    this.#covered.set(keyOf(line), covered);
  }

  /** The session with vectors in place of its lines, and with the full names of abbreviated runs. Throws if no replica has drawn a line. */
  expand(session: readonly PartitionSeen[]): readonly PartitionSeen[] {
    if (!session.some(({ vector }) => vector.entries().some(([actor]) => isPlaceholder(actor)))) return session;
    const names = new Map(this.#writers().map((actor) => [placeholderOf(randomOfActor(actor)), actor]));
    const parts = session.flatMap((part) => {
      if (!isSummaryOfAnyShard(part)) return [{ ...part, vector: withNames(part.vector, names) }];
      const covered = this.#covered.get(keyOf(part));
      if (!covered) throw new Error(`no replica has drawn the line ${keyOf(part)}`);
      return renumbered(covered, part.partition - (part.partition % SHARD_PARTITIONS));
    });
    return joinSeen(parts);
  }
}

/** An abbreviated run that has not written in this simulation is a past run, which no checker follows. */
function withNames(vector: VersionVector, names: ReadonlyMap<ActorId, ActorId>): VersionVector {
  const named = new VersionVector();
  for (const [actor, seq] of vector.entries()) {
    const run = isPlaceholder(actor) ? names.get(actor) : actor;
    if (run && named.seq(run) < seq) named.rise(run, seq);
  }
  return named;
}

function keyOf({ vector }: PartitionSeen): string {
  return vector.entries().join();
}
