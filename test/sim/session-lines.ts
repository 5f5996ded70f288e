import { VersionVector } from "../../crdt/index.ts";
import type { ActorId } from "../../src/core/kernel/ids.ts";
import { joinSeen } from "../../src/db/tokens/tokens.ts";
import { isLineOfAnyShard, renumbered, SHARD_PARTITIONS } from "../../src/db/tokens/vector-codec.ts";
import { isPlaceholder, placeholderOf, randomOfActor } from "../../src/replica/api.ts";
import { Lines } from "../../src/replica/read/lines.ts";
import type { Replica } from "../../src/replica/replica.ts";
import { cutOf, filledIn, isLine, lineIn } from "../../src/replica/types/line.ts";
import type { PartitionSeen } from "../../src/replica/types/records.ts";

// Tells the checkers what the line in a session token covers. A line is only a digest, so its vectors are noted when a replica draws it.

const { cover } = Lines.prototype;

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
    const note = (lines: Lines, drawn: readonly PartitionSeen[]): void => {
      const replica = replicas().find((one) => one.lines === lines);
      const line = drawn.at(-1);
      if (replica && line && isLine(line)) this.#note(replica, line);
    };
    Lines.prototype.cover = function (this: Lines, seen, detail) {
      const drawn = cover.call(this, seen, detail);
      if (drawn !== seen) note(this, drawn);
      return drawn;
    };
    return () => {
      Lines.prototype.cover = cover;
    };
  }

  #note(replica: Replica, line: PartitionSeen): void {
    if (this.#covered.has(keyOf(line))) return;
    const index = replica.vectors.runs.actors;
    const cut = cutOf({ index, owners: [...replica.owners.regions.keys()] }, lineIn(line));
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
      if (!isLineOfAnyShard(part)) return [{ ...part, vector: withNames(part.vector, names) }];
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
