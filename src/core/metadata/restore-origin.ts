import { z } from "zod";
import { clusterSchema, timeMs } from "./schemas.ts";

// Records the first step of a restore with homes, which the later steps must match. A restored cluster starts at
// the newest level, whatever level its backups have.

export const restoreOriginSchema = z.strictObject({
  /** The id of the cluster that made the backups. */
  cluster: clusterSchema.shape.id,
  /** The point in time. Null: the newest backup of each shard. */
  atMs: timeMs.nullable(),
});
export type RestoreOrigin = z.infer<typeof restoreOriginSchema>;
