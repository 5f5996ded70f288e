import { InputError } from "../../../kernel/assert.ts";
import { concatBytes, EMPTY_BYTES } from "../../../kernel/bytes.ts";
import { scanReferences } from "../../../replica/chunks/reference-scan.ts";
import type { Replica } from "../../../replica/replica.ts";
import { mapConcurrently } from "../../../runtime/async/map-concurrently.ts";
import type { Env } from "../../../runtime/env/env.ts";
import { type Body, piecesIn, unpackPieces } from "../../../storage/blobs/manifest.ts";
import { EVERYWHERE, type Shard } from "../../placement/shard-map.ts";
import type { Plan, RestoreSource } from "./plan.ts";

// Restores the chunks of objects. Rows contain only the names of chunks, not their bytes.

/** Sends a request to a node of the running cluster. Rejects if the node refuses it. */
export type SendRequest = (
  method: string,
  path: string,
  body?: Uint8Array,
  headers?: Record<string, string>,
) => Promise<Response>;

/** Names the record for which a chunk is offered, as `bucket/key` with the key percent-encoded. */
export const RECORD_HEADER = "starling-record";

/** A record that refers to chunks. */
export interface ObjectRecord {
  readonly bucket: string;
  readonly key: string;
  readonly bodies: readonly Body[];
  /** The archive of its replica. */
  readonly archive: RestoreSource;
}

/** Where restored chunks go. */
export interface ChunkSink {
  has(name: string): Promise<boolean>;
  put(name: string, bytes: Uint8Array): Promise<unknown>;
}

export async function objectsIn(replica: Replica, env: Env, { archive, hasChunks }: Plan): Promise<ObjectRecord[]> {
  if (!hasChunks) return [];
  const objects: ObjectRecord[] = [];
  for await (const { key, bodies } of scanReferences({ replica, env, isStopped: () => false }))
    objects.push({ ...key, bodies, archive });
  return objects;
}

/** Copies each record's missing chunks to its sink. Returns the records with a chunk that is missing or damaged in the archive. */
export async function restoreChunks(
  objects: readonly ObjectRecord[],
  sinkOf: (object: ObjectRecord) => ChunkSink,
): Promise<ObjectRecord[]> {
  const incomplete = await mapConcurrently(objects, async (object) => {
    let isIncomplete = false;
    for (const body of object.bodies) if (!(await copyBody(object.archive, body, sinkOf(object)))) isIncomplete = true;
    return isIncomplete ? [object] : [];
  });
  return incomplete.flat();
}

/** False if a chunk is missing. */
async function copyBody(archive: RestoreSource, body: Body, to: ChunkSink): Promise<boolean> {
  const read = (name: string): Promise<Uint8Array | null> =>
    archive.getChunk(archive.chunkName(name)).catch((error: unknown) => {
      if (error instanceof InputError) return null;
      throw error;
    });
  const copy = async (name: string): Promise<boolean> => {
    if (await to.has(name)) return true;
    const bytes = await read(name);
    if (bytes) await to.put(name, bytes);
    return bytes !== null;
  };
  const names = piecesIn(body).map(({ name }) => name);
  const lists = body.isListed ? await mapConcurrently(names, read) : [];
  if (!lists.every((list) => list !== null)) return false;
  const listed = unpackPieces(concatBytes(lists)).map(({ name }) => name);
  return !(await mapConcurrently([...new Set([...names, ...listed])], copy)).includes(false);
}

/** A sink that sends chunks to a holder of the record in the running cluster. The holder keeps them until the record arrives. */
export function holderOf({ bucket, key }: ObjectRecord, send: SendRequest): ChunkSink {
  const headers = { [RECORD_HEADER]: `${bucket}/${encodeURIComponent(key)}` };
  const put = async (name: string, bytes: Uint8Array): Promise<boolean> =>
    ((await (await send("POST", `/cluster/offer?chunk=${name}`, bytes, headers)).json()) as { isHeld: boolean }).isHeld;
  return { has: (name) => put(name, EMPTY_BYTES), put };
}

/** Sends a replica of the running cluster the chunks that its records refer to but that it is missing. A lost node may have replicated a
 *  record without its chunks. Returns the records that are still missing chunks. */
export async function offerChunks(
  archive: RestoreSource,
  { number }: Shard,
  send: SendRequest,
): Promise<ObjectRecord[]> {
  const incomplete: ObjectRecord[] = [];
  for (let after = ""; ;) {
    const query = new URLSearchParams({
      wantedAfter: after,
      ...(number !== EVERYWHERE.number && { shard: `${number}` }),
    });
    const response = await send("POST", `/cluster/offer?${query}`, EMPTY_BYTES);
    const { wanted } = (await response.json()) as { readonly wanted: readonly Omit<ObjectRecord, "archive">[] };
    const last = wanted.at(-1);
    if (!last) return incomplete;
    const objects = wanted.map((record) => ({ ...record, archive }));
    incomplete.push(...(await restoreChunks(objects, (object) => holderOf(object, send))));
    after = `${last.bucket}/${last.key}`;
  }
}
