// Derives the sizes of a node's caches, buffers and budgets from its memory limit.
//
// There are two rules:
//
// - Caches and buffers have their full size from 2 GiB on, and shrink in proportion below that. A full cache evicts,
//   and a full buffer makes its writer wait.
// - Budgets are shares of the usable heap. That is V8's limit, or what the memory leaves for the heap if that is less:
//   in a container of 256 MiB, V8 allows itself all 256. Work that exceeds a budget is refused.
//
// The plan for 256 MiB, of which 96 are the usable heap:
//
//    50 MiB  Node's binary and SQLite's, which Linux can drop and read again
//    52 MiB  an idle node
//    12 MiB  V8's young generation
//    14 MiB  caches: rows 8, sets 4, documents 1, responses 1
//     6 MiB  deferred rows
//    22 MiB  SQLite: the writer's pages 4, the readers' pages 4, the key filter 8, two memtables of 3
//    10 MiB  replication: the log's tail 2, the windows of two peers 1, pulls 4, snapshot pages 2, a backup's file 1
//    54 MiB  account of the work in progress, with the reserve for small requests
//    36 MiB  garbage that waits for a collection, and compiled code
//   -------
//   256 MiB
//
// Not in the sum are the caches of tokens, rules and scripts, the indexes of memberships, the Lua engine and the thread
// that writes files, because few nodes use them. SQL statements run in another process, which needs 54 MB besides its
// budget. Each shard has its own caches of sets and documents.
//
// These keep their size on every machine, because they bound one message, page or connection, and other programs rely
// on some of them: frames and unanswered requests of a link, batches of imports and of SQL tables, what one client may
// leave unread, and the control plane's state.

const MIB = 2 ** 20;

/** A smaller limit gets the same sizes as this one. */
export const MEMORY_BYTES_MIN: number = 256 * MIB;
/** From this limit on, the memory restricts nothing. */
export const AMPLE_MEMORY_BYTES: number = 2_048 * MIB;
/** V8's limit for old and young objects at `--max-old-space-size=256`. */
const SMALL_HEAP_BYTES = 352 * MIB;
/** The deferred rows have their full size in a heap of this size. */
const LARGE_HEAP_BYTES = 2_048 * MIB;
/** Every node with enough memory grants a request this much, whatever its heap. */
export const REQUEST_WEIGHT: number = 128 * MIB;
/** About `REQUEST_WEIGHT` divided by `SMALL_HEAP_BYTES`. */
const REQUESTS_SHARE_OF_HEAP = 0.36;

/** A weight is an estimate of bytes on the JavaScript heap. */
export interface MemorySizes {
  /** The default of `limits.cache_bytes`. */
  readonly rowCacheBytes: number;
  /** The JSON of large sets. */
  readonly setCacheBytes: number;
  /** The part of a value's real size that it counts in those two caches. It is less in a larger heap, so that the same
   *  cache holds more large sets there. */
  readonly cachedCellShare: number;
  /** The JSON of documents. */
  readonly documentCacheBytes: number;
  /** The responses that a retry with the same `Idempotency-Key` gets verbatim. */
  readonly responseCacheBytes: number;
  /** JWTs with verified signatures. The full size holds about 20,000 typical tokens. */
  readonly tokenCacheBytes: number;
  /** The expanded rules of users. */
  readonly ruleCacheBytes: number;
  /** The encoded responses of the Consul API. */
  readonly consulCacheBytes: number;
  /** The texts of Redis scripts. */
  readonly scriptCacheBytes: number;

  /** SQLite's pages for the writer of a large store. */
  readonly writerCacheBytes: number;
  /** The full size is enough for 8 million rows when the filter is built, and for growth to twice that. A larger store
   *  reads absent keys from its file. */
  readonly keyFilterBytes: number;
  /** The part of its full size that a memtable has. */
  readonly memtableShare: number;
  /** The part of their full number and size that deferred rows have. */
  readonly deferredShare: number;

  /** The newest log entries, from which pushes are sent. */
  readonly logTailBytes: number;
  /** Smaller, because a node has many shards. */
  readonly shardLogTailBytes: number;
  /** The most unacknowledged bytes for one peer. Higher: a high-latency link stays full. */
  readonly pushWindowBytes: number;
  /** Fetched entries that wait for their turn. Higher: more writers of one record are merged without fetching a page
   *  twice. */
  readonly pulledBytes: number;
  /** One response of a snapshot transfer. */
  readonly snapshotPageBytes: number;
  /** One file of a backup, before compression. Larger: fewer requests to the archive. */
  readonly backupFileBytes: number;

  /** The account, from which all work in progress draws (runtime/env/memory-account.ts). */
  readonly accountBytes: number;
  /** Room for small requests beyond the account. */
  readonly reserveBytes: number;
  /** What requests in progress cause besides their claims, as a part of those: connections, queues, and writes on their way to
   *  the disk. With ample memory, the heap has room for that. */
  readonly briefMargin: number;
  /** Room for lasting claims beyond the account. With ample memory, buffers outside the heap take nothing from the heap, so
   *  streams may fill two thirds of it. */
  readonly lastingExtraBytes: number;
  /** One request. */
  readonly requestWeight: number;
  /** One line of an import. */
  readonly lineWeight: number;
  /** The most stored rows that one step loads: a transaction, or a page. */
  readonly rowsWeight: number;
  /** A transaction takes no further jobs once it has written this much. The store copies these bytes many times. */
  readonly transactionBytes: number;
  /** The indexes of the sets that grant rights. */
  readonly membershipsBytes: number;
  /** The Lua engine, which runs one Redis script at a time. It is outside the heap, and can't exceed 64 MiB. */
  readonly scriptBytes: number;
  /** The documents in the main thread. */
  readonly localDocumentsBytes: number;
  /** By how much one call to a thread for documents may grow the process. */
  readonly documentCallBytes: number;
  /** All SQL statements together, sorting included. */
  readonly sqlBytes: number;
  /** The threads that write the chunks of files. A write mostly waits for syncs, which a disk can batch. Each thread takes 12 MB. */
  readonly blobWriters: number;
  /** The processes that may fill SQL tables at once. Without one, the node fills a table itself, which is slower. */
  readonly sqlCopiers: number;

  /** The most that a semi-space of V8's young generation may grow to. Null: only V8's own limit applies. */
  readonly semiSpaceBytes: number | null;
}

export interface MemoryLimit {
  readonly limitBytes: number;
  readonly source: "setting" | "cgroup" | "machine";
}

/** A node's memory limit, and what follows from it. */
export interface Memory extends MemoryLimit {
  readonly sizes: MemorySizes;
}

/** @param heapLimitBytes V8's limit for the JavaScript heap */
export function memorySizes(limitBytes: number, heapLimitBytes: number): MemorySizes {
  const memoryBytes = Math.max(MEMORY_BYTES_MIN, limitBytes);
  const isAmple = memoryBytes >= AMPLE_MEMORY_BYTES;
  const share = Math.min(1, memoryBytes / AMPLE_MEMORY_BYTES);
  const scaled = (fullMib: number): number => Math.floor(fullMib * MIB * share);
  const heapRoomBytes = isAmple ? Number.POSITIVE_INFINITY : Math.floor(memoryBytes / 2) - 32 * MIB;
  const heapBytes = Math.min(heapLimitBytes, heapRoomBytes);
  const ofHeap = (part: number): number => Math.floor(part * heapBytes);
  const grantedWeight = Math.min(REQUEST_WEIGHT, Math.floor(REQUESTS_SHARE_OF_HEAP * heapRoomBytes));
  const requestWeight = Math.max(grantedWeight, ofHeap(REQUESTS_SHARE_OF_HEAP));
  return {
    rowCacheBytes: scaled(64),
    setCacheBytes: scaled(32),
    cachedCellShare: Math.min(1, SMALL_HEAP_BYTES / heapBytes),
    documentCacheBytes: scaled(8),
    responseCacheBytes: scaled(8),
    tokenCacheBytes: scaled(16),
    ruleCacheBytes: scaled(32),
    consulCacheBytes: scaled(32),
    scriptCacheBytes: scaled(32),

    writerCacheBytes: scaled(32),
    keyFilterBytes: scaled(64),
    memtableShare: share,
    deferredShare: Math.min(1, heapBytes / LARGE_HEAP_BYTES),

    logTailBytes: scaled(16),
    shardLogTailBytes: scaled(1),
    pushWindowBytes: scaled(4),
    pulledBytes: scaled(32),
    snapshotPageBytes: scaled(8),
    backupFileBytes: scaled(8),

    // The heaviest request must fit together with its body.
    accountBytes: Math.floor(1.5 * requestWeight),
    reserveBytes: scaled(16),
    briefMargin: isAmple ? 0 : 1 / 2,
    lastingExtraBytes: isAmple ? Math.max(0, ofHeap(2 / 3) - requestWeight) : 0,
    requestWeight,
    lineWeight: requestWeight,
    rowsWeight: ofHeap(0.18),
    transactionBytes: scaled(8),
    membershipsBytes: ofHeap(1 / 8),
    scriptBytes: Math.min(48 * MIB, ofHeap(1 / 6)),
    localDocumentsBytes: ofHeap(1 / 8),
    documentCallBytes: Math.min(1_536 * MIB, heapRoomBytes),
    sqlBytes: scaled(256),
    blobWriters: Math.max(1, Math.floor(4 * share)),
    sqlCopiers: Math.floor(2 * share),

    semiSpaceBytes: isAmple ? null : scaled(32),
  };
}

/** For a simulation, which has no memory of its own. One request gets only what every node with ample memory grants. */
const SIMULATED_SIZES: MemorySizes = {
  ...memorySizes(AMPLE_MEMORY_BYTES, 4_096 * MIB),
  cachedCellShare: 0,
  requestWeight: REQUEST_WEIGHT,
  rowsWeight: Number.POSITIVE_INFINITY,
  localDocumentsBytes: Number.POSITIVE_INFINITY,
};

/** The sizes for an Env. Without a memory limit, they are those of a simulation. */
export function sizesOf(env?: { readonly memory?: Memory }): MemorySizes {
  return env?.memory?.sizes ?? SIMULATED_SIZES;
}
