import { type Dot, dotKey, type Op, type Row } from "../../../../crdt/index.ts";
import { type Change, REMOVE_ALL, type Writer } from "../../../db/api.ts";
import { toHex, utf8, utf8Length } from "../../../kernel/bytes.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import { OWN_KEYS } from "../../../storage/blobs/manifest.ts";
import type { RowKey } from "../../../storage/store.ts";
import { dueIn } from "../lifecycle/due.ts";
import { s3Error } from "../wire/errors.ts";
import { opsToAnnotate, opsToForget } from "./annotations.ts";
import { mustHold } from "./conditions.ts";
import { KeyedSemaphore } from "./keyed-semaphore.ts";
import {
  assign,
  finderIn,
  findVersion,
  isAnnotation,
  type Manifest,
  NULL_VERSION,
  unexpired,
  type Version,
  versionsIn,
} from "./layout.ts";
import type { Expiration } from "./object-changes.ts";
import { NEEDS_BARRIER, type ObjectChange, type Outcome, type Removal } from "./object-changes.ts";
import { QUORUM, type Quorum } from "./quorum.ts";
import type { ShardStorage } from "./shard-storage.ts";

/** All versions of a key are stored in one record, whose size is limited. */
export const VERSIONS_MAX = 1_000;
/** The cost of a write grows with its record, and queued writes are planned in one turn of the event loop. So only a few writes may wait
 *  for the disk at a time. The limit applies to each key, and to all keys with many versions together. */
const WRITES_AT_ONCE = 4;
const MANY_VERSIONS = 100;
const MARKER = { etag: "", body: { size: 0 }, headers: {}, isMarker: true } as const;

/** What to write, if anything, and the result for the client. */
type Planned<T> = [Omit<Change, "bucket" | "key"> | null, T];

export function checkKey(key: string, bytesMax: number): void {
  if (utf8Length(key) > bytesMax)
    throw s3Error("KeyTooLongError", `a key can have at most ${bytesMax} bytes (limits.key_bytes)`);
  if (key === "" || key.startsWith(OWN_KEYS))
    throw s3Error("InvalidArgument", "a key must not be empty or begin with U+10FFFF");
}

/** Writes and deletes the versions of objects in one replica. Every change to an object goes through this class. */
export class Objects {
  readonly #storage: ShardStorage;
  readonly #majority: Quorum;
  readonly #writeSlots = new KeyedSemaphore(WRITES_AT_ONCE);

  constructor(storage: ShardStorage, majority: Quorum) {
    this.#storage = storage;
    this.#majority = majority;
  }

  async #stored(key: RowKey): Promise<readonly Version[]> {
    checkKey(key.key, this.#storage.parts.config.limits.keyBytes);
    const { records, versions } = this.#storage;
    const row = await records.read({ bucket: key.bucket, key: key.key });
    // If the bucket has moved meanwhile, a delete would find nothing to do and succeed.
    records.mustLiveHere(key.bucket);
    return versions.in(row);
  }

  /** Throws 412 or 404 unless the request's conditions hold for this node's data. */
  async mustAllow(request: ObjectChange): Promise<void> {
    this.#plan(request, await this.#stored(request));
  }

  /** Permanently removes versions of a key, in one write. Returns an outcome for each name. */
  removeVersions(writer: Writer, { names, ...key }: Removal): Promise<Outcome[]> {
    return this.#write(writer, key, (stored) => {
      const { nowMs: atMs, records } = this.#storage;
      const targets = names.map(finderIn(unexpired(stored, records.clocks.nowMs())));
      const outcomes = names.map((version, at) => ({ version, isMarker: targets[at]?.isMarker ?? false, atMs }));
      return [this.#removalOf(stored, targets), outcomes];
    });
  }

  /** False if nothing was due. */
  expire({ bucket, key, rules, versioning, sureMs }: Expiration): Promise<boolean> {
    return this.#write(null, { bucket, key }, (stored): Planned<boolean> => {
      const remaining = unexpired(stored, sureMs);
      const due = dueIn(rules, remaining, versioning, sureMs);
      if (!due) return [null, false];
      const { ops, seen } = this.#removalOf(stored, due.removed) ?? { ops: [], seen: dotsOf([]) };
      // A delete that commits first may make an old version the current one, and new tags may exempt a version from the rule.
      const guard = (row: Row): void => {
        if (textOfDots(versionsIn(row)) !== textOfDots(stored))
          throw s3Error("SlowDown", "an object has changed meanwhile");
      };
      const all = due.needsMarker ? [...ops, this.#markerOver(stored)] : ops;
      // A full bucket accepts the marker, because old versions can expire only after the marker is written.
      return [
        { ops: all, ...(seen && { seen }), guard, life: "kept", settles: true, reason: "a lifecycle rule" },
        true,
      ];
    });
  }

  /** The delete marker for an expired object. Every node derives the same id. It ranks below any upload that its writer hasn't seen. */
  #markerOver(stored: readonly Version[]): Op {
    const { parts, records } = this.#storage;
    const id = toHex(parts.env.sha256(utf8(`expired ${stored[0]?.id}`)).subarray(0, 16));
    const [atMs, order] = [Math.floor(records.clocks.nowMs()), Math.max(...stored.map((entry) => entry.order)) + 0.5];
    return assign([id], { layout: 1, id, ...MARKER, atMs, order } satisfies Manifest);
  }

  /** Writes the change that `plan` derives from the stored versions. If the change may release a lock, the lock's next owner must see all
   *  earlier writes, so those are sent to a majority first.
   *  @param isHandedOver true if a majority already has the earlier writes */
  async #write<T>(
    writer: Writer,
    request: Omit<ObjectChange, "versioning">,
    plan: (stored: readonly Version[]) => Planned<T>,
    isHandedOver = request.conditions !== undefined,
  ): Promise<T> {
    const { bucket, key, put, ends } = request;
    const options = { hasChunks: put?.body.pieces !== undefined, level: isHandedOver ? QUORUM : undefined };
    const isEnding = ends !== undefined && this.#storage.router.shareShard(request, { bucket, key: ends });
    const ended: Change[] = isEnding ? [{ bucket, key: ends, ops: REMOVE_ALL }] : [];
    const done = await this.#writeSlots.run(`${bucket}/${key}`, async () => {
      const stored = await this.#stored(request);
      if (!isHandedOver && (put || !request.annotations) && mayBeLock(stored)) return null;
      const [change, outcome] = plan(stored);
      const commit = async () =>
        change && this.#storage.commit(writer, [{ bucket, key, ...change }, ...ended], options);
      return { outcome, confirm: await (stored.length < MANY_VERSIONS ? commit() : this.#writeSlots.run("", commit)) };
    });
    if (done) {
      await done.confirm?.();
      return done.outcome;
    }
    if (request.lacksBarrier) throw new ProblemError(NEEDS_BARRIER, "this object may be a lock", { status: 409 });
    await this.#majority.mustGather(bucket);
    await this.#majority.mustHaveAll();
    return this.#write(writer, request, plan, true);
  }

  /** Also removes the expired versions, because none of them may become the current one. Null if there is no target version. */
  #removalOf(
    stored: readonly Version[],
    targets: readonly (Version | undefined)[],
  ): Omit<Change, "bucket" | "key"> | null {
    if (!targets.some(Boolean)) return null;
    const kept = new Set<Version | undefined>(unexpired(stored, this.#storage.records.clocks.earliestNowMs()));
    for (const version of targets) kept.delete(version);
    return { ops: REMOVE_ALL, seen: dotsOf(stored.filter((entry) => !kept.has(entry))) };
  }

  /** Applies a change. Its conditions are checked against this node's data, so they are reliable only while the key is claimed. */
  change(writer: Writer, request: ObjectChange): Promise<Outcome> {
    return this.#storage.bodies.holding(request.put?.body, () =>
      this.#write(writer, request, (stored) => this.#plan(request, stored)),
    );
  }

  #plan(request: ObjectChange, stored: readonly Version[]): Planned<Outcome> {
    const { put, version, versioning, conditions, annotations } = request;
    const { nowMs: atMs, records } = this.#storage;
    const versions = unexpired(stored, records.clocks.nowMs());
    const target = version === undefined ? versions[0] : findVersion(versions, version);
    if (annotations && !put) {
      if (!target) throw s3Error("NoSuchKey", "this version was deleted or replaced meanwhile", { Key: request.key });
      return [
        // A full bucket still lets an object become private.
        { ops: opsToAnnotate(target.id, annotations), life: "kept", settles: annotations.acl === null },
        { version, isMarker: false, atMs },
      ];
    }
    // For a put, a delete marker means no object. A delete checks its conditions against the marker, and does nothing without a version.
    if (conditions && !put && !target) return [null, { version, isMarker: false, atMs }];
    if (conditions) mustHold(conditions, put && target?.isMarker ? undefined : target);
    if (version !== undefined)
      return [this.#removalOf(stored, [target]), { version, isMarker: target?.isMarker ?? false, atMs }];
    // A conditional write must not replace a value that arrived after the condition was checked.
    const seen = conditions ? dotsOf(stored) : "blind";
    const hasVersions = versioning !== undefined || versions.some((entry) => fieldOf(entry) !== NULL_VERSION);
    if (!put && !hasVersions)
      return [
        { ops: REMOVE_ALL, seen },
        { version, isMarker: false, atMs },
      ];
    const newVersion = put ?? { id: this.#storage.newId(), ...MARKER };
    const field = versioning === "Enabled" ? newVersion.id : NULL_VERSION;
    const ttlMs = records.ttlMsOf(request.bucket);
    const expiresMs = ttlMs === undefined ? undefined : Math.floor(records.clocks.nowMs()) + ttlMs;
    const next = Math.max(atMs, ...stored.map((entry) => entry.order + 1));
    const isConditional = put && conditions && true;
    const manifest: Manifest = { layout: 1, ...newVersion, atMs, order: next, expiresMs, isConditional };
    const removals = removalsOf(stored, unexpired(stored, records.clocks.earliestNowMs()));
    const isRemoved = (entry: Version): boolean =>
      fieldOf(entry) === field || removals.some(({ path }) => path[0] === fieldOf(entry));
    const annotationRemovals = opsToForget(stored.filter((entry) => entry.annotationCells?.length && isRemoved(entry)));
    const change = {
      ops: [
        ...removals,
        ...annotationRemovals,
        assign([field], manifest),
        ...opsToAnnotate(newVersion.id, annotations),
      ],
      seen,
      // A full bucket lets an object be deleted, but rejects a marker that hides nothing.
      ...(!put && target && !target.isMarker && { settles: true }),
      // An operation on a map would keep the record's expiry time, which is that of an earlier upload.
      ...(put && { life: expiresMs === undefined ? null : { untilMs: expiresMs } }),
      ...(field !== NULL_VERSION &&
        removals.length === 0 && { guard: put ? mustBeBelowVersionLimit : mustAcceptMarker }),
    } satisfies Omit<Change, "bucket" | "key">;
    return [change, { version: hasVersions ? field : undefined, isMarker: !put, atMs }];
  }
}

const fieldOf = ({ cells }: Version): string => cells[0]?.path[0] ?? "";

/** True if the current version, or a concurrent sibling of it, came from a conditional write. */
function mayBeLock(versions: readonly Version[]): boolean {
  const [current] = versions;
  return versions.some((entry) => entry.isConditional && current && fieldOf(entry) === fieldOf(current));
}

function dotsOf(versions: readonly Version[]): { readonly dots: readonly Dot[] } {
  return {
    dots: versions.flatMap(({ cells, annotationCells = [] }) => [...cells, ...annotationCells].map(({ dot }) => dot)),
  };
}

const textOfDots = (versions: readonly Version[]): string => dotsOf(versions).dots.map(dotKey).sort().join();

/** Removes the fields in which all versions have expired. */
function removalsOf(stored: readonly Version[], remaining: readonly Version[]): Op[] {
  if (remaining.length === stored.length) return [];
  const fields = new Set(stored.map(fieldOf));
  for (const version of remaining) fields.delete(fieldOf(version));
  return [...fields].map((field) => ({ path: [field], removeAll: true }));
}

function mustBeBelowVersionLimit({ cells }: Row): void {
  if (cells.size >= VERSIONS_MAX && [...cells.values()].filter((cell) => !isAnnotation(cell)).length >= VERSIONS_MAX)
    throw s3Error("TooManyVersions", `a key can have at most ${VERSIONS_MAX} versions: delete old ones`);
}

/** A key with the maximum number of versions still accepts one delete marker. */
function mustAcceptMarker(row: Row): void {
  if (row.cells.size >= VERSIONS_MAX && versionsIn(row)[0]?.isMarker) mustBeBelowVersionLimit(row);
}
