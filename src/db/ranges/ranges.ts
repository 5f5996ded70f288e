import { homeOf } from "../../core/metadata/homes.ts";
import type { Context } from "../context.ts";
import type { Router } from "../router/router.ts";
import type { Deletion } from "../shard/deletions/deletions.ts";
import type { DeletionScope } from "../shard/deletions/scope.ts";
import { type BucketCounts, countBucket, countRecords, RULED_COUNT, serveBucketCounts } from "./bucket-counts.ts";
import { type BucketList, type BucketListRequest, listBuckets } from "./bucket-list.ts";
import { EXPORT_PAGE, type Export, type ExportRequest, exportRecords } from "./export.ts";
import { type ImportRequest, importRecords } from "./import.ts";
import { IMPORT_PART, IMPORT_TRIAL } from "./import-router.ts";
import type { Summary } from "./import-tally.ts";
import { DELETION_PROGRESS, DELETION_START, DELETION_TRIAL, RangeDeletes } from "./range-delete.ts";
import { KEY_PAGE, type KeyPage, type ScanRequest, scan } from "./scan.ts";
import { stateWithHomes } from "./shards.ts";

/** Operations on all keys of a bucket or a prefix. Each shard does its part, and the node that received the request joins the results. */
export class Ranges {
  readonly #router: Router;
  readonly #deletes: RangeDeletes;

  constructor(router: Router) {
    this.#router = router;
    this.#deletes = new RangeDeletes(router);
    router.serve(KEY_PAGE);
    router.serve(RULED_COUNT);
    if (router.everywhere.placement) serveBucketCounts(router.placement);
    router.serve(EXPORT_PAGE);
    router.serve(DELETION_TRIAL);
    router.serve(DELETION_START);
    router.serve(DELETION_PROGRESS);
    router.serve(IMPORT_PART);
    router.serve(IMPORT_TRIAL);
  }

  /** False if a call about this bucket needs only the data that every node holds.
   *  @param bucket null for a call about all buckets */
  needsHomes(bucket: string | null): boolean {
    const state = stateWithHomes(this.#router.everywhere);
    return state !== null && (bucket === null || Boolean(homeOf(state, bucket)));
  }

  /** One page of the keys that the caller may read. */
  scan(context: Context, request: ScanRequest): Promise<KeyPage> {
    return scan(this.#router, context, request);
  }

  /** The number of records that the caller may read, for each bucket that has some. */
  countRecords(context: Context): Promise<BucketCounts> {
    return countRecords(this.#router, context);
  }

  /** The number of records of one bucket that the caller may read. Rejects if one of the bucket's shards doesn't respond. */
  countBucket(context: Context, bucket: string): Promise<number> {
    return countBucket(this.#router, context, bucket);
  }

  /** The buckets that the caller may read as a whole, with their settings and figures. */
  listBuckets(context: Context, request: BucketListRequest): Promise<BucketList> {
    return listBuckets(this.#router, context, request);
  }

  /** The records that the caller may read, as lines that `import` takes. */
  export(context: Context, request: ExportRequest): Promise<Export> {
    return exportRecords(this.#router, context, request);
  }

  /** Begins to delete these keys, and resolves once each shard has begun. */
  delete(context: Context, scope: DeletionScope): Promise<Deletion> {
    return this.#deletes.begin(context, scope);
  }

  /** The number of records that `delete` would remove. */
  countToDelete(context: Context, scope: DeletionScope): Promise<number> {
    return this.#deletes.count(context, scope);
  }

  /** The progress of a deletion. Null if there is none that the caller may see. */
  deletion(context: Context, id: string): Promise<Deletion | null> {
    return this.#deletes.show(context, id);
  }

  /** Stops a deletion. Null if there is none that the caller may stop. Throws 409 `not-cancellable` if it has ended. */
  cancelDeletion(context: Context, id: string): Promise<Deletion | null> {
    return this.#deletes.cancel(context, id);
  }

  /** Writes one record per line. If the import stops, its error says how many records were written; these are not rolled back. */
  import(context: Context, request: ImportRequest): Promise<Summary> {
    return importRecords(this.#router, context, request);
  }
}
