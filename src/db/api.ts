// The interface of the database to the protocols in src/api. They import src/db only through this file (test/tidy/layers.ts).
//
// To write a protocol adapter:
// 1. Take `Database` and `Access` from the node (`GatewayParts` in src/api/gateway/gateway.ts). Don't open them yourself.
// 2. Authenticate the client, and put its identity, session and consistency levels into a `Context`.
// 3. Call `db.records`, `db.ranges`, `db.changes` or another part. The part checks the caller's rights, finds the shard, and runs there.
//    Methods that end in `At` skip the routing. They are for HTTP, which forwards whole requests to a holder.
// 4. Turn errors into responses with `problemOf`.
//
// A protocol whose responses depend on the record uses `applyUpdates` in a `ShardOp`, which decides inside the write's transaction.
// If one step depends on the result of another, it uses `runProgram`.
// A protocol with its own data layout uses `db.rows`, which returns each concurrent value and leaves rights to the adapter.
// `BucketMirror` keeps a bucket in memory, and a `ShardOp` runs the adapter's own code at a holder.

export { clientAddressOf, isSecure, urlOf } from "./addresses.ts";
export type { WatchRequest } from "./changes/changes.ts";
export { idsHeaders } from "./changes/edit-events.ts";
export { EVENTS, type FeedKind, LINES, type Texts } from "./changes/feed-forms.ts";
export { joinText } from "./changes/feed-text.ts";
export { SHARED_BYTES_MIN } from "./changes/shared-events.ts";
export type { Outcome } from "./conflicts/open-conflict.ts";
export { shardOfConflict } from "./conflicts/scope.ts";
export { queryFrom } from "./conflicts/shard-ops.ts";
export { linesOfDifferences } from "./conflicts/simulation.ts";
export { boundFrom } from "./consistency/bound-parameters.ts";
export { isCounting, LEVEL_MS, levelToKeep, usualLevel } from "./consistency/levels.ts";
export { isReadable, mustBeReadable, untilReadable } from "./consistency/readiness.ts";
export type { PartitionSeen, SessionState } from "./consistency/session.ts";
export { BOUND_MS } from "./consistency/staleness.ts";
export { type Context, TIMEOUT_MS_MAX } from "./context.ts";
export type { Database } from "./database.ts";
export type { DatabaseDeps } from "./deps.ts";
export type { ShardSockets } from "./documents/client-lanes.ts";
export type { Caller, EngineName, Hub, HubSession, Relay, Room, Viewer } from "./documents/documents.ts";
export { CLOSE, sendBounded, WAITING_BYTES_MAX } from "./documents/message-socket.ts";
export type { Form, Selection } from "./documents/read.ts";
export { callerSchema } from "./documents/shard-lanes.ts";
export { MESSAGE_BYTES, NO_MEMORY, type SocketMemory } from "./documents/socket-memory.ts";
export { EventQueue, eventText, HEARTBEAT_MS, MAX_STREAMS, type Push } from "./event-queue.ts";
export type { Upload } from "./files/staging.ts";
export { checkBucket, checkKey, checkReason } from "./keys.ts";
export { type LocalShard, partitionOfKey, stateOf, vectorView } from "./local-shard.ts";
export { BucketMirror } from "./mirror/bucket-mirror.ts";
export type { SetBarrier } from "./mirror/set-barrier.ts";
export { LocalBodies } from "./objects/local-bodies.ts";
export type { BodyLease, ObjectBodies, StoredBody } from "./objects/object-bodies.ts";
export { ObjectRouter } from "./objects/object-router.ts";
export { INTERNAL, PROBLEM_TYPE, type Problem, problemOf } from "./problems.ts";
export { namesOfBuckets } from "./ranges/bucket-counts.ts";
export { ownSettingsOf } from "./ranges/drops.ts";
export type { InvalidRequest } from "./ranges/invalid-records.ts";
export type { Line } from "./ranges/shard-import.ts";
export { type Ack, ackOf, type Written } from "./records/ack.ts";
export { type Batch, tooManyItems } from "./records/batch.ts";
export { weighBatch } from "./records/batch-weight.ts";
export { mustBeTogether } from "./records/colocation.ts";
export { editSchema, editsSchema } from "./records/edits/schemas.ts";
export type { Arriving } from "./records/files.ts";
export { LOCKS_BUCKET } from "./records/locks.ts";
export { createByMajority } from "./records/majority-create.ts";
export { type ProgramRecords, runProgram } from "./records/program.ts";
export type { Read } from "./records/read.ts";
export type { SeenClaim } from "./records/seen.ts";
export { seenTermsOf } from "./records/seen-batch.ts";
export {
  applyUpdates,
  type Change as RecordChange,
  type RecordState,
  readState,
  type Update,
} from "./records/update.ts";
export { recordSiblings, recordView } from "./records/views.ts";
export type { Write } from "./records/write.ts";
export { NoMemory, type RequestBudget } from "./request-budget.ts";
export { WEIGHTS } from "./request-limits.ts";
export { onLeaving } from "./router/bucket-home.ts";
export { serveFollowers } from "./router/followers.ts";
export { problemIn, withSender } from "./router/refusals.ts";
export { asUnknownOutcome, type Delivery, type RouteOptions, type Router, retryIfMoved } from "./router/router.ts";
export type { ShardOp } from "./router/shard-op.ts";
export {
  asIs,
  type Codec,
  type JsonForm,
  jsonCodec,
  type OnEnd,
  type RequestHead,
  replyOn,
  requestHead,
  sendStream,
  streamOf,
  untilEnd,
  WITHOUT_BODY,
} from "./router/wire.ts";
export { jsonOfChange, plainChangeSchema } from "./rows/plain-changes.ts";
export type { KeyPage, PlainChange, PlainOp, RoutedRows, RowPage } from "./rows/routed-rows.ts";
export {
  type Change,
  ignoreTransient,
  isTransient,
  type Level,
  REMOVE_ALL,
  Rows,
  type Stored,
  seenIn,
  storedIn,
  Unavailable,
  type WriteResult,
  type Writer,
} from "./rows/rows.ts";
export { vetSchema } from "./schemas/compile.ts";
export { parseExact, textAt } from "./schemas/exact-values.ts";
export { unsupportedKeywordIn } from "./schemas/unsupported.ts";
export { schemasOf } from "./schemas/validator.ts";
export type { Deletion } from "./shard/deletions/deletions.ts";
export { KEPT_MS as DELETION_KEPT_MS } from "./shard/deletions/job-record.ts";
export { type DeletionScope, SEGMENT_MAX } from "./shard/deletions/scope.ts";
export { wroteOf } from "./shard/write-position.ts";
export {
  integerOf,
  type LiveEvent,
  type LiveQuery,
  LivesElsewhere,
  type QueriesApi,
  type Query,
  type QueryResult,
  type Reads,
  type SqlValue,
  sees,
  seesProgress,
  type TableStatus,
} from "./sql/api.ts";
export { ResultMemory, sizeOfRows, sizeOfValues } from "./sql/result-memory.ts";
export { bucketsOfQuery, sessionOfQuery } from "./sql/sessions.ts";
export { noStreamMemory, type Page } from "./stream-memory.ts";
export { etag, listsAllValues, matchesView, parseTags, type ViewName, whyTooWeak } from "./tokens/etag.ts";
export { stamped, stampOf } from "./tokens/follower-sessions.ts";
export { joinSeen } from "./tokens/join-seen.ts";
export { MAX_TOKEN_CHARS } from "./tokens/signer.ts";
export {
  checkUpload,
  FILE_BYTES_MAX,
  type FileManifest,
  fileTooLarge,
  forReaders,
  PART_BYTES,
} from "./values/file-values.ts";
export { parseJson, parseToStore, RawJson, toJson, type View } from "./values/json.ts";
export { weighOps, weighPatch } from "./values/op-weights.ts";
export { type OpJson, opsFrom, tooManyOps } from "./values/ops.ts";
export { type Found, type RecordSummary, type RecordView, summaryOf } from "./values/record-view.ts";
export type { Representation } from "./values/representation.ts";
export { rfc3339 } from "./values/rfc3339.ts";
export { parseTtlMs, TTL_MS_MAX } from "./values/ttl.ts";
export { check } from "./values/validate.ts";
export {
  BYTES_TYPE,
  checkContentType,
  fromBase64,
  hasLargeInteger,
  JSON_TYPE,
  shownView,
  toBase64,
} from "./values/values.ts";
