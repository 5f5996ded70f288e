import { InputError } from "../../kernel/assert.ts";
import type { Context } from "../context.ts";
import type { Router } from "../router/router.ts";
import { ImportRouter } from "./import-router.ts";
import type { Summary } from "./import-tally.ts";
import { type Importer, type Line, mustHaveRoom, ShardImport } from "./shard-import.ts";
import { stateWithHomes } from "./shards.ts";

// Bulk import of a stream with one record per line. Refused lines are counted and reported; the others are written. With an idempotency
// key, each line is applied once.

export interface ImportRequest {
  /** Each list is processed before the next one is pulled, so a slow import slows its sender. */
  readonly lines: AsyncIterable<readonly Line[]> | Iterable<readonly Line[]>;
  /** If a file is sent in parts: how many of its lines come before these. */
  readonly linesBefore: number;
  /** In a dry run the result is the same, and nothing is written. */
  readonly isDryRun: boolean;
}

export async function importRecords(
  router: Router,
  context: Context,
  { lines, linesBefore, isDryRun }: ImportRequest,
): Promise<Summary> {
  const { caller } = context;
  caller.mustAnyRecord("write");
  // An invalid idempotency key fails the whole import.
  router.everywhere.idempotency.keyOf(context, caller.name, { bucket: "", key: "", ops: [] });
  const importer = importerFor(router, context, isDryRun);
  let isFirst = true;
  try {
    for await (const chunk of lines)
      for (const { number, bytes } of chunk) {
        if (isFirst && bytes) checkIsRecord(bytes);
        isFirst = false;
        await importer.take({ number: linesBefore + number, bytes });
        if (importer.failure) throw await importer.stopped();
      }
    await importer.finish();
  } finally {
    importer.close();
  }
  if (importer.failure) throw await importer.stopped();
  return importer.tally.summary();
}

/** With one shard there is nothing to route, and each line is parsed only once. */
function importerFor(router: Router, context: Context, isDryRun: boolean): Importer {
  const { everywhere } = router;
  if (stateWithHomes(everywhere)) return new ImportRouter(router, context, isDryRun);
  mustHaveRoom(everywhere);
  return new ShardImport(everywhere, context, isDryRun);
}

const OPEN_BRACKET = 0x5b;
const OPEN_BRACE = 0x7b;

/** Refuses a file that is one JSON text over many lines: otherwise each of its lines would be refused. */
function checkIsRecord(firstLine: Uint8Array): void {
  if (firstLine[0] === OPEN_BRACKET)
    throw new InputError(
      "not-lines",
      "this is one JSON array, not one record per line: use `starling import`, which accepts this format",
    );
  if (firstLine[0] === OPEN_BRACE && firstLine.length === 1)
    throw new InputError("not-lines", "a record spans several lines: use `starling import`, which accepts this format");
}
