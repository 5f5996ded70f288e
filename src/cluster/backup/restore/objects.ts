import { InputError } from "../../../core/kernel/assert.ts";
import { concatBytes, EMPTY_BYTES } from "../../../core/kernel/bytes.ts";
import { scanReferences } from "../../../replica/chunks/reference-scan.ts";
import type { Replica } from "../../../replica/replica.ts";
import type { Env } from "../../../runtime/env/env.ts";
import { type Body, piecesIn, unpackPieces } from "../../../storage/blobs/manifest.ts";
import { mapConcurrently } from "../archive/map-concurrently.ts";
import type { RestoreSource } from "./plan.ts";

// Restores the chunks of objects, which the rows only name.

/** Sends a request to a node of the living cluster. Rejects if the node refuses it. */
export type SendRequest = (method: string, path: string, body?: Uint8Array) => Promise<Response>;

/** A record that names chunks. */
export interface ObjectRecord {
  readonly bucket: string;
  readonly key: string;
  readonly bodies: readonly Body[];
}

/** Where restored chunks go. */
export interface ChunkSink {
  has(name: string): Promise<boolean>;
  put(name: string, bytes: Uint8Array): Promise<unknown>;
}

export async function objectsIn(replica: Replica, env: Env): Promise<ObjectRecord[]> {
  const objects: ObjectRecord[] = [];
  for await (const { key, bodies } of scanReferences({ replica, env, isStopped: () => false }))
    objects.push({ ...key, bodies });
  return objects;
}

/** Gives a place the chunks of these records that it lacks. Returns the records of which the archive has a chunk missing or damaged. */
export async function bringChunks(
  archive: RestoreSource,
  objects: readonly ObjectRecord[],
  to: ChunkSink,
): Promise<ObjectRecord[]> {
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
  const isWhole = async (body: Body): Promise<boolean> => {
    const names = piecesIn(body).map(({ name }) => name);
    const lists = body.isListed ? await mapConcurrently(names, read) : [];
    if (!lists.every((list) => list !== null)) return false;
    const listed = unpackPieces(concatBytes(lists)).map(({ name }) => name);
    return !(await mapConcurrently([...new Set([...names, ...listed])], bring)).includes(false);
  };
  const lacking = await mapConcurrently(objects, async (object) => {
    let isLacking = false;
    for (const body of object.bodies) if (!(await isWhole(body))) isLacking = true;
    return isLacking ? [object] : [];
  });
  return lacking.flat();
}

/** A node of the living cluster. It keeps these chunks until the records that name them have come. */
export function nodeAt(ask: SendRequest): ChunkSink {
  const put = async (name: string, bytes: Uint8Array): Promise<boolean> =>
    ((await (await ask("POST", `/cluster/offer?chunk=${name}`, bytes)).json()) as { isHeld: boolean }).isHeld;
  return { has: (name) => put(name, EMPTY_BYTES), put };
}

/** Gives the living cluster the chunks that its records name and that the asked node lacks. A lost node may have sent a record, and not
 *  its chunks. Returns the records that still lack some. */
export async function offerChunks(archive: RestoreSource, ask: SendRequest): Promise<ObjectRecord[]> {
  const lacking: ObjectRecord[] = [];
  for (let after = ""; ; ) {
    const answer = await ask("POST", `/cluster/offer?${new URLSearchParams({ wantedAfter: after })}`, EMPTY_BYTES);
    const { wanted } = (await answer.json()) as { readonly wanted: readonly ObjectRecord[] };
    const last = wanted.at(-1);
    if (!last) return lacking;
    lacking.push(...(await bringChunks(archive, wanted, nodeAt(ask))));
    after = `${last.bucket}/${last.key}`;
  }
}
