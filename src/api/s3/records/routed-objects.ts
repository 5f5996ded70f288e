import { type BodyLease, problemOf, type Writer } from "../../../db/api.ts";
import type { RowKey } from "../../../storage/store.ts";
import { s3Error } from "../wire/errors.ts";
import { findVersion, unexpired, type Version } from "./layout.ts";
import { type ChangedKey, NEEDS_BARRIER, type ObjectChange, type Outcome } from "./object-changes.ts";
import type { ObjectStorage } from "./object-storage.ts";
import { checkKey } from "./objects.ts";

/** Reads the objects of all buckets, and routes each change to a holder of its key. A lock also guards objects in other shards, so this
 *  node puts barriers around changes to a lock, on the holders through which its clients read and write. */
export class RoutedObjects {
  readonly #storage: ObjectStorage;

  constructor(storage: ObjectStorage) {
    this.#storage = storage;
  }

  async versions(key: RowKey): Promise<Version[]> {
    const { records, versions, parts } = this.#storage;
    checkKey(key.key, parts.config.limits.keyBytes);
    return unexpired(await versions.in(await records.read(key)), records.clocks.nowMs());
  }

  /** The current version, or the named one. Before responding with 404 or 412, the node catches up with the other nodes of its region.
   *  @param check throws if the version is not what the client expects */
  async find(key: RowKey, versionId: string | undefined, check: (version: Version) => void): Promise<Version> {
    const lookup = async (): Promise<Version> => {
      const version = selectVersion(await this.versions(key), key.key, versionId);
      check(version);
      return version;
    };
    return lookup().catch(async (error: unknown) => {
      const mayBeBehind = error instanceof Error && "status" in error && (error.status === 404 || error.status === 412);
      if (!mayBeBehind || !(await this.#storage.catchUp("region", key))) throw error;
      return lookup();
    });
  }

  /** @param lease has the body of the new version */
  async change(writer: Writer, request: ObjectChange, lease?: BodyLease): Promise<Outcome> {
    const { router, ops } = this.#storage;
    const { bucket, conditions } = request;
    // A retried conditional write would fail because of its own first attempt.
    const send = (change: ObjectChange): Promise<Outcome> =>
      router.write(writer, change, ops.change, change, { lease, mayRepeat: !conditions });
    if (!conditions || !router.isSharded(bucket)) return this.#withBarrierIfLock(request, send);
    await router.atPrefix(bucket, "", ops.release, bucket);
    const outcome = await send(request);
    await router.atPrefix(bucket, "", ops.acquire, null);
    return outcome;
  }

  /** Permanently removes versions of a key, in one write. Returns an outcome for each name. */
  removeVersions(writer: Writer, { bucket, key }: RowKey, names: readonly string[]): Promise<Outcome[]> {
    const { router, ops } = this.#storage;
    return this.#withBarrierIfLock({ bucket, key, names }, (removal) =>
      router.write(writer, removal, ops.removeVersions, removal, { mayRepeat: true }),
    );
  }

  #withBarrierIfLock<I extends ChangedKey, O>(input: I, send: (input: I) => Promise<O>): Promise<O> {
    const { router, ops } = this.#storage;
    if (!router.isSharded(input.bucket)) return send(input);
    return send({ ...input, lacksBarrier: true }).catch(async (error: unknown) => {
      if (problemOf(error)?.problem.type !== NEEDS_BARRIER) throw error;
      await router.atPrefix(input.bucket, "", ops.release, input.bucket);
      return send(input);
    });
  }
}

function selectVersion(versions: readonly Version[], Key: string, versionId: string | undefined): Version {
  const selected = versionId === undefined ? versions[0] : findVersion(versions, versionId);
  if (!selected && versionId !== undefined)
    throw s3Error("NoSuchVersion", "this key has no such version", { Key, VersionId: versionId });
  if (!selected)
    throw s3Error("NoSuchKey", "there is no object with this key", { Key }, { "x-amz-delete-marker": "false" });
  if (!selected.isMarker) return selected;
  const headers = { "x-amz-delete-marker": "true", "x-amz-version-id": selected.version };
  if (versionId === undefined) throw s3Error("NoSuchKey", "the object with this key was deleted", { Key }, headers);
  throw s3Error(
    "MethodNotAllowed",
    "this version is a delete marker",
    { ResourceType: "DeleteMarker" },
    { ...headers, allow: "DELETE" },
  );
}
