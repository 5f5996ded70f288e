import { decodeEntry, includes, VersionVector } from "../../../../crdt/index.ts";
import type { ControlState } from "../../../core/metadata/state.ts";
import { fromBase64, utf8 } from "../../../kernel/bytes.ts";
import type { ActorId } from "../../../kernel/ids.ts";
import { readableOf } from "../../../replica/encryption/envelope.ts";
import { allShards, EVERYWHERE, type Shard } from "../../placement/shard-map.ts";
import type { Archive } from "../archive/archive.ts";
import { decodeLog, encodeLog, type LoggedEntry } from "../archive/contents.ts";
import { lackingText } from "../archive/shards.ts";
import { BucketLocations } from "./bucket-locations.ts";
import { type Receiver, replay } from "./log-replay.ts";
import { type ObjectRecord, offerChunks, type SendRequest } from "./objects.ts";

// Backfills a running cluster from the backed-up log, to recover writes that only a lost node had.

/** The most runs whose seqs one request may ask for. */
export const OFFER_RUNS_MAX = 1_000;

export interface Offered {
  /** Changes that only the backups had. */
  readonly taken: number;
  /** Changes whose dependencies are neither in the cluster nor in the backed-up log. */
  readonly waiting: number;
  /** Why shards were left out. Absent without homes. */
  readonly leftOut?: readonly string[];
  /** Objects whose chunks neither the cluster nor the archive has. Absent if no backup has chunks. */
  readonly lacking?: readonly ObjectRecord[];
}

/** Sends a running cluster all changes from the backed-up log that it is missing. A shard that fails doesn't block the others. */
export async function offer(archive: Archive, send: SendRequest): Promise<Offered> {
  const locations = await BucketLocations.of(archive, Number.POSITIVE_INFINITY);
  const objects: { lacking?: readonly ObjectRecord[] } = {};
  const offerTo = async (shard: Shard): Promise<Offered> => {
    const shardArchive = locations.archiveOf(shard);
    const offered = await offerToReplica(shardArchive, receiverOf(shard, locations.newest, send));
    if ((await shardArchive.manifests()).some(({ chunks }) => chunks))
      objects.lacking = (objects.lacking ?? []).concat(await offerChunks(shardArchive, shard, send));
    return offered;
  };
  let { taken, waiting } = await offerTo(EVERYWHERE);
  const shards = locations.needed(allShards(locations.newest));
  if (shards.length === 0) return { taken, waiting, ...objects };
  const missing = locations.withoutBackup(shards);
  const leftOut = missing.length === 0 ? [] : [lackingText(missing)];
  for (const shard of shards.filter((shard) => !missing.includes(shard)))
    try {
      const offered = await offerTo(shard);
      [taken, waiting] = [taken + offered.taken, waiting + offered.waiting];
    } catch (error) {
      if (!(error instanceof Error)) throw error;
      leftOut.push(`shard ${shard.name}: ${error.message}`);
    }
  return { taken, waiting, leftOut, ...objects };
}

function receiverOf({ number }: Shard, { cluster }: ControlState, send: SendRequest): Receiver {
  const isShard = number !== EVERYWHERE.number;
  const post = async (query: string, body: Uint8Array): Promise<OfferResponse> => {
    const path = `/cluster/offer?proof=${cluster.saltProof}${isShard ? `&shard=${number}` : ""}${query}`;
    return (await (await send("POST", path, body)).json()) as OfferResponse;
  };
  const receive = (entries: readonly LoggedEntry[]): Promise<OfferResponse> => post("", encodeLog(entries));
  const ofRuns = async (runs: ReadonlySet<ActorId>): Promise<readonly VersionVector[]> => {
    const [left, vectors] = [[...runs], [] as VersionVector[]];
    do {
      const response = await post("&runs=true", utf8(left.splice(0, OFFER_RUNS_MAX).join("\n")));
      joinInto(vectors, vectorsOf(response));
    } while (left.length > 0);
    return vectors;
  };
  return { receive, written: ofRuns };
}

/** The entries that a vector has for these runs. */
export function restrictedTo(runs: Iterable<ActorId>, vector: VersionVector): VersionVector {
  return new VersionVector([...runs].map((run) => [run, vector.seq(run)] as const).filter(([, seq]) => seq > 0));
}

function joinInto(vectors: VersionVector[], more: readonly VersionVector[]): void {
  for (const [partition, vector] of more.entries())
    if (vectors[partition]) vectors[partition].join(vector);
    else vectors[partition] = vector;
}

async function offerToReplica(archive: Pick<Archive, "get" | "manifests">, receiver: Receiver): Promise<Offered> {
  // This fails at once if the backups belong to another cluster.
  await receiver.written(new Set());
  const offered = new Set<string>();
  const { length: waiting } = await replay(receiver, missingEntries(archive, receiver, offered));
  return { taken: offered.size - waiting, waiting };
}

/** Yields the log entries that the receiver was missing, file by file, and adds their ids to `offered`. */
async function* missingEntries(
  archive: Pick<Archive, "get" | "manifests">,
  receiver: Receiver,
  offered: Set<string>,
): AsyncGenerator<readonly LoggedEntry[]> {
  const [seen, knownRuns, vectors] = [new Set<string>(), new Set<ActorId>(), [] as VersionVector[]];
  for (const { files } of await archive.manifests())
    for (const file of files) {
      if (file.kind !== "log" || seen.has(file.name)) continue;
      seen.add(file.name);
      const all = decodeLog(await archive.get(file)).map((logged) => ({
        logged,
        entry: decodeEntry(readableOf(logged.body)),
      }));
      const runs = new Set(all.map(({ entry }) => entry.actor).filter((run) => !knownRuns.has(run)));
      if (runs.size > 0) joinInto(vectors, await receiver.written(runs));
      for (const run of runs) knownRuns.add(run);
      const missing = all.filter(({ logged: { partition }, entry }) => {
        const vector = vectors[partition];
        return vector !== undefined && !includes(vector, entry);
      });
      for (const { logged, entry } of missing) offered.add(`${logged.partition} ${entry.actor} ${entry.first}`);
      if (missing.length > 0) yield missing.map(({ logged }) => logged);
    }
}

function vectorsOf({ vectors }: OfferResponse): VersionVector[] {
  return vectors.map((text) => VersionVector.decode(fromBase64(text)));
}

interface OfferResponse {
  readonly gaps: readonly unknown[];
  /** In response to `runs`, and from a shard in response to an empty request. */
  readonly vectors: readonly string[];
}
