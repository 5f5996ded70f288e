import type { ResponseOf } from "../../api/http/response-types.ts";
import type { Scope } from "../../cluster/backup/restore/restorer.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import type { NodeClient } from "../framework/http-client.ts";
import type { SealedLines } from "../framework/temporary.ts";
import { takesNames } from "../import/batch-request.ts";
import { lineBlocks } from "../import/lines.ts";
import { importBlocks } from "../import/stream.ts";
import { formatCount } from "../output/format.ts";
import { writeHeaders } from "../records/write-options.ts";
import type { CounterTarget, Written } from "./counters.ts";
import { catchUpWith, livingLines, requestPatiently } from "./live-cluster.ts";
import type { Changes } from "./plan.ts";

const ITEMS_AT_ONCE = 500;
/** A batch ends with the item that takes it beyond this size. */
const BATCH_CHARS = 2 ** 19;
/** How long reading back waits for what another restore wrote at other nodes. */
const READ_BACK_MS = 2_000;

/** Makes the changes of `restore --bucket` in the living cluster. Returns the keys of records whose counters don't show what was written.
 *  Throws a CliError if some changes are refused. */
export async function writeChanges(
  client: NodeClient,
  scope: Scope,
  { counts, deletions, lines, counterWrites, additions }: Changes,
  reason: string,
): Promise<readonly string[]> {
  const deletes = deletions.map((key) => JSON.stringify({ action: "delete", bucket: scope.bucket, key }));
  await sendItems(client, deletes, reason, "a record can't be deleted");
  await sendItems(client, additions.lines(), reason, "a version of an object can't be added");
  const plain = await importAll(client, lines, reason);
  const isNamed = !counterWrites.lines.isEmpty && (await takesNames(client, "restore"));
  const counters = isNamed
    ? await counterWrites.writeTo(targetOf(client, scope, reason))
    : await importAll(client, counterWrites.lines, reason);
  const refusedCount = plain.refusedCount + counters.refusedCount;
  if (refusedCount === 0) return counters.differing;
  const written = counts["bring back"] + counts["set back"] - refusedCount;
  throw new CliError(
    EXIT.failed,
    `${formatCount(refusedCount)} records were refused, ${formatCount(written)} are back, and ${formatCount(deletions.length)} were deleted. The first refusal: ${plain.firstRefusal ?? counters.firstRefusal}`,
  );
}

async function importAll(client: NodeClient, lines: SealedLines, reason: string): Promise<Written> {
  if (lines.isEmpty) return { refusedCount: 0, firstRefusal: null, differing: [] };
  const { refusedCount, refused } = await importBlocks(client, lineBlocks(lines.blocks()), { streams: 2, reason });
  return { refusedCount, firstRefusal: refused[0]?.reason ?? null, differing: [] };
}

function targetOf(client: NodeClient, { bucket, prefix }: Scope, reason: string): CounterTarget {
  const common = { ...writeHeaders({ reason }), "content-type": "application/x-ndjson" };
  return {
    async write(body, idempotencyKey) {
      const headers = { ...common, "idempotency-key": idempotencyKey };
      const response = await requestPatiently(client, "POST", "/v1/import", { body, headers });
      const { errors } = (await response.json()) as ResponseOf<"POST /v1/import">;
      return errors[0]?.detail ?? null;
    },
    async *read() {
      await catchUpWith(client, bucket, READ_BACK_MS);
      yield* livingLines(client, bucket, prefix);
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

async function* batchesOf(items: Iterable<string> | AsyncIterable<string>): AsyncGenerator<readonly string[]> {
  let [batch, chars]: [string[], number] = [[], 0];
  for await (const item of items) {
    batch.push(item);
    chars += item.length;
    if (batch.length < ITEMS_AT_ONCE && chars < BATCH_CHARS) continue;
    yield batch;
    [batch, chars] = [[], 0];
  }
  if (batch.length > 0) yield batch;
}
