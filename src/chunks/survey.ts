import { type ReplicaApi, Unavailable } from "../replication/api.ts";
import type { RowKey } from "../storage/store.ts";
import type { World } from "../world/world.ts";
import { type Body, bodiesIn } from "./body.ts";

/** Small pages, because clients' requests wait while one is read. */
const PAGE = { prefix: "", limit: 250, maxBytes: 2 ** 20 };

export interface SurveyParts {
  readonly replica: Pick<ReplicaApi, "buckets" | "scan" | "readiness" | "owners">;
  readonly world: Pick<World, "timers">;
  readonly isStopped: () => boolean;
}

/** All records of this node that name chunks. It looks into every bucket, so that no list of buckets can be wrong. Rejects with
 *  Unavailable unless it has seen all records. */
export async function* survey(parts: SurveyParts): AsyncGenerator<{ key: RowKey; bodies: Body[] }> {
  const { replica, world } = parts;
  mustBeWhole(parts);
  for (const { bucket } of await replica.buckets()) {
    if (bucket.startsWith("$") || replica.owners.destroyed.has(bucket)) continue;
    for (let after: string | undefined; ; ) {
      const { rows, next } = await replica.scan({ bucket, ...PAGE, ...(after !== undefined && { after }) });
      for (const { key, row } of rows) {
        const bodies = bodiesIn(row);
        if (bodies.length > 0) yield { key: { bucket, key }, bodies };
      }
      await new Promise<void>((resume) => world.timers.soon(resume));
      mustBeWhole(parts);
      if (!next) break;
      after = next.key;
    }
  }
}

function mustBeWhole({ replica, isStopped }: SurveyParts): void {
  if (isStopped()) throw new Unavailable("stopping", "this node is shutting down");
  if (!replica.readiness.check(true).ready) throw new Unavailable("catching-up", "this node lacks records");
}
