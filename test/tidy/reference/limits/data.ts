import * as atomicGroup from "../../../../crdt/atomic-group.ts";
import * as awards from "../../../../crdt/awards.ts";
import * as crdtEntry from "../../../../crdt/entry.ts";
import * as exactRemoval from "../../../../crdt/exact-removal.ts";
import * as crdtPath from "../../../../crdt/path.ts";
import * as expiredValues from "../../../../crdt/ttl/expired-values.ts";
import * as bucketsSettings from "../../../../src/api/http/buckets/settings.ts";
import * as attempts from "../../../../src/client/attempts.ts";
import * as transport from "../../../../src/client/transport.ts";
import * as balancerInputs from "../../../../src/cluster/placement/balancer/inputs.ts";
import * as balancerSchedule from "../../../../src/cluster/placement/balancer/schedule.ts";
import * as bucketMoves from "../../../../src/cluster/placement/migration/bucket-moves.ts";
import * as fieldProvenance from "../../../../src/core/conflicts/field-provenance.ts";
import * as jsonText from "../../../../src/core/conflicts/json-text.ts";
import * as metadataCommands from "../../../../src/core/metadata/commands.ts";
import * as drops from "../../../../src/core/metadata/drops.ts";
import * as homes from "../../../../src/core/metadata/homes.ts";
import * as moves from "../../../../src/core/metadata/moves.ts";
import * as metadataSchemas from "../../../../src/core/metadata/schemas.ts";
import * as homeFeeds from "../../../../src/db/changes/home-feeds.ts";
import * as mergedFeed from "../../../../src/db/changes/merged-feed.ts";
import * as readers from "../../../../src/db/changes/readers.ts";
import * as fieldCounts from "../../../../src/db/conflicts/field-counts.ts";
import * as conflictListing from "../../../../src/db/conflicts/listing.ts";
import * as levels from "../../../../src/db/consistency/levels.ts";
import * as readiness from "../../../../src/db/consistency/readiness.ts";
import * as consistencySession from "../../../../src/db/consistency/session.ts";
import * as staleness from "../../../../src/db/consistency/staleness.ts";
import * as writeOrder from "../../../../src/db/consistency/write-order.ts";
import * as dbContext from "../../../../src/db/context.ts";
import * as eventQueue from "../../../../src/db/event-queue.ts";
import * as recordsBatch from "../../../../src/db/records/batch.ts";
import * as deviceMarks from "../../../../src/db/records/device-marks.ts";
import * as editNames from "../../../../src/db/records/edits/names.ts";
import * as logWalk from "../../../../src/db/records/log-walk.ts";
import * as requestBudget from "../../../../src/db/request-budget.ts";
import * as requestLimits from "../../../../src/db/request-limits.ts";
import * as deletions from "../../../../src/db/shard/deletions/deletions.ts";
import * as jobRecord from "../../../../src/db/shard/deletions/job-record.ts";
import * as deletionScope from "../../../../src/db/shard/deletions/scope.ts";
import * as tokensFeeds from "../../../../src/db/tokens/feeds.ts";
import * as tokensSessions from "../../../../src/db/tokens/sessions.ts";
import * as tokensSigner from "../../../../src/db/tokens/signer.ts";
import * as valuesJson from "../../../../src/db/values/json.ts";
import * as ttl from "../../../../src/db/values/ttl.ts";
import * as memorySizes from "../../../../src/kernel/memory-sizes.ts";
import * as hold from "../../../../src/replica/escrow/hold.ts";
import * as shareDemand from "../../../../src/replica/escrow/share-demand.ts";
import * as shareExchange from "../../../../src/replica/escrow/share-exchange.ts";
import * as shareTransfers from "../../../../src/replica/escrow/share-transfers.ts";
import * as journalRetention from "../../../../src/replica/gc/journal-retention.ts";
import * as receiptGc from "../../../../src/replica/gc/receipt-gc.ts";
import * as receipts from "../../../../src/replica/idempotency/receipts.ts";
import * as secondReplica from "../../../../src/replica/peers/second-replica.ts";
import * as cellWeight from "../../../../src/replica/rows/cell-weight.ts";
import * as writeJobs from "../../../../src/replica/write/jobs.ts";
import * as arrivingRequests from "../../../../src/runtime/env/real/arriving-requests.ts";
import { bytes, count, days, hours, millis, minutes, percent, seconds } from "./format.ts";
import type { Section } from "./section.ts";
import { defaultOf, shareOfHeap } from "./values.ts";

export const DATA: readonly Section[] = [
  {
    heading: "Writing records",
    rows: [
      [
        "writes in an atomic batch",
        `${count(atomicGroup.MAX_GROUP)}; each ${count(writeJobs.REMOVES_PER_ITEM)} replaced or removed values count as one more write`,
      ],
      ["shards in an atomic batch", "1", "400 `apart`"],
      [
        "time for which a 404 says who deleted a record",
        hours(defaultOf("replication.history")),
        "`replication.history`",
      ],
      [
        "`Starling-Context` that survives a move",
        `ids and counts that fit into ${count(tokensSigner.MAX_TOKEN_CHARS)} characters`,
        "400 `bad-context`",
      ],
      ["deletes of counters remembered in one record", count(exactRemoval.TOMBSTONES_MAX)],
      ["unfinished deletion jobs in a shard", count(deletions.JOBS_MAX), "503 `too-many-operations`"],
      ["deletion jobs that work on a shard at a time", `${count(deletions.SWEEPS_MAX)}; the others wait`],
      ["time for which a finished deletion job is reported", hours(jobRecord.KEPT_MS), "404 `not-found`"],
      ["position of the segment in a deletion", count(deletionScope.SEGMENT_MAX), "400 `bad-parameter`"],
      ["size of an import with a digest", "one request body", "`limits.body_bytes`"],
    ],
  },
  {
    heading: "Memory of requests",
    before: `A node estimates the memory that a request will take, and refuses the request before it builds anything that doesn't fit. All items of a batch share one limit.
On this page, *the heap* is V8's limit, or less on a node whose [memory limit](../operate/sizing.md) is below ${bytes(memorySizes.AMPLE_MEMORY_BYTES)}: at most half of the
memory minus 32 MiB.`,
    rows: [
      [
        "memory of one request",
        `${percent(shareOfHeap("requestWeight"))} of the heap; at least ${bytes(memorySizes.REQUEST_WEIGHT)} with a memory limit of 776 MiB or more; at least ${count(requestLimits.WEIGHT_PER_BODY_BYTE)} times \`limits.body_bytes\` if you raise that`,
        "413 `body-too-large`",
      ],
      [
        "memory of all requests at a node, with their bodies",
        "what other work leaves of the node's account",
        "503 `overloaded`; an import waits up to 13 s",
      ],
      [
        "requests for records that run at a node",
        `${count(requestBudget.GRANTED_REQUESTS)}, and one more for each ${bytes(requestBudget.RUNNING_BYTES)} that are free in the account`,
        "503 `overloaded`",
      ],
      ["time for which a listing waits behind others", seconds(requestBudget.READ_QUEUE_MS), "503 `overloaded`"],
      ["memory of one line of an import", "as much as one request", "`line-too-large`"],
      [
        "memory of a request whose body is still arriving",
        `${bytes(arrivingRequests.REQUEST_BYTES)} besides the body; ${bytes(arrivingRequests.LARGE_REQUEST_BYTES)} if that is large or of unknown size`,
        "503 `overloaded`; the connection is closed if the body doesn't end soon",
      ],
      [
        "memory of the stored records that an atomic batch changes, if there are several",
        `${percent(shareOfHeap("rowsWeight"))} of the heap: 175,000 values with \`--max-old-space-size=256\`, and 48,000 with a memory limit of 256 MiB`,
        "413 `body-too-large`",
      ],
      [
        "old values that are loaded for a record's history, for its explanation, or for the base of a conflict",
        `${percent(logWalk.OLD_VALUES_SHARE)} of the node's account`,
        'older writes are left out; a history has `end: "too-large"`',
      ],
      ["nesting of JSON", `${count(valuesJson.MAX_JSON_DEPTH)} levels`, "400 `too-deep`"],
      ["fields that a merge patch changes", count(defaultOf("limits.ops_per_request")), "`limits.ops_per_request`"],
      ["set elements named for one record", count(crdtEntry.MAX_ADDS), "413 `too-many-ops`"],
      [
        "values in the response to a batch",
        `${bytes(recordsBatch.BATCH_VALUE_BYTES)}, plus one value`,
        "`answer-too-large` for further gets",
      ],
    ],
    after: `${bytes(memorySizes.REQUEST_WEIGHT)} are enough for about one of these:

- 16 MiB of strings, or of documents that have the same fields
- 200,000 set elements
- 80,000 operations, or 95,000 fields in a line of an import
- 1.8 million objects or lists, or 750,000 fields with different names

Long field names count again for each value below them. To import a larger record from an export, give the node more memory. While other requests fill the
memory, a batch may return 503 \`overloaded\` for single gets, and omit the new values of its operations.

A stored set or map takes about ${count(cellWeight.CELL_BYTES)} bytes of memory for each value. If the records of a plain batch don't fit into the free memory, the node writes them in several
transactions. If the changed records don't fit either, the remaining items get 503 \`overloaded\`. A page of a listing ends early if its records are large. Give all
nodes the same heap: each replica must load the records of an atomic batch together.

Expiry, catching up, repair, moves and garbage collection load records in steps that fit into the free memory. The smallest step is one record. For repair and
snapshots, it is the records of one leaf, of which a replica has 65,536.`,
  },
  {
    heading: "Expiring records",
    rows: [
      ["TTL", `${millis(ttl.TTL_MS_MIN)} to ${days(ttl.TTL_MS_MAX)}`, "`?ttl`"],
      [
        "default TTL of a bucket",
        `${seconds(bucketsSettings.BUCKET_TTL_MS_MIN)} to ${days(ttl.TTL_MS_MAX)}`,
        "`bad-ttl`",
      ],
      [
        "wait for an unreachable member before expired records are removed",
        hours(defaultOf("replication.history")),
        "`replication.history`",
      ],
      [
        "expired lifetimes kept in one record",
        `the first, then ${count(expiredValues.RECEIVED_LIFETIMES_MAX)} and ${count(expiredValues.WAITING_LIFETIMES_MAX - 1)}, with ${bytes(expiredValues.WAITING_BYTES_MAX)} for each group`,
        "503 `catching-up`",
      ],
    ],
  },
  {
    heading: "Retrying writes",
    rows: [
      ["time in which a retry is applied once", hours(receipts.REPEAT_MS), "`Idempotency-Key`"],
      ["time for which the client library retries", hours(transport.REPEAT_MS), "`OutcomeUnknownError`"],
      ["time for which nodes remember a request while a member is unreachable", days(receiptGc.KEEP_MS)],
      ["space for a remembered request", "about 200 bytes"],
      ["your own keys whose age the client library remembers", count(attempts.KEYS_MAX), "`idempotencyKey`"],
    ],
  },
  {
    heading: "Consistency",
    rows: [
      ["wait for a level", `${millis(levels.LEVEL_MS)} by default`, "`timeoutMs`; 504 `level-not-met`"],
      ["wait for a second node at `w=auto`", millis(secondReplica.AUTO_MS)],
      [
        "wait for a session on a read",
        `${millis(consistencySession.SESSION_MS)} by default, at most ${count(dbContext.TIMEOUT_MS_MAX)}`,
        "`timeoutMs`; 504 `session-not-met`",
      ],
      [
        "wait for a session on a write",
        `${millis(writeOrder.WRITE_ORDER_MS)}; ${seconds(writeOrder.WRITE_ORDER_AT_START_MS)} at a node that has just started`,
      ],
      [
        "wait for a staleness bound",
        `${millis(staleness.BOUND_MS)} by default`,
        "`timeoutMs`; 504 `staleness-not-met`",
      ],
      [
        "session tokens in a request; in a response",
        `${count(tokensSessions.MAX_SESSIONS)}; ${count(consistencySession.RESPONSE_SESSIONS_MAX)}`,
        "`Starling-Session`",
      ],
      [
        "length of a session token",
        `${count(tokensSigner.MAX_TOKEN_CHARS)} characters`,
        "`Starling-Session-Omitted: too-large`",
      ],
      ["wait at a node that is catching up", seconds(readiness.WAIT_MS), "503 `catching-up`"],
      ["clock error before writes are marked as suspect", millis(defaultOf("clock.max_drift")), "`clock.max_drift`"],
    ],
  },
  {
    heading: "Change feed",
    rows: [
      [
        "time in which you can resume without a snapshot",
        hours(defaultOf("replication.history")),
        "`replication.history`",
      ],
      ["heartbeat interval", seconds(eventQueue.HEARTBEAT_MS)],
      ["length of a feed token", `${count(tokensFeeds.MAX_FEED_CHARS)} characters`],
      ["wait for a session before the stream starts", seconds(consistencySession.SESSION_MS), "504 `session-not-met`"],
      ["time without a shard's holder before the stream ends", seconds(mergedFeed.WITHOUT_HOLDER_MS)],
      ["device id", `1 to ${count(deviceMarks.DEVICE_CHARS_MAX)} of \`A-Z a-z 0-9 _ -\``],
      ["lifetime of a [device mark](sync-protocol.md)", `${days(deviceMarks.MARK_TTL_MS)} after its last batch`],
    ],
  },
  {
    heading: "Data types",
    rows: [["nesting of maps", `${count(crdtPath.MAX_DEPTH)} levels`]],
  },
  {
    heading: "Bounded counters",
    rows: [
      ["wait for shares from other nodes", seconds(shareExchange.FIND_MS), "409 `out-of-bounds`"],
      [
        "handoff of shares at a stop while a member is down",
        `${seconds(shareTransfers.STOP_MS)}; ${count(shareDemand.COUNTERS_MAX)} counters`,
      ],
      ["time that a kept hold's record remains", days(hold.KEPT_MS)],
    ],
  },
  {
    heading: "Conflicts",
    rows: [
      ["time to undo a resolution", days(journalRetention.KEPT_MS)],
      ["time to undo a resolution in a document", hours(defaultOf("replication.history")), "`replication.history`"],
      [
        "size of the journal of removed values",
        bytes(defaultOf("replication.journal_max_bytes")),
        "`replication.journal_max_bytes`",
      ],
      ["prefixes with a policy, per bucket", count(metadataSchemas.MAX.prefixes)],
      ["fields that a policy names", count(metadataSchemas.MAX.policyFields)],
      ["buckets that `declared-buckets-only --create` creates", count(metadataCommands.CREATED_AT_ONCE)],
      ["unique prefixes, per bucket", count(metadataSchemas.MAX.prefixes)],
      ["interrupted creations of one unique key whose retries learn that they have lost", count(awards.LOSERS_MAX)],
      ["records that a summary by field reads, per shard", count(fieldCounts.RECORDS_MAX)],
      ["groups in a summary of conflicts", count(conflictListing.GROUPS_MAX)],
      ["previous policies kept", count(metadataSchemas.MAX.policyHistory)],
      [
        "what `json-merge` compares in one value",
        `${count(fieldProvenance.PATHS_MAX)} changed fields, ${bytes(jsonText.BYTES_MAX)}`,
      ],
      ["provenance that a device gets for one record", `${count(editNames.PROVENANCE_CHARS_MAX)} characters`],
    ],
  },
  {
    heading: "Buckets",
    rows: [
      ["size of a bucket", "none by default", "`--quota`, 507 `quota-exceeded`"],
      [
        "history of a bucket",
        `${hours(defaultOf("replication.history"))} by default`,
        "`--history`, `replication.history`",
      ],
      ["drops that run at once", count(drops.DROPS_MAX)],
    ],
  },
  {
    heading: "Homes",
    rows: [
      ["homes in a cluster", count(homes.HOMES_MAX)],
      ["regions of a home", count(homes.REGIONS_OF_HOME_MAX), "`--regions`"],
      ["replicas per region", `1 to ${count(homes.REPLICAS_OF_REGION_MAX)}, or \`all\``, "`--regions`"],
      ["bucket prefixes of a home", count(homes.PREFIXES_OF_HOME_MAX), "`--buckets`"],
      [
        "shards of a home",
        `a power of two up to ${count(homes.SHARDS_OF_HOME_MAX)}; ${count(homes.SHARDS_USUAL)} by default`,
        "`--shards`",
      ],
      ["shards in a cluster", count(homes.SHARDS_MAX)],
      ["shards on one node", count(homes.SHARDS_OF_NODE_MAX)],
      ["shards that a cluster ever creates", count(homes.SHARD_NUMBER_MAX), "409 `table-full`"],
      ["log of one shard", "an equal part of half the node's limit", "`replication.log_max_bytes`"],
      ["change feed readers at one node", count(readers.READERS_MAX)],
      [
        "shards that those readers follow, in total",
        `${count(homeFeeds.FOLLOWED_MAX)} (${count(homeFeeds.FOLLOWED_MAX / 16)} readers of 16 shards)`,
      ],
    ],
  },
  {
    heading: "Managing shards",
    rows: [
      ["buckets that move at once", count(moves.MOVES_MAX)],
      ["time that a moving bucket is closed for writes", seconds(bucketMoves.CLOSED_MS_MAX), "503 `bucket-closed`"],
      ["reshardings at once", "1"],
      ["buckets of a resharding home, plus all moved buckets", count(moves.PINS_MAX)],
      ["free disk space that a resharding must leave", percent(balancerInputs.TAKES_ABOVE), "409 `no-room`"],
      ["shards that a node receives at once", count(balancerSchedule.COMING_MAX)],
      [
        "wait before an unreachable holder is replaced",
        minutes(defaultOf("homes.give_up_after")),
        "`homes.give_up_after`",
      ],
    ],
  },
];
