import type { MemorySizes } from "../../../kernel/memory-sizes.ts";
import type { Config } from "../../../runtime/config/types.ts";

// The budgets of the row caches and logs of a node's replicas.

/** Divides a node's row cache and log space among its replicas. `everywhere` gets one half, and the shards share the other half. Without
 *  this, 16 shards would use 16 times what the settings allow. */
export class MemoryBudget {
  /** How many shards are open at this node. */
  shards = 0;
  readonly everywhere: Config;
  readonly ofShard: Config;

  constructor(config: Config, sizes: MemorySizes) {
    this.everywhere = portionOf(config, sizes, () => (this.shards === 0 ? 1 : 2));
    this.ofShard = portionOf(config, sizes, () => 2 * Math.max(1, this.shards));
  }
}

/** Reads each setting when it is needed, because a reload changes settings in place. */
function portionOf(config: Config, sizes: MemorySizes, parts: () => number): Config {
  const { limits, replication } = config;
  const divided = (whole: () => number): PropertyDescriptor => ({ get: () => Math.ceil(whole() / parts()) });
  return {
    ...config,
    limits: Object.create(limits, { cacheBytes: divided(() => limits.cacheBytes ?? sizes.rowCacheBytes) }),
    replication: Object.create(replication, {
      logMaxBytes: divided(() => replication.logMaxBytes),
      journalMaxBytes: divided(() => replication.journalMaxBytes),
    }),
  };
}
