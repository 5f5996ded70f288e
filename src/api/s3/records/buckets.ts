import { z } from "zod";
import { compareText } from "../../../core/kernel/bytes.ts";
import type { PlainOp, RoutedRows } from "../../../db/records/routed-rows.ts";
import { REMOVE_ALL, storedIn } from "../../../db/records/rows.ts";
import type { ShardOp } from "../../../db/router/shard-op.ts";
import { BUCKET_KEY, OWN_KEYS } from "../../../storage/blobs/manifest.ts";
import type { HttpRequest } from "../../listener/request.ts";
import { noteAct } from "../../listener/responses.ts";
import { s3Error } from "../wire/errors.ts";
import { codecOf, type Holder } from "./holder-ops.ts";
import { assign, versionsIn } from "./layout.ts";
import type { Versioning } from "./object-changes.ts";
import type { ObjectStorage } from "./object-storage.ts";

const NAME = /^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$/;
const NO_NAME = /\.\.|\.-|-\.|^\d+\.\d+\.\d+\.\d+$/;
const JSON_TYPE = "application/json";

export interface Bucket {
  readonly name: string;
  readonly createdMs: number;
  /** Undefined if versioning was never switched on. */
  readonly versioning: Versioning | undefined;
}

const listedSchema = z.object({ name: z.string(), createdMs: z.number() });
type Listed = z.infer<typeof listedSchema>;

/** A bucket of S3 is an ordinary bucket with one record about itself. So it can be made without the control plane, also in a cut. */
export class Buckets {
  readonly #storage: ObjectStorage;
  readonly #list: ShardOp<null, Listed[]>;

  constructor(storage: ObjectStorage) {
    this.#storage = storage;
    this.#list = storage.ops.define("buckets", "reads", codecOf(z.null(), z.array(listedSchema)), bucketsAt);
  }

  #here(name: string): Promise<Bucket | null> {
    return bucketIn(this.#storage.records, name);
  }

  async find(name: string): Promise<Bucket> {
    const key = { bucket: name, key: BUCKET_KEY };
    const bucket = NAME.test(name) && (await this.#storage.find("everywhere", key, () => this.#here(name)));
    if (!bucket)
      throw s3Error("NoSuchBucket", `there is no bucket ${JSON.stringify(name.slice(0, 80))}: create it first`, {
        BucketName: name,
      });
    return bucket;
  }

  /** Those that the caller may read. */
  async list({ caller }: HttpRequest): Promise<Listed[]> {
    const found = (await this.#storage.router.atAll(this.#list)).flat().filter(({ name }) => caller.may("read", name));
    // Each shard with objects names the bucket.
    found.sort((a, b) => compareText(a.name, b.name) || a.createdMs - b.createdMs);
    return found.filter(({ name }, at) => name !== found[at - 1]?.name);
  }

  /** A bucket that exists is no error: rclone creates its bucket before each upload. */
  async create(call: HttpRequest, name: string): Promise<void> {
    if (!NAME.test(name) || NO_NAME.test(name))
      throw s3Error(
        "InvalidBucketName",
        "a bucket's name has 3 to 63 of a-z 0-9 . -, with a letter or digit at both ends and beside each dot, and is no IP address",
      );
    if (await this.#here(name)) return;
    const [first] = (await this.#storage.records.page(name, "", undefined, 1)).rows;
    if (first && !first.key.startsWith(OWN_KEYS))
      throw s3Error("BucketAlreadyExists", `bucket ${name} has records that are no objects: choose another name`, {
        BucketName: name,
      });
    await this.#change(call, name, "s3.create-bucket", [assign(["layout"], 1, JSON_TYPE)]);
  }

  setVersioning(call: HttpRequest, { name }: Bucket, versioning: Versioning): Promise<void> {
    return this.#change(call, name, `s3.versioning-${versioning.toLowerCase()}`, [
      assign(["versioning"], versioning, JSON_TYPE),
    ]);
  }

  /** Also ends the uploads that are under way. */
  async remove(call: HttpRequest, { name }: Bucket): Promise<void> {
    const { records } = this.#storage;
    await Promise.all([records.meetReadLevel(name), this.#storage.catchUp("everywhere", { bucket: name, prefix: "" })]);
    for await (const { key } of records.scan(name, "")) {
      if (!key.startsWith(OWN_KEYS))
        throw s3Error("BucketNotEmpty", "delete the objects of the bucket first, with all their versions", {
          BucketName: name,
        });
      if (key !== BUCKET_KEY)
        await this.#storage.write(call, { change: { bucket: name, key, ops: REMOVE_ALL }, reach: "node" });
    }
    await this.#change(call, name, "s3.delete-bucket", REMOVE_ALL);
  }

  async #change(call: HttpRequest, bucket: string, what: string, ops: readonly PlainOp[]): Promise<void> {
    const life = ops === REMOVE_ALL ? {} : { life: null };
    await this.#storage.write(call, { change: { bucket, key: BUCKET_KEY, ops, ...life }, reach: "everywhere" });
    noteAct(this.#storage.parts, call, what, { bucket });
  }
}

async function bucketIn(records: Pick<RoutedRows, "read" | "page">, name: string): Promise<Bucket | null> {
  const values = storedIn(await records.read({ bucket: name, key: BUCKET_KEY }));
  if (values.length === 0) {
    // An object may have been written while another region deleted the bucket.
    const [first] = (await records.page(name, "", undefined, 1)).rows;
    const version = first && !first.key.startsWith(OWN_KEYS) ? versionsIn(first.row)[0] : undefined;
    return version ? { name, createdMs: version.atMs, versioning: undefined } : null;
  }
  const said = values.map(({ bytes }) => new TextDecoder().decode(bytes));
  // Of concurrent changes, the one that keeps more data counts.
  const versioning = (["Enabled", "Suspended"] as const).find((one) => said.includes(JSON.stringify(one)));
  return { name, versioning, createdMs: Math.min(...values.map(({ stamp }) => stamp.hlc.ms)) };
}

async function bucketsAt({ storage: { records } }: Holder): Promise<Listed[]> {
  const found: Listed[] = [];
  for (const name of await records.buckets()) {
    const bucket = NAME.test(name) && (await bucketIn(records, name));
    if (bucket) found.push({ name, createdMs: bucket.createdMs });
  }
  return found;
}
