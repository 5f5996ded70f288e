import { homeOf } from "../../core/metadata/homes.ts";
import type { Context } from "../context.ts";
import type { Router } from "../router/router.ts";
import { KEY_PAGE, type KeyPage, type ScanRequest, scan } from "./scan.ts";
import { stateWithHomes } from "./shards.ts";

/** Calls about all keys of a bucket or a prefix. Each shard does its part, and the node that took the call joins the results. */
export class Ranges {
  readonly #router: Router;

  constructor(router: Router) {
    this.#router = router;
    router.serve(KEY_PAGE);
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
}
