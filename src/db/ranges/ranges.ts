import { homeOf } from "../../core/metadata/homes.ts";
import type { Context } from "../context.ts";
import type { Router } from "../router/router.ts";
import { type BucketCounts, countRecords, RULED_COUNT, serveBucketCounts } from "./bucket-counts.ts";
import { type BucketList, type BucketListRequest, listBuckets } from "./bucket-list.ts";
import { EXPORT_PAGE, type Export, type ExportRequest, exportRecords } from "./export.ts";
import { KEY_PAGE, type KeyPage, type ScanRequest, scan } from "./scan.ts";
import { stateWithHomes } from "./shards.ts";

/** Calls about all keys of a bucket or a prefix. Each shard does its part, and the node that took the call joins the results. */
export class Ranges {
  readonly #router: Router;

  constructor(router: Router) {
    this.#router = router;
    router.serve(KEY_PAGE);
    router.serve(RULED_COUNT);
    if (router.everywhere.placement) serveBucketCounts(router.placement);
    router.serve(EXPORT_PAGE);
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

  /** The buckets that the caller may read as a whole, with their settings and figures. */
  listBuckets(context: Context, request: BucketListRequest): Promise<BucketList> {
    return listBuckets(this.#router, context, request);
  }

  /** The records that the caller may read, as lines that `import` takes. */
  export(context: Context, request: ExportRequest): Promise<Export> {
    return exportRecords(this.#router, context, request);
  }
}
