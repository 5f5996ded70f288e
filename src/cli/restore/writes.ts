import type { ResponseOf } from "../../api/http/response-types.ts";
import type { Scope } from "../../cluster/backup/restore/restorer.ts";
import { present } from "../../kernel/assert.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import type { NodeClient } from "../framework/http-client.ts";
import type { EncryptedLines } from "../framework/temporary.ts";
import { lineBlocks } from "../import/lines.ts";
import { importBlocks } from "../import/stream.ts";
import { formatCount } from "../output/format.ts";
import { writeHeaders } from "../records/write-options.ts";
import type { CounterTarget, Written } from "./counters.ts";
import type { ExportLine } from "./export-diff.ts";
import { catchUpWith, liveLines, requestWithRetries } from "./live-cluster.ts";
import { type Changes, KeySample } from "./plan.ts";

const ITEMS_AT_ONCE = 500;
/** The response to an import has the errors of at most this many lines. */
const LINES_TRIED_AT_ONCE = 100;
/** A batch ends with the item that takes it beyond this size. */
const BATCH_CHARS = 2 ** 19;
/** How long reading back waits for what another restore wrote at other nodes. */
const READ_BACK_MS = 2_000;

export const DELETES_NOTHING = "This restore would also delete records, so nothing is written";

export interface Outcome {
  /** The keys of records whose counters differ from what was written. */
  readonly differing: readonly string[];
  /** Names the records that were refused while the others were written; null if there are none. */
  readonly refusal: string | null;
}

/** A failure after which some of the changes may have been applied. */
export class PartlyWritten extends CliError {}

/** Applies the changes of `restore --bucket` to the live cluster. Throws a CliError if it writes nothing, or PartlyWritten. */
export async function writeChanges(
  client: NodeClient,
  scope: Scope,
  changes: Changes,
  reason: string,
): Promise<Outcome> {
  // A refused record can be restored later, but a deleted one may be in no backup.
  const predicted = changes.deletions.length > 0 ? await predictRefusals(client, scope.bucket, changes) : null;
  if (predicted) throw new CliError(EXIT.failed, `${predicted}. ${DELETES_NOTHING}`);
  return apply(client, scope, changes, reason).catch((error: unknown) => {
    throw error instanceof CliError ? new PartlyWritten(error.exitCode, error.lines) : error;
  });
}

async function apply(client: NodeClient, scope: Scope, changes: Changes, reason: string): Promise<Outcome> {
  const { counts, deletions, lines, counterWrites, additions } = changes;
  const deletes = deletions.map((key) => JSON.stringify({ action: "delete", bucket: scope.bucket, key }));
  await sendItems(client, deletes, reason, "a record can't be deleted");
  await sendItems(client, additions.lines(), reason, "a version of an object can't be added");
  const plain = await importAll(client, lines, reason);
  const counters = await counterWrites.writeTo(targetOf(client, scope, reason));
  const refusedCount = plain.refusedCount + counters.refusedCount;
  const { differing } = counters;
  if (refusedCount === 0) return { differing, refusal: null };
  const written = counts["bring back"] + counts["set back"] - refusedCount;
  const refused = new KeySample();
  for (const key of [...plain.refusedKeys, ...counters.refusedKeys]) refused.add(key);
  const refusal = `${formatCount(refusedCount)} records were refused (${refused}), ${formatCount(written)} are back, and ${formatCount(deletions.length)} were deleted. The first refusal: ${plain.firstRefusal ?? counters.firstRefusal}`;
  return { differing, refusal };
}

/** A schema may refuse records from the backup. If the bucket has a schema, this names the records that `writeChanges` would fail to write;
 *  null if none is known. */
export async function predictRefusals(
  client: NodeClient,
  bucket: string,
  { lines, counterWrites, deletions }: Changes,
): Promise<string | null> {
  const listed = await client.request("GET", "/v1/schemas", { allow: [403] });
  const { schemas } = (await listed.json()) as Partial<ResponseOf<"GET /v1/schemas">>;
  if (!schemas?.some((schema) => schema.bucket === bucket)) return null;
  const deleted = new Set(deletions);
  const refused = new KeySample();
  let first: string | undefined;
  for (const source of [lines, counterWrites.lines])
    for await (const batch of batchesOf(source.lines(), LINES_TRIED_AT_ONCE)) {
      const keys = batch.map((line) => (JSON.parse(line) as ExportLine).key);
      // A real restore first deletes a record of another type. A dry run can't, so it tries the line under a similar key instead.
      const tried = keys.map((key, at) => {
        const line = present(batch[at], "it has a key");
        const member = `"key":${JSON.stringify(key)}`;
        return deleted.has(key) ? line.replace(member, () => `${member.slice(0, -1)}~"`) : line;
      });
      const options = { body: tried.join("\n"), headers: { "content-type": "application/x-ndjson" } };
      const response = await requestWithRetries(client, "POST", "/v1/import?dryRun", options);
      for (const { line, slug, detail } of ((await response.json()) as ResponseOf<"POST /v1/import">).errors) {
        const key = present(keys[line - 1], "the line was sent");
        // A real restore sends the chunks before it writes.
        if (slug === "file-gone" || (deleted.has(key) && slug !== "invalid-record")) continue;
        refused.add(key);
        first ??= detail;
      }
    }
  return first === undefined
    ? null
    : `${formatCount(refused.count)} records of the backup would be refused (${refused}). The first refusal: ${first}`;
}

async function importAll(client: NodeClient, lines: EncryptedLines, reason: string): Promise<Written> {
  if (lines.isEmpty) return { refusedCount: 0, firstRefusal: null, refusedKeys: [], differing: [] };
  const { refusedCount, refused } = await importBlocks(client, lineBlocks(lines.blocks()), { streams: 2, reason });
  const refusedKeys = refused.flatMap(({ key }) => key ?? []);
  return { refusedCount, firstRefusal: refused[0]?.reason ?? null, refusedKeys, differing: [] };
}

function targetOf(client: NodeClient, { bucket, prefix }: Scope, reason: string): CounterTarget {
  const common = { ...writeHeaders({ reason }), "content-type": "application/x-ndjson" };
  return {
    async write(body, idempotencyKey) {
      const headers = { ...common, "idempotency-key": idempotencyKey };
      const response = await requestWithRetries(client, "POST", "/v1/import", { body, headers });
      const { errors } = (await response.json()) as ResponseOf<"POST /v1/import">;
      return errors[0]?.detail ?? null;
    },
    async *read() {
      await catchUpWith(client, bucket, READ_BACK_MS);
      yield* liveLines(client, bucket, prefix);
    },
  };
}

/** @param items the items of batches, as JSON */
async function sendItems(
  client: NodeClient,
  items: Iterable<string> | AsyncIterable<string>,
  reason: string,
  failure: string,
): Promise<void> {
  const headers = { ...writeHeaders({ reason }), "content-type": "application/json" };
  for await (const batch of batchesOf(items)) {
    const response = await client.request("POST", "/v1/batch", { body: `{"items":[${batch.join(",")}]}`, headers });
    const { results } = (await response.json()) as ResponseOf<"POST /v1/batch">;
    const refused = results.find(({ status }) => status >= 400 && status !== 404);
    if (refused) throw new CliError(EXIT.failed, `${failure}: ${refused.problem?.detail ?? refused.status}`);
  }
}

async function* batchesOf(
  items: Iterable<string> | AsyncIterable<string>,
  itemsMax = ITEMS_AT_ONCE,
): AsyncGenerator<readonly string[]> {
  let [batch, chars]: [string[], number] = [[], 0];
  for await (const item of items) {
    batch.push(item);
    chars += item.length;
    if (batch.length < itemsMax && chars < BATCH_CHARS) continue;
    yield batch;
    [batch, chars] = [[], 0];
  }
  if (batch.length > 0) yield batch;
}
