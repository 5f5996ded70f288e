import { z } from "zod";
import type { Row } from "../../../../crdt/index.ts";
import { type PlainOp, REMOVE_ALL, type RoutedRows, type ShardOp, seenIn, storedIn } from "../../../db/api.ts";
import { compareText } from "../../../kernel/bytes.ts";
import { LruMap } from "../../../kernel/lru-map.ts";
import { BUCKET_KEY, OWN_KEYS } from "../../../storage/blobs/manifest.ts";
import type { HttpRequest } from "../../listener/request.ts";
import { noteAct } from "../../listener/responses.ts";
import type { BucketSettings } from "../settings/bucket-settings.ts";
import { s3Error } from "../wire/errors.ts";
import { type Bucket, bucketIn, opsToCreate, opsToSet, opToSetVersioning } from "./bucket-record.ts";
import { codecOf, type Holder } from "./holder-ops.ts";
import { hasOnlyAnnotations, versionsIn } from "./layout.ts";
import type { Versioning } from "./object-changes.ts";
import type { ObjectStorage } from "./object-storage.ts";

const NAME = /^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$/;
const FORBIDDEN_NAME = /\.\.|\.-|-\.|^\d+\.\d+\.\d+\.\d+$/;
/** The size of the cache of parsed bucket records, and the overhead that is counted for each entry. */
const PARSED_BYTES_MAX = 8 * 2 ** 20;
const BUCKET_BYTES = 512;

type Records = Pick<RoutedRows, "read" | "page">;

const listedSchema = z.object({ name: z.string(), createdMs: z.number() });
type Listed = z.infer<typeof listedSchema>;

/** Creates, finds, configures and deletes S3 buckets. An S3 bucket is an ordinary bucket with one record that describes it. So it can be
 *  created without the control plane, even during a network partition. */
export class Buckets {
  readonly #storage: ObjectStorage;
  readonly #list: ShardOp<null, Listed[]>;
  readonly #parsed = new LruMap<string, { readonly dots: string; readonly bucket: Bucket | null }>(PARSED_BYTES_MAX);

  constructor(storage: ObjectStorage) {
    this.#storage = storage;
    this.#list = storage.ops.define("buckets", "reads", codecOf(z.null(), z.array(listedSchema)), (holder) =>
      this.#listAt(holder),
    );
  }

  async #load(name: string, records: Records = this.#storage.records): Promise<Bucket | null> {
    const bucket = this.#parse(name, await records.read({ bucket: name, key: BUCKET_KEY }));
    if (bucket) return bucket;
    // An object may have been written while another region deleted the bucket.
    const first = await firstRowIn(records, name);
    const version = first && versionsIn(first)[0];
    return version ? { name, createdMs: version.atMs, versioning: undefined, settings: {}, incarnations: null } : null;
  }

  /** Each request needs its bucket, so a record is parsed only when it has changed. */
  #parse(name: string, row: Row): Bucket | null {
    if (row.cells.size === 0) return null;
    let dots = "";
    // A dot is unique only in its partition, and a bucket can move.
    for (const [dot, { stamp }] of row.cells) dots += `${dot}@${stamp.hlc.ms} `;
    const cached = this.#parsed.get(name);
    if (cached?.dots === dots) return cached.bucket;
    const bucket = bucketIn(name, row);
    this.#parsed.set(
      name,
      { dots, bucket },
      storedIn(row).reduce((sum, { bytes }) => sum + bytes.length, BUCKET_BYTES),
    );
    return bucket;
  }

  /** Reads only the bucket's own record. Null for a bucket without that record, which has no settings. */
  async recorded(name: string): Promise<Bucket | null> {
    return NAME.test(name)
      ? this.#parse(name, await this.#storage.records.read({ bucket: name, key: BUCKET_KEY }))
      : null;
  }

  /** Like `find`, but a miss doesn't make all holders catch up. Callers without rights must not cause that. */
  async peek(name: string): Promise<Bucket | null> {
    return NAME.test(name) && !this.#storage.parts.replica.owners.destroyed.has(name) ? this.#load(name) : null;
  }

  async find(name: string): Promise<Bucket> {
    const key = { bucket: name, key: BUCKET_KEY };
    const bucket = NAME.test(name) && (await this.#storage.find("everywhere", key, () => this.#load(name)));
    if (!bucket)
      throw s3Error("NoSuchBucket", `there is no bucket ${JSON.stringify(name.slice(0, 80))}: create it first`, {
        BucketName: name,
      });
    return bucket;
  }

  /** The buckets that the caller may read. */
  async list({ caller }: HttpRequest): Promise<Listed[]> {
    const listed = (await this.#storage.router.atAll(this.#list)).flat().filter(({ name }) => caller.may("read", name));
    // Every shard that has objects of a bucket reports that bucket.
    listed.sort((a, b) => compareText(a.name, b.name) || a.createdMs - b.createdMs);
    return listed.filter(({ name }, at) => name !== listed[at - 1]?.name);
  }

  async #listAt({ storage: { records } }: Holder): Promise<Listed[]> {
    const listed: Listed[] = [];
    for (const name of await records.buckets()) {
      const bucket = NAME.test(name) && (await this.#load(name, records));
      if (bucket) listed.push({ name, createdMs: bucket.createdMs });
    }
    return listed;
  }

  /** An existing bucket is not an error, because rclone creates its bucket before each upload. Returns the existing bucket, unchanged. */
  async create(call: HttpRequest, name: string, settings: BucketSettings): Promise<Bucket | null> {
    if (!NAME.test(name) || FORBIDDEN_NAME.test(name))
      throw s3Error(
        "InvalidBucketName",
        "a bucket name must have 3 to 63 of a-z 0-9 . -, with a letter or digit at both ends and beside each dot, and must not be an IP address",
      );
    const existing = await this.#load(name);
    if (existing) return existing;
    if (await firstRowIn(this.#storage.records, name))
      throw s3Error("BucketAlreadyExists", `bucket ${name} has records that are not objects: choose another name`, {
        BucketName: name,
      });
    await this.#change(call, name, "s3.create-bucket", opsToCreate(this.#storage.newId(), settings));
    return null;
  }

  /** @param action names the change in the audit log */
  configure(
    call: HttpRequest,
    { name, incarnations }: Bucket,
    action: string,
    settings: BucketSettings,
  ): Promise<void> {
    const ops = incarnations ? opsToSet(incarnations, settings) : opsToCreate(this.#storage.newId(), settings);
    return this.#change(call, name, action, ops);
  }

  setVersioning(call: HttpRequest, { name }: Bucket, versioning: Versioning): Promise<void> {
    return this.#change(call, name, `s3.versioning-${versioning.toLowerCase()}`, [opToSetVersioning(versioning)]);
  }

  /** Also aborts the uploads in progress. */
  async remove(call: HttpRequest, { name }: Bucket): Promise<void> {
    const { records } = this.#storage;
    await Promise.all([records.meetReadLevel(name), this.#storage.catchUp("everywhere", { bucket: name, prefix: "" })]);
    for await (const { key, row } of records.scan(name, "")) {
      if (!key.startsWith(OWN_KEYS) && !hasOnlyAnnotations(row))
        throw s3Error("BucketNotEmpty", "delete the objects of the bucket first, with all their versions", {
          BucketName: name,
        });
      if (key !== BUCKET_KEY)
        await this.#storage.write(call, {
          change: { bucket: name, key, ops: REMOVE_ALL, seen: seenIn(row) },
          reach: "node",
        });
    }
    await this.#change(call, name, "s3.delete-bucket", REMOVE_ALL);
  }

  async #change(call: HttpRequest, bucket: string, action: string, ops: readonly PlainOp[]): Promise<void> {
    const expiry = ops === REMOVE_ALL ? {} : { life: null };
    // A full bucket must still accept lifecycle rules that empty it, and settings that restrict access to it.
    const ignoresQuota = action !== "s3.create-bucket";
    await this.#storage.write(call, {
      change: { bucket, key: BUCKET_KEY, ops, ...expiry },
      reach: "everywhere",
      ignoresQuota,
    });
    noteAct(this.#storage.parts, call, action, { bucket });
  }
}

/** The first record with client data, which excludes the gateway's own records and orphaned annotations. */
async function firstRowIn(records: Records, bucket: string): Promise<Row | null> {
  for (let after: string | undefined; ;) {
    const {
      rows: [first],
      next,
    } = await records.page(bucket, "", after, 1);
    if (first?.key.startsWith(OWN_KEYS)) return null;
    if (first && !hasOnlyAnnotations(first.row)) return first.row;
    if (!next) return null;
    after = next.key;
  }
}
