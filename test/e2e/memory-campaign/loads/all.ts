import type { BackgroundLoad, ClientLoad } from "../load.ts";
import { backups, expiry, kills, moves, prefixDeletes, repair, restarts } from "./background.ts";
import { documents } from "./documents.ts";
import { pubsub, redis, scripts } from "./redis.ts";
import { batches, files, records, s3 } from "./requests.ts";
import { liveQueries, postgres, sql } from "./sql.ts";
import { exportsAndListings, feeds } from "./streams.ts";

export const CLIENT_LOADS: Readonly<Record<string, ClientLoad>> = {
  records,
  batches,
  feeds,
  exports: exportsAndListings,
  files,
  s3,
  redis,
  scripts,
  pubsub,
  sql,
  "live-queries": liveQueries,
  postgres,
  documents,
};

export const BACKGROUND_LOADS: Readonly<Record<string, BackgroundLoad>> = {
  expiry,
  "prefix-deletes": prefixDeletes,
  restarts,
  kills,
  repair,
  moves,
  backups,
};
