import { type BodyLease, problemOf, type Writer } from "../../../db/api.ts";
import { Principal } from "../../../security/auth/principal.ts";
import type { RowKey } from "../../../storage/store.ts";
import type { RpcHandler } from "../../gateway/rpc.ts";
import { textAnswer } from "../../listener/gateway-port.ts";
import { s3Error } from "../wire/errors.ts";
import { findVersion, unexpired, type Version } from "./layout.ts";
import { type ChangedKey, NEEDS_BARRIER, type ObjectChange, type Outcome } from "./object-changes.ts";
import type { ObjectStorage } from "./object-storage.ts";
import { checkKey } from "./objects.ts";

/** What a node of an earlier version sends to the node that it takes for the key's home. */
interface Sent {
  readonly order: ObjectChange;
  readonly author: string;
  readonly id: string;
}

/** The objects of all buckets. A holder of the key carries out each change. A lock guards objects in other shards too, so this node puts
 *  barriers around its changes, at the holders through which its clients read and write. */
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

  /** The current version, or the one named. A node asks the others of its region before it answers 404 or 412.
   *  @param check throws if the version is not what the client expects */
  async find(key: RowKey, wanted: string | undefined, check: (version: Version) => void): Promise<Version> {
    const look = async (): Promise<Version> => {
      const version = shown(await this.versions(key), key.key, wanted);
      check(version);
      return version;
    };
    return look().catch(async (error: unknown) => {
      const mayBeBehind = error instanceof Error && "status" in error && (error.status === 404 || error.status === 412);
      if (!mayBeBehind || !(await this.#storage.catchUp("region", key))) throw error;
      return look();
    });
  }

  /** @param lease has the body of the new version */
  async change(writer: Writer, order: ObjectChange, lease?: BodyLease): Promise<Outcome> {
    const { router, ops } = this.#storage;
    const { bucket, conditions } = order;
    // A conditional write that is repeated would fail on its own result.
    const send = (one: ObjectChange): Promise<Outcome> =>
      router.write(writer, one, ops.change, one, { lease, mayRepeat: !conditions });
    if (!conditions || !router.isSharded(bucket)) return this.#withBarrierIfLock(order, send);
    await router.atPrefix(bucket, "", ops.release, bucket);
    const outcome = await send(order);
    await router.atPrefix(bucket, "", ops.acquire, null);
    return outcome;
  }

  /** Removes versions of a key for good, with one write. Returns an outcome for each name. */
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

  readonly answerOthers: RpcHandler = async (question) => {
    const { order, author, id } = JSON.parse(question) as Sent;
    try {
      await this.#storage.mustBeReady();
      return textAnswer(200, JSON.stringify(await this.change({ caller: new Principal(author, null), id }, order)));
    } catch (error) {
      const problem = problemOf(error)?.problem;
      if (!problem) throw error;
      return textAnswer(problem.status, JSON.stringify(problem));
    }
  };
}

function shown(versions: readonly Version[], Key: string, wanted: string | undefined): Version {
  const found = wanted === undefined ? versions[0] : findVersion(versions, wanted);
  if (!found && wanted !== undefined)
    throw s3Error("NoSuchVersion", "this key has no such version", { Key, VersionId: wanted });
  if (!found)
    throw s3Error("NoSuchKey", "there is no object with this key", { Key }, { "x-amz-delete-marker": "false" });
  if (!found.isMarker) return found;
  const headers = { "x-amz-delete-marker": "true", "x-amz-version-id": found.version };
  if (wanted === undefined) throw s3Error("NoSuchKey", "the object with this key was deleted", { Key }, headers);
  throw s3Error(
    "MethodNotAllowed",
    "this version is a delete marker",
    { ResourceType: "DeleteMarker" },
    { ...headers, allow: "DELETE" },
  );
}
