import { problemOf } from "../../../db/api.ts";
import type { BufferedResponse } from "../../../runtime/env/env.ts";
import { Mutex } from "../../../storage/mutex.ts";
import { conditionsOf } from "../records/conditions.ts";
import type { Outcome } from "../records/object-changes.ts";
import { codeOf } from "../wire/errors.ts";
import { type Element, malformed, type Xml, xmlResponse } from "../wire/xml.ts";
import type { RequestContext } from "./request-context.ts";
import { change } from "./writes.ts";

// S3's DeleteObjects, with bounded concurrency. Each item succeeds or fails alone.

const DELETES_MAX = 1_000;
/** How many keys may wait for other nodes at the same time. */
const KEYS_AT_ONCE = 100;

/** One `Object` element of the request, and its result. */
interface Item {
  readonly named: { readonly Key: string; readonly VersionId: string | undefined };
  readonly conditions: Parameters<typeof conditionsOf>[0];
  deleted?: Xml;
  error?: Xml;
}

function itemOf(element: Element): Item {
  return {
    named: { Key: element.textOf("Key") ?? "", VersionId: element.textOf("VersionId") },
    conditions: {
      ifMatch: element.textOf("ETag"),
      size: element.textOf("Size"),
      modifiedMs: element.textOf("LastModifiedTime"),
    },
  };
}

export async function deleteObjects(exchange: RequestContext): Promise<BufferedResponse> {
  const { pause } = exchange.storage;
  const document = await exchange.payload().xml("Delete", pause);
  const elements = document.all("Object");
  if (elements.length < 1 || elements.length > DELETES_MAX) throw malformed(`name 1 to ${DELETES_MAX} objects`);
  const items = elements.map(itemOf);
  const keys = Map.groupBy(items, ({ named }) => named.Key).entries();
  // Each key starts in its own turn of the event loop, because its record may be large.
  const turns = new Mutex();
  const work = async (): Promise<void> => {
    for (const [key, keyItems] of keys) await turns.run(pause).then(() => deleteOfKey(exchange, key, keyItems));
  };
  await Promise.all(Array.from({ length: KEYS_AT_ONCE }, work));
  return xmlResponse("DeleteResult", {
    Deleted: document.textOf("Quiet") === "true" ? [] : items.flatMap(({ deleted }) => (deleted ? [deleted] : [])),
    Error: items.flatMap(({ error }) => (error ? [error] : [])),
  });
}

/** Deletes the items of one key. Items that name a version and have no conditions share one write. */
async function deleteOfKey(exchange: RequestContext, key: string, items: readonly Item[]): Promise<void> {
  const { objects, call, bucket } = exchange;
  const isShared = ({ named, conditions }: Item): boolean =>
    named.VersionId !== undefined && Object.values(conditions).every((value) => value === undefined);
  const shared = items.filter(isShared);
  const names = shared.flatMap(({ named }) => named.VersionId ?? []);
  if (shared.length > 0) await runAndRecord(shared, () => objects.removeVersions(call, { bucket, key }, names));
  for (const item of items.filter((other) => !isShared(other)))
    await runAndRecord([item], async () => [
      await change(exchange, { key, version: item.named.VersionId, conditions: conditionsOf(item.conditions) }),
    ]);
}

/** @param work returns an outcome for each item */
async function runAndRecord(items: readonly Item[], work: () => Promise<Outcome[]>): Promise<void> {
  try {
    const outcomes = await work();
    for (const [at, item] of items.entries()) {
      const { isMarker, version } = outcomes[at] as Outcome;
      item.deleted = { ...item.named, ...(isMarker && { DeleteMarker: true, DeleteMarkerVersionId: version }) };
    }
  } catch (error) {
    const problem = problemOf(error)?.problem;
    if (!problem) throw error;
    for (const item of items) item.error = { ...item.named, Code: codeOf(problem).code, Message: problem.detail };
  }
}
