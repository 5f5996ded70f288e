// Tables, streams and backups that take a part of the data for the whole (I17).

import type { Finder, Mutant } from "./mutant.ts";
import { inFile } from "./mutant.ts";

const materializer = inFile("src/db/sql/materializer.ts");
const tableFiles = inFile("src/db/sql/sqlite/table-files.ts");
const feed = inFile("src/db/changes/feed.ts");

const by = (file: string, named: RegExp): Finder => ({ tests: `test/${file}.test.ts`, named });
const byStreams = (named: RegExp): Finder => by("sim/scenarios/streams-during-catch-up", named);
const BY_HALF_A_BATCH = by("db/sql/queries", /rest of a batch/);
const BY_UNKNOWN_OWNER = by("replica/unknown-owners", /unknown owner/);

export const ofTheDerived: readonly Mutant[] = [
  materializer("derived-table-ignores-its-bound", by("sim/scenarios/tables", /a table forgets/), [
    "this.#hasAllOf([...seen, ...bound])",
    "this.#hasAllOf(seen)",
  ]),
  tableFiles("derived-table-file-without-bound-accepted", by("db/sql/table-files", /has no bound/), [
    "const FORMAT = 3;",
    "const FORMAT = 2;",
  ]),
  materializer("derived-table-serves-half-a-batch", BY_HALF_A_BATCH, [
    "this.#parts.replica.readiness.check(true).ready",
    "this.#parts.replica.readiness.check(false).ready",
  ]),
  feed("derived-feed-token-splits-a-batch", byStreams(/no token between/), [
    "mayContinue(this.#local, true)",
    "mayContinue(this.#local, false)",
  ]),
  inFile("src/cluster/placement/shards/held-shard.ts")(
    "derived-feed-stays-at-a-torn-holder",
    byStreams(/another holder/),
    ["return this.isWhole && this.replica.degradation", "return this.isReady && this.replica.degradation"],
  ),
  inFile("src/db/ranges/export.ts")("derived-export-checks-only-at-its-start", byStreams(/an export fails/), [
    "await mustBeReadable(local, true);",
    "",
  ]),
  inFile("src/db/mirror/row-feed.ts")("derived-mirror-feed-checks-only-at-its-start", byStreams(/feed of a mirror/), [
    "(await mayContinue(this.#local, false)) && ",
    "",
  ]),
  inFile("src/cluster/backup/create/backup.ts")(
    "derived-backup-checks-only-at-its-start",
    by("sim/scenarios/backups", /begins to receive snapshots/),
    ["const now = await this.#wholeMoment();", "const now = await this.#options.data.moment();"],
  ),
  inFile("src/replica/stability/stability.ts")("derived-stability-ignores-an-unknown-owner", BY_UNKNOWN_OWNER, [
    " || owners.mayBeMore()) return false;",
    ") return false;",
  ]),
];
