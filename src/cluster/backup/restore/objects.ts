import { InputError } from "../../../core/kernel/assert.ts";
import { concatBytes, EMPTY_BYTES } from "../../../core/kernel/bytes.ts";
import { scanReferences } from "../../../replica/chunks/reference-scan.ts";
import type { Replica } from "../../../replica/replica.ts";
import { mapConcurrently } from "../../../runtime/async/map-concurrently.ts";
import type { Env } from "../../../runtime/env/env.ts";
import { type Body, piecesIn, unpackPieces } from "../../../storage/blobs/manifest.ts";
import { EVERYWHERE, type Shard } from "../../placement/shard-map.ts";
import type { Plan, RestoreSource } from "./plan.ts";

// Restores the chunks of objects, which the rows only name.

/** Sends a request to a node of the living cluster. Rejects if the node refuses it. */
export type SendRequest = (
  method: string,
  path: string,
  body?: Uint8Array,
  headers?: Record<string, string>,
) => Promise<Response>;

/** Names the record for which a chunk is offered, as `bucket/key` with the key percent-encoded. Nodes of earlier releases ignore it. */
export const RECORD_HEADER = "starling-record";

/** A record that names chunks. */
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

/** Gives each record's place the chunks that it lacks. Returns the records of which the archive has a chunk missing or damaged. */
export async function bringChunks(
  objects: readonly ObjectRecord[],
  placeOf: (object: ObjectRecord) => ChunkSink,
): Promise<ObjectRecord[]> {
  const lacking = await mapConcurrently(objects, async (object) => {
    let isLacking = false;
    for (const body of object.bodies) if (!(await bringBody(object.archive, body, placeOf(object)))) isLacking = true;
    return isLacking ? [object] : [];
  });
  return lacking.flat();
}

/** False if a chunk is missing. */
async function bringBody(archive: RestoreSource, body: Body, to: ChunkSink): Promise<boolean> {
  const read = (name: string): Promise<Uint8Array | null> =>
    archive.getChunk(archive.chunkName(name)).catch((error: unknown) => {
      if (error instanceof InputError) return null;
      throw error;
    });
  const bring = async (name: string): Promise<boolean> => {
    if (await to.has(name)) return true;
    const bytes = await read(name);
    if (bytes) await to.put(name, bytes);
    return bytes !== null;
  };
  const names = piecesIn(body).map(({ name }) => name);
  const lists = body.isListed ? await mapConcurrently(names, read) : [];
  if (!lists.every((list) => list !== null)) return false;
  const listed = unpackPieces(concatBytes(lists)).map(({ name }) => name);
  return !(await mapConcurrently([...new Set([...names, ...listed])], bring)).includes(false);
}

/** A holder of the record in the living cluster. It keeps these chunks until the record has come. */
export function holderOf({ bucket, key }: ObjectRecord, ask: SendRequest): ChunkSink {
  const headers = { [RECORD_HEADER]: `${bucket}/${encodeURIComponent(key)}` };
  const put = async (name: string, bytes: Uint8Array): Promise<boolean> =>
    ((await (await ask("POST", `/cluster/offer?chunk=${name}`, bytes, headers)).json()) as { isHeld: boolean }).isHeld;
  return { has: (name) => put(name, EMPTY_BYTES), put };
}

/** Gives a replica of the living cluster the chunks that its records name and that it lacks. A lost node may have sent a record, and not
 *  its chunks. Returns the records that still lack some. */
export async function offerChunks(
  archive: RestoreSource,
  { number }: Shard,
  ask: SendRequest,
): Promise<ObjectRecord[]> {
  const lacking: ObjectRecord[] = [];
  for (let after = ""; ; ) {
    const query = new URLSearchParams({
      wantedAfter: after,
      ...(number !== EVERYWHERE.number && { shard: `${number}` }),
    });
    const answer = await ask("POST", `/cluster/offer?${query}`, EMPTY_BYTES);
    const { wanted } = (await answer.json()) as { readonly wanted: readonly Omit<ObjectRecord, "archive">[] };
    const last = wanted.at(-1);
    if (!last) return lacking;
    const objects = wanted.map((one) => ({ ...one, archive }));
    lacking.push(...(await bringChunks(objects, (object) => holderOf(object, ask))));
    after = `${last.bucket}/${last.key}`;
  }
}
