import { VersionVector } from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";
import { Reader, Writer } from "../../kernel/bytes.ts";
import { type ActorId, parseActorId } from "../../kernel/ids.ts";
import { isPlaceholder, isSummary, type PartitionSeen, placeholderOf, randomOfActor } from "../../replica/api.ts";

// Encodes the version vectors of partitions for tokens, and decodes them.

export const BAD_SESSION =
  "Starling-Session was not issued by this cluster, as happens after a restore: send the token from your last response, or begin a new session (withSession() in the client)";

/** In sessions and receipts, each shard has this many numbers for its partitions. The data that every node holds has the first ones. */
export const SHARD_PARTITIONS: number = 2 ** 16;

/** Converts a replica's partition numbers into those of tokens, or back. The replica's own range of numbers is swapped with the first
 *  range. So each replica counts its partitions from 0, and passes along other replicas' partitions under numbers that it doesn't use. */
export function renumbered<Seen extends readonly PartitionSeen[]>(seen: Seen, base: number): Seen | PartitionSeen[] {
  if (base === 0) return seen;
  return seen.map(({ partition, vector }) => ({ partition: renumber(partition, base), vector }));
}

/** `partition ^ base`, for numbers of more than 32 bits. */
export function renumber(partition: number, base: number): number {
  const shard = Math.floor(partition / SHARD_PARTITIONS) ^ (base / SHARD_PARTITIONS);
  return shard * SHARD_PARTITIONS + (partition % SHARD_PARTITIONS);
}

/** Groups the partitions of a token by shard number. Partitions keep the numbers that they have in tokens. */
export function byShardNumber(seen: readonly PartitionSeen[]): Map<number, PartitionSeen[]> {
  return Map.groupBy(seen, ({ partition }) => Math.floor(partition / SHARD_PARTITIONS));
}

export type Entries = readonly (readonly [ActorId, number])[];

export function isSummaryOfAnyShard({ partition }: PartitionSeen): boolean {
  return isSummary({ partition: partition % SHARD_PARTITIONS });
}

/** @param vectors the entries to write for each partition, if not all of them */
export function writeSeen(
  out: Writer,
  seen: readonly PartitionSeen[],
  vectors: readonly Entries[] = seen.map(({ vector }) => vector.entries()),
): void {
  const actors = actorsOf(vectors);
  out.uint(actors.length);
  // Nodes that read vector summaries also read a placeholder as an empty name with its random bytes.
  const hasSummary = seen.some(isSummaryOfAnyShard);
  for (const actor of actors)
    if (hasSummary && isPlaceholder(actor)) writeRandom(out.text(""), actor);
    else out.text(actor);
  writeVectors(out, seen, vectors, actors);
}

export function encodeSeen(seen: readonly PartitionSeen[]): Uint8Array {
  const out = new Writer();
  writeSeen(out, seen);
  return out.finish();
}

/** Throws InputError if the bytes are malformed. */
export function decodeSeen(bytes: Uint8Array): PartitionSeen[] {
  const input = new Reader(bytes);
  const seen = readSeen(input);
  input.end();
  return seen;
}

/** Like `writeSeen`, but names each actor by its four random bytes (replica/types/abbreviated-actors.ts). */
export function writeAbbreviated(out: Writer, seen: readonly PartitionSeen[], unabbreviated: readonly Entries[]): void {
  const vectors = unabbreviated.map((entries) => {
    const vector = new VersionVector();
    for (const [actor, seq] of entries) {
      const placeholder = placeholderOf(randomOfActor(actor));
      if (vector.seq(placeholder) < seq) vector.rise(placeholder, seq);
    }
    return vector.entries();
  });
  const actors = actorsOf(vectors);
  out.uint(actors.length);
  for (const actor of actors) writeRandom(out, actor);
  writeVectors(out, seen, vectors, actors);
}

/** False if two of these runs have the same random bytes. */
export function canAbbreviate(vectors: readonly Entries[]): boolean {
  const runs = actorsOf(vectors).filter((actor) => !isPlaceholder(actor));
  return new Set(runs.map(randomOfActor)).size === runs.length;
}

const RANDOM_SHIFTS = [24, 16, 8, 0];

function writeRandom(out: Writer, actor: ActorId): void {
  for (const shift of RANDOM_SHIFTS) out.u8((randomOfActor(actor) >>> shift) & 0xff);
}

function readPlaceholder(input: Reader): ActorId {
  return placeholderOf(RANDOM_SHIFTS.reduce((random, shift) => random + input.u8() * 2 ** shift, 0));
}

export function readAbbreviated(input: Reader): PartitionSeen[] {
  const actors = Array.from({ length: input.count(RANDOM_SHIFTS.length) }, () => readPlaceholder(input));
  return readVectors(input, actors, null);
}

function writeVectors(
  out: Writer,
  seen: readonly PartitionSeen[],
  vectors: readonly Entries[],
  actors: readonly ActorId[],
): void {
  const numbers = new Map(actors.map((actor, number) => [actor, number]));
  out.uint(seen.length);
  seen.forEach(({ partition }, i) => {
    const entries = vectors[i] ?? [];
    out.uint(partition).uint(entries.length);
    for (const entry of entries) out.uint(numbers.get(entry[0]) as number).uint(entry[1]);
  });
}

/** Writes the same bytes as `writeSeen` for one partition, whose entries are sorted already. Most sessions have seen only one. */
export function writeOneSeen(out: Writer, partition: number, entries: Entries): void {
  out.uint(entries.length);
  for (const entry of entries) out.text(entry[0]);
  out.uint(1).uint(partition).uint(entries.length);
  let index = 0;
  for (const entry of entries) out.uint(index++).uint(entry[1]);
}

/** All actors in these entries, sorted. */
function actorsOf(vectors: readonly Entries[]): ActorId[] {
  const actors = new Set<ActorId>();
  for (const entries of vectors) for (const entry of entries) actors.add(entry[0]);
  return [...actors].sort();
}

/** @param base vectors that the token covers in addition, by partition */
export function readSeen(input: Reader, base: readonly VersionVector[] | null = null): PartitionSeen[] {
  // Each request of a session comes here, and `Array.from` costs more than all the reading.
  const actors: ActorId[] = [];
  for (let left = input.count(2); left > 0; left--) {
    const name = input.text();
    actors.push(name === "" ? readPlaceholder(input) : parseActorId(name));
  }
  return readVectors(input, actors, base);
}

function readVectors(
  input: Reader,
  actors: readonly ActorId[],
  base: readonly VersionVector[] | null,
): PartitionSeen[] {
  const seen: PartitionSeen[] = [];
  for (let left = input.count(2); left > 0; left--) {
    const partition = input.uint();
    seen.push({ partition, vector: readIndexed(input, actors, base?.[partition]?.copy() ?? new VersionVector()) });
  }
  return seen;
}

function readIndexed(input: Reader, actors: readonly ActorId[], vector: VersionVector): VersionVector {
  for (let left = input.count(2); left > 0; left--) {
    const actor = actors[input.uint()];
    const seq = input.uint();
    if (actor === undefined || seq <= vector.seq(actor)) throw new InputError("bad-session", BAD_SESSION);
    vector.rise(actor, seq);
  }
  return vector;
}
