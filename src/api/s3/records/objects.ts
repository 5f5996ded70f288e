import { type Dot, dotKey, type Op, type Row } from "../../../../crdt/index.ts";
import { toHex, utf8, utf8Length } from "../../../core/kernel/bytes.ts";
import { ProblemError } from "../../../core/kernel/problem-error.ts";
import { type Change, REMOVE_ALL, type Writer } from "../../../db/api.ts";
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

/** All versions of a key stand in one record, which has a size. */
export const VERSIONS_MAX = 1_000;
/** A write costs as much as its record, and the writes that wait together are planned in one turn of the event loop. So only a few
 *  wait for the disk at a time: of one key, and of all keys with many versions. */
const WRITES_AT_ONCE = 4;
const MANY_VERSIONS = 100;
const MARKER = { etag: "", body: { size: 0 }, headers: {}, isMarker: true } as const;

/** What to write, if anything, and what to tell the client. */
type Planned<T> = [Omit<Change, "bucket" | "key"> | null, T];

export function checkKey(key: string, bytesMax: number): void {
  if (utf8Length(key) > bytesMax)
    throw s3Error("KeyTooLongError", `a key has ${bytesMax} bytes at most (limits.key_bytes)`);
  if (key === "" || key.startsWith(OWN_KEYS))
    throw s3Error("InvalidArgument", "a key is not empty, and doesn't begin with U+10FFFF");
}

/** The versions of objects in one replica. Every change of them takes this way. */
export class Objects {
  readonly #storage: ShardStorage;
  readonly #majority: Quorum;
  readonly #lanes = new KeyedSemaphore(WRITES_AT_ONCE);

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

  /** Throws 412 or 404 unless the order's conditions hold for what this node has. */
  async mustAllow(order: ObjectChange): Promise<void> {
    this.#plan(order, await this.#stored(order));
  }

  /** Removes versions of a key for good, with one write. Returns an outcome for each name. */
  removeVersions(writer: Writer, { names, ...key }: Removal): Promise<Outcome[]> {
    return this.#write(writer, key, (stored) => {
      const { nowMs: atMs, records } = this.#storage;
      const meant = names.map(finderIn(unexpired(stored, records.clocks.nowMs())));
      const outcomes = names.map((version, at) => ({ version, isMarker: meant[at]?.isMarker ?? false, atMs }));
      return [this.#removalOf(stored, meant), outcomes];
    });
  }

  /** False if nothing was due. */
  expire({ bucket, key, rules, versioning, sureMs }: Expiration): Promise<boolean> {
    return this.#write(null, { bucket, key }, (stored): Planned<boolean> => {
      const lasting = unexpired(stored, sureMs);
      const due = dueIn(rules, lasting, versioning, sureMs);
      if (!due) return [null, false];
      const { ops, seen } = this.#removalOf(stored, due.removed) ?? { ops: [], seen: dotsOf([]) };
      // A delete that comes first may make an old version the current one, and new tags may save it.
      const guard = (row: Row): void => {
        if (textOfDots(versionsIn(row)) !== textOfDots(stored))
          throw s3Error("SlowDown", "an object has changed meanwhile");
      };
      const all = due.needsMarker ? [...ops, this.#markerOver(stored)] : ops;
      // A full bucket takes the marker, because old versions expire only after it.
      return [
        { ops: all, ...(seen && { seen }), guard, life: "kept", settles: true, reason: "a lifecycle rule" },
        true,
      ];
    });
  }

  /** Each node would write this marker under the same id. It ranks below any upload that its writer hasn't seen. */
  #markerOver(stored: readonly Version[]): Op {
    const { parts, records } = this.#storage;
    const id = toHex(parts.env.sha256(utf8(`expired ${stored[0]?.id}`)).subarray(0, 16));
    const [atMs, order] = [Math.floor(records.clocks.nowMs()), Math.max(...stored.map((one) => one.order)) + 0.5];
    return assign([id], { layout: 1, id, ...MARKER, atMs, order } satisfies Manifest);
  }

  /** Writes what a plan makes of the stored versions. If that may end a lock, the next holder must find all that was written before,
   *  so a majority gets it first.
   *  @param isHandedOver true if that is done */
  async #write<T>(
    writer: Writer,
    order: Omit<ObjectChange, "versioning">,
    plan: (stored: readonly Version[]) => Planned<T>,
    isHandedOver = order.conditions !== undefined,
  ): Promise<T> {
    const { bucket, key, put, ends } = order;
    const how = { hasChunks: put?.body.pieces !== undefined, level: isHandedOver ? QUORUM : undefined };
    const isEnding = ends !== undefined && this.#storage.router.shareShard(order, { bucket, key: ends });
    const ended: Change[] = isEnding ? [{ bucket, key: ends, ops: REMOVE_ALL }] : [];
    const done = await this.#lanes.run(`${bucket}/${key}`, async () => {
      const stored = await this.#stored(order);
      if (!isHandedOver && (put || !order.annotations) && mayBeLock(stored)) return null;
      const [change, outcome] = plan(stored);
      const commit = async () => change && this.#storage.commit(writer, [{ bucket, key, ...change }, ...ended], how);
      return { outcome, confirm: await (stored.length < MANY_VERSIONS ? commit() : this.#lanes.run("", commit)) };
    });
    if (done) {
      await done.confirm?.();
      return done.outcome;
    }
    if (order.lacksBarrier) throw new ProblemError(NEEDS_BARRIER, "this object may be a lock", { status: 409 });
    await this.#majority.mustGather(bucket);
    await this.#majority.mustHaveAll();
    return this.#write(writer, order, plan, true);
  }

  /** Also removes the expired versions, because none of them may become the current one. Null if no version is meant. */
  #removalOf(
    stored: readonly Version[],
    meant: readonly (Version | undefined)[],
  ): Omit<Change, "bucket" | "key"> | null {
    if (!meant.some(Boolean)) return null;
    const staying = new Set<Version | undefined>(unexpired(stored, this.#storage.records.clocks.earliestNowMs()));
    for (const version of meant) staying.delete(version);
    return { ops: REMOVE_ALL, seen: dotsOf(stored.filter((one) => !staying.has(one))) };
  }

  /** Carries out an order. Its conditions are compared with what this node has, so they mean something only in the key's turn. */
  change(writer: Writer, order: ObjectChange): Promise<Outcome> {
    return this.#storage.bodies.holding(order.put?.body, () =>
      this.#write(writer, order, (stored) => this.#plan(order, stored)),
    );
  }

  #plan(order: ObjectChange, stored: readonly Version[]): Planned<Outcome> {
    const { put, version, versioning, conditions, annotations } = order;
    const { nowMs: atMs, records } = this.#storage;
    const versions = unexpired(stored, records.clocks.nowMs());
    const meant = version === undefined ? versions[0] : findVersion(versions, version);
    if (annotations && !put) {
      if (!meant) throw s3Error("NoSuchKey", "this version was deleted or replaced meanwhile", { Key: order.key });
      return [
        // A full bucket lets an object become private.
        { ops: opsToAnnotate(meant.id, annotations), life: "kept", settles: annotations.acl === null },
        { version, isMarker: false, atMs },
      ];
    }
    // A put takes a delete marker for no object. A delete compares its conditions with the marker, and does nothing if there is no version.
    if (conditions && !put && !meant) return [null, { version, isMarker: false, atMs }];
    if (conditions) mustHold(conditions, put && meant?.isMarker ? undefined : meant);
    if (version !== undefined)
      return [this.#removalOf(stored, [meant]), { version, isMarker: meant?.isMarker ?? false, atMs }];
    // A write on a condition must not replace a value that came after the condition was checked.
    const seen = conditions ? dotsOf(stored) : "blind";
    const hasVersions = versioning !== undefined || versions.some((one) => fieldOf(one) !== NULL_VERSION);
    if (!put && !hasVersions)
      return [
        { ops: REMOVE_ALL, seen },
        { version, isMarker: false, atMs },
      ];
    const made = put ?? { id: this.#storage.newId(), ...MARKER };
    const field = versioning === "Enabled" ? made.id : NULL_VERSION;
    const ttlMs = records.ttlMsOf(order.bucket);
    const expiresMs = ttlMs === undefined ? undefined : Math.floor(records.clocks.nowMs()) + ttlMs;
    const next = Math.max(atMs, ...stored.map((one) => one.order + 1));
    const isConditional = put && conditions && true;
    const manifest: Manifest = { layout: 1, ...made, atMs, order: next, expiresMs, isConditional };
    const removals = removalsOf(stored, unexpired(stored, records.clocks.earliestNowMs()));
    const isLeaving = (one: Version): boolean =>
      fieldOf(one) === field || removals.some(({ path }) => path[0] === fieldOf(one));
    const forgotten = opsToForget(stored.filter((one) => one.annotationCells?.length && isLeaving(one)));
    const change = {
      ops: [...removals, ...forgotten, assign([field], manifest), ...opsToAnnotate(made.id, annotations)],
      seen,
      // A full bucket lets an object be deleted, but takes no marker that hides nothing.
      ...(!put && meant && !meant.isMarker && { settles: true }),
      // An operation on a map would keep the record's expiry time, which is that of an earlier upload.
      ...(put && { life: expiresMs === undefined ? null : { untilMs: expiresMs } }),
      ...(field !== NULL_VERSION && removals.length === 0 && { guard: put ? mustHaveRoom : mustHaveRoomForMarker }),
    } satisfies Omit<Change, "bucket" | "key">;
    return [change, { version: hasVersions ? field : undefined, isMarker: !put, atMs }];
  }
}

const fieldOf = ({ cells }: Version): string => cells[0]?.path[0] ?? "";

/** True if the current version, or one that was written at the same time in its place, was written on a condition. */
function mayBeLock(versions: readonly Version[]): boolean {
  const [current] = versions;
  return versions.some((one) => one.isConditional && current && fieldOf(one) === fieldOf(current));
}

function dotsOf(versions: readonly Version[]): { readonly dots: readonly Dot[] } {
  return {
    dots: versions.flatMap(({ cells, annotationCells = [] }) => [...cells, ...annotationCells].map(({ dot }) => dot)),
  };
}

const textOfDots = (versions: readonly Version[]): string => dotsOf(versions).dots.map(dotKey).sort().join();

/** Removes the fields in which all versions have expired. */
function removalsOf(stored: readonly Version[], lasting: readonly Version[]): Op[] {
  if (lasting.length === stored.length) return [];
  const fields = new Set(stored.map(fieldOf));
  for (const version of lasting) fields.delete(fieldOf(version));
  return [...fields].map((field) => ({ path: [field], removeAll: true }));
}

function mustHaveRoom({ cells }: Row): void {
  if (cells.size >= VERSIONS_MAX && [...cells.values()].filter((cell) => !isAnnotation(cell)).length >= VERSIONS_MAX)
    throw s3Error("TooManyVersions", `a key has ${VERSIONS_MAX} versions at most: delete old ones`);
}

/** A key that is full can still be deleted, once. */
function mustHaveRoomForMarker(row: Row): void {
  if (row.cells.size >= VERSIONS_MAX && versionsIn(row)[0]?.isMarker) mustHaveRoom(row);
}
