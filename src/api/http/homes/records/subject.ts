import { IMPORT_PART, IMPORT_TRIAL, importInHomes, importPart } from "../../../../db/ranges/import-router.ts";
import type { Subject } from "../way.ts";
import { BATCH_PART, batchInHomes } from "./batch.ts";
import { handlerOf } from "./parts.ts";
import { getReceiptOfShards } from "./receipts.ts";

/** Calls about many records. Each shard does its part, and the node that took the call joins the answers. */
export const RECORDS: Subject = {
  ways(calls) {
    return {
      "post /v1/batch": batchInHomes,
      "get /v1/receipts/{id}": getReceiptOfShards,
      "post /v1/import": (_, { call }) => importInHomes(calls, call),
    };
  },
  handlers: (api) => ({
    ...handlerOf(api, BATCH_PART),
    [IMPORT_PART]: (call) => importPart(api, call),
    [IMPORT_TRIAL]: (call) => importPart(api, call),
  }),
};
