import type { Subject } from "../way.ts";
import { BATCH_PART, batchInHomes } from "./batch.ts";
import { handlerOf } from "./parts.ts";
import { getReceiptOfShards } from "./receipts.ts";

/** Calls about many records. Each shard does its part, and the node that took the call joins the answers. */
export const RECORDS: Subject = {
  ways: () => ({
    "post /v1/batch": batchInHomes,
    "get /v1/receipts/{id}": getReceiptOfShards,
  }),
  handlers: (api) => ({
    ...handlerOf(api, BATCH_PART),
  }),
};
