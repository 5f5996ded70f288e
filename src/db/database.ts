import { Changes } from "./changes/changes.ts";
import { Conflicts } from "./conflicts/conflicts.ts";
import type { DatabaseDeps } from "./deps.ts";
import { Documents } from "./documents/documents.ts";
import { openEverywhere } from "./local-shard.ts";
import { serveRowFeeds } from "./mirror/row-feed-rpc.ts";
import type { ChunkerEnv } from "./objects/chunker.ts";
import { ObjectBodies } from "./objects/object-bodies.ts";
import { Drops } from "./ranges/drops.ts";
import { InvalidRecords } from "./ranges/invalid-records.ts";
import { Ranges } from "./ranges/ranges.ts";
import { namesUnder } from "./ranges/scan.ts";
import { Files } from "./records/files.ts";
import { Locks } from "./records/locks.ts";
import { Records } from "./records/records.ts";
import { Router } from "./router/router.ts";
import { RoutedRows } from "./rows/routed-rows.ts";

/** The database interface that all protocols use. Each call takes a `Context`, finds the shards of its keys, and runs there. Callers
 *  needn't know whether a bucket has a home. */
export interface Database {
  /** Calls that name their keys. */
  readonly records: Records;
  /** Calls about all keys of a bucket or a prefix. */
  readonly ranges: Ranges;
  readonly drops: Drops;
  readonly conflicts: Conflicts;
  readonly invalidRecords: InvalidRecords;
  readonly changes: Changes;
  readonly documents: Documents;
  readonly files: Files;
  /** The chunks of files and of S3's objects. */
  readonly bodies: ObjectBodies;
  readonly locks: Locks;
  /** For protocols that lay out their own data in records, and need each concurrent value. */
  readonly rows: RoutedRows;
  /** Runs a protocol's own operations at the holders of shards. */
  readonly router: Router;
}

export function openDatabase(deps: DatabaseDeps, chunkerEnv: ChunkerEnv): Database {
  const router: Router = new Router(openEverywhere(deps, (...lookup) => namesUnder(router, ...lookup)));
  serveRowFeeds(router);
  const records = new Records(router);
  const bodies = new ObjectBodies(router, chunkerEnv);
  return {
    records,
    files: new Files(router, records, bodies),
    bodies,
    ranges: new Ranges(router),
    drops: new Drops(router.everywhere),
    conflicts: new Conflicts(router),
    invalidRecords: new InvalidRecords(router),
    changes: new Changes(router),
    documents: new Documents(router),
    locks: new Locks(router),
    rows: new RoutedRows(router),
    router,
  };
}
