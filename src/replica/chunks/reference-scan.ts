import type { Env } from "../../runtime/env/env.ts";
import { type Body, BUCKET_KEY, bodiesIn, mayHaveBodies } from "../../storage/blobs/manifest.ts";
import type { RowKey } from "../../storage/store.ts";
import { type ReplicaApi, Unavailable } from "../api.ts";

// A scan for references to chunks. There are no reference counts, so only the records tell which chunks are needed.

/** Small pages, because clients' requests wait while one is read. */
const PAGE = { prefix: "", limit: 250, maxBytes: 2 ** 20 };

export interface SurveyParts {
  readonly replica: Pick<ReplicaApi, "buckets" | "read" | "scan" | "readiness" | "owners">;
  readonly env: Pick<Env, "timers">;
  readonly isStopped: () => boolean;
}

/** `all`: every bucket, so that no list of buckets can be wrong. Whoever deletes chunks needs this. `of-objects`: those that S3 shows. */
export type Buckets = "all" | "of-objects";

/** The records of this node that name chunks. Rejects with Unavailable unless it has seen all records of these buckets. */
export async function* scanReferences(
  parts: SurveyParts,
  buckets: Buckets = "all",
): AsyncGenerator<{ key: RowKey; bodies: Body[] }> {
  const { replica, env } = parts;
  mustBeWhole(parts);
  for (const { bucket } of await replica.buckets()) {
    if (bucket.startsWith("$") || replica.owners.destroyed.has(bucket)) continue;
    if (buckets === "of-objects" && !(await isOfObjects(parts, bucket))) continue;
    for (let after: string | undefined; ; ) {
      const { rows, next } = await replica.scan({ bucket, ...PAGE, ...(after !== undefined && { after }) });
      for (const { key, row } of rows) {
        const bodies = bodiesIn(row);
        if (bodies.length > 0) yield { key: { bucket, key }, bodies };
      }
      await new Promise<void>((resume) => env.timers.soon(resume));
      mustBeWhole(parts);
      if (!next) break;
      after = next.key;
    }
  }
}

/** A bucket lacks its own record if an object was written while another region deleted the bucket. */
async function isOfObjects(parts: SurveyParts, bucket: string): Promise<boolean> {
  const { replica, env } = parts;
  const [first] = (await replica.scan({ bucket, ...PAGE, limit: 1 })).rows;
  const { row } = await replica.read({ bucket, key: BUCKET_KEY });
  await new Promise<void>((resume) => env.timers.soon(resume));
  mustBeWhole(parts);
  return row.cells.size > 0 || (first !== undefined && mayHaveBodies(first.row));
}

function mustBeWhole({ replica, isStopped }: SurveyParts): void {
  if (isStopped()) throw new Unavailable("stopping", "this node is shutting down");
  if (!replica.readiness.check(true).ready) throw new Unavailable("catching-up", "this node lacks records");
}
