import {
  DELETION_PROGRESS,
  DELETION_START,
  DELETION_TRIAL,
  SpreadDeletions,
} from "../../../../db/ranges/range-delete.ts";
import type { Subject } from "../way.ts";
import { BATCH_PART, batchInHomes } from "./batch.ts";
import { IMPORT_PART, IMPORT_TRIAL, importInHomes, importPart } from "./import.ts";
import { handlerOf } from "./parts.ts";
import { getReceiptOfShards } from "./receipts.ts";

/** Calls about many records. Each shard does its part, and the node that took the call joins the answers. */
export const RECORDS: Subject = {
  ways(calls) {
    const deletions = new SpreadDeletions(calls);
    return {
      "post /v1/batch": batchInHomes,
      "get /v1/receipts/{id}": getReceiptOfShards,
      "post /v1/import": (_, { call }) => importInHomes(calls, call),
      "delete /v1/kv/{bucket}": (_, asked) => deletions.begin(asked),
      "get /v1/operations/{id}": (_, asked) => deletions.show(asked),
      "delete /v1/operations/{id}": (_, asked) => deletions.cancel(asked),
    };
  },
  handlers: (api) => ({
    ...handlerOf(api, BATCH_PART),
    ...handlerOf(api, DELETION_TRIAL),
    ...handlerOf(api, DELETION_START),
    ...handlerOf(api, DELETION_PROGRESS),
    [IMPORT_PART]: (call) => importPart(api, call),
    [IMPORT_TRIAL]: (call) => importPart(api, call),
  }),
};
