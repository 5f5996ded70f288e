import { z } from "zod";
import type { Row } from "../../../../crdt/index.ts";
import { type Level, problemOf, type Rows, type ShardOp } from "../../../db/api.ts";
import { toHex, utf8 } from "../../../kernel/bytes.ts";
import { BUCKET_KEY, OWN_KEYS } from "../../../storage/blobs/manifest.ts";
import type { RowKey } from "../../../storage/store.ts";
import type { S3Services } from "../operations/request-context.ts";
import { type Bucket, bucketIn } from "../records/bucket-record.ts";
import { codecOf, type Holder } from "../records/holder-ops.ts";
import { UPLOADS, unexpired } from "../records/layout.ts";
import { uploadIn } from "../records/uploads.ts";
import { s3Error } from "../wire/errors.ts";
import { abortOf, dueIn, hasCome, rulesFor, writtenMs } from "./due.ts";

const ALL: Level = { among: "owners", amount: "all" };
const SYNC_TIMEOUT_MS = 3_000;
/** A page is evaluated in one turn of the event loop, and its changes share commits. */
const PAGE_ROWS = 100;

export interface Pass {
  readonly holder: Holder;
  readonly bucket: Bucket;
  /** A lower bound on the true time when the pass began. */
  readonly sureMs: number;
  isStopped(): boolean;
}

/** Resolves to true if it has changed something. */
type Task = () => Promise<boolean>;

/** Applies a bucket's lifecycle rules to its records in one replica. Before it removes anything in a page, it syncs with each holder of
 *  these records and of the rules, since any holder may have withdrawn a rule or a tag (I15). */
export class BucketPass {
  readonly #services: S3Services;
  readonly #agreedDigest: ShardOp<string, string>;

  constructor(services: S3Services) {
    this.#services = services;
    this.#agreedDigest = services.storage.ops.define(
      "lifecycle",
      "reads",
      codecOf(z.string(), z.string()),
      async ({ storage }, bucket) => {
        const record = { bucket, key: BUCKET_KEY };
        await syncWithAllHolders(storage.records, [record]);
        return this.digestOf(bucketIn(bucket, await storage.records.read(record)));
      },
    );
  }

  /** A digest of all bucket settings that a pass depends on. */
  digestOf(bucket: Bucket | null): string {
    const text = JSON.stringify([bucket?.versioning, bucket?.settings.lifecycle]);
    return toHex(this.#services.storage.parts.env.sha256(utf8(text)));
  }

  /** Rejects if something that is due remains. */
  async run(pass: Pass): Promise<void> {
    const { records, pause, parts } = pass.holder.storage;
    const { name } = pass.bucket;
    let changed = 0;
    let refusal: unknown;
    const runTask = async (task: Task): Promise<void> => {
      try {
        if (await task()) changed += 1;
      } catch (error) {
        if (!problemOf(error)) throw error;
        // One failing key must not block the keys after it.
        refusal = error;
      }
    };
    try {
      for (let after: string | undefined; !pass.isStopped(); await pause()) {
        const { rows, next } = await records.page(name, "", after, PAGE_ROWS);
        const tasks = (await Promise.all(rows.map(({ key, row }) => this.#taskFor(pass, key, row)))).filter(
          (task) => task !== null,
        );
        if (tasks.length > 0) await Promise.all([syncWithAllHolders(records, null), this.#mustBeInForce(pass.bucket)]);
        await Promise.all(tasks.map(runTask));
        if (!next) break;
        after = next.key;
      }
    } finally {
      if (changed > 0) parts.env.log.info("s3.lifecycle-applied", { bucket: name, changed });
    }
    if (refusal) throw refusal;
  }

  async #mustBeInForce(bucket: Bucket): Promise<void> {
    const record = { bucket: bucket.name, key: BUCKET_KEY };
    if (
      (await this.#services.storage.router.atRecord(record, this.#agreedDigest, bucket.name)) !== this.digestOf(bucket)
    )
      throw s3Error("SlowDown", "the rules have changed");
  }

  /** Null if nothing is due. */
  async #taskFor(
    { holder, bucket: { name: bucket, settings, versioning }, sureMs }: Pass,
    key: string,
    row: Row,
  ): Promise<Task | null> {
    const all = settings.lifecycle ?? [];
    if (key.startsWith(OWN_KEYS)) {
      const upload = key.startsWith(UPLOADS) && uploadIn(row);
      if (
        !upload ||
        !hasCome(abortOf(rulesFor(all, upload.key), writtenMs(upload.atMs, [...row.cells.values()])), sureMs)
      )
        return null;
      return () => this.#services.uploads.abort(null, bucket, upload).then(() => true);
    }
    const rules = rulesFor(all, key);
    const versions = rules.length === 0 ? [] : unexpired(await holder.storage.versions.in(row), sureMs);
    return (
      dueIn(rules, versions, versioning, sureMs) &&
      (() => holder.objects.expire({ bucket, key, rules, versioning, sureMs }))
    );
  }
}

async function syncWithAllHolders(records: Rows, keys: readonly RowKey[] | null): Promise<void> {
  const missing = await records.join(ALL, keys, SYNC_TIMEOUT_MS);
  if (missing.length > 0) throw s3Error("SlowDown", `${missing.join(", ")} can't be reached`);
}
