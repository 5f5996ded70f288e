import * as atomicGroup from "../../../../crdt/atomic-group.ts";
import * as exactRemoval from "../../../../crdt/exact-removal.ts";
import * as tombstone from "../../../../crdt/tombstone.ts";
import * as cbor from "../../../../src/api/editors/cbor.ts";
import * as hocuspocus from "../../../../src/api/editors/hocuspocus.ts";
import * as streamSocket from "../../../../src/api/http/streams/stream-socket.ts";
import * as listenerLimits from "../../../../src/api/listener/limits.ts";
import * as csvRows from "../../../../src/cli/import/csv/rows.ts";
import * as duplicateKeys from "../../../../src/cli/import/duplicate-keys.ts";
import * as couchdbRevisions from "../../../../src/cli/import/formats/couchdb-revisions.ts";
import * as importLines from "../../../../src/cli/import/lines.ts";
import * as importSource from "../../../../src/cli/import/source.ts";
import * as files from "../../../../src/client/files.ts";
import * as inDoubt from "../../../../src/client/in-doubt.ts";
import * as offlineBatch from "../../../../src/client/offline/batch.ts";
import * as decisions from "../../../../src/client/offline/decisions.ts";
import * as journal from "../../../../src/client/offline/journal.ts";
import * as sight from "../../../../src/client/offline/sight.ts";
import * as reconnect from "../../../../src/client/reconnect.ts";
import * as transport from "../../../../src/client/transport.ts";
import * as tables from "../../../../src/core/metadata/tables.ts";
import * as messageSocket from "../../../../src/db/documents/message-socket.ts";
import * as eventQueue from "../../../../src/db/event-queue.ts";
import * as staging from "../../../../src/db/files/staging.ts";
import * as transfers from "../../../../src/db/objects/transfers.ts";
import * as documentLoader from "../../../../src/db/shard/document-loader.ts";
import * as liveQueryLimits from "../../../../src/db/sql/live-query-limits.ts";
import * as sqliteEngine from "../../../../src/db/sql/sqlite/engine.ts";
import * as sqliteReader from "../../../../src/db/sql/sqlite/reader.ts";
import * as fileValues from "../../../../src/db/values/file-values.ts";
import * as memorySizes from "../../../../src/kernel/memory-sizes.ts";
import * as documentsDocuments from "../../../../src/replica/documents/documents.ts";
import * as documentsHub from "../../../../src/replica/documents/hub.ts";
import * as presence from "../../../../src/replica/documents/presence.ts";
import * as threadPool from "../../../../src/replica/documents/threads/thread-pool.ts";
import * as yjs from "../../../../src/replica/documents/yjs.ts";
import * as receipts from "../../../../src/replica/idempotency/receipts.ts";
import * as manifest from "../../../../src/storage/blobs/manifest.ts";
import { bytes, count, days, fraction, hours, minutes, seconds } from "./format.ts";
import type { Section } from "./section.ts";
import { AMPLE, defaultOf } from "./values.ts";

export const APPLICATIONS: readonly Section[] = [
  {
    heading: "Client library",
    rows: [
      ["time in which `again()` resends a write", hours(transport.REPEAT_MS), "`OutcomeUnknownError`"],
      ["writes with an unknown outcome that a session tracks", `the last ${count(inDoubt.WRITES_MAX)}`],
      ["silence after which the client reconnects a stream", seconds(reconnect.SILENT_MS)],
      ["time until streams notice a changed token", seconds(transport.TOKEN_EVERY_MS)],
      [
        "pause before `watch` retries a refused token",
        `${seconds(2 * reconnect.PAUSE_MS)} to ${seconds(reconnect.PAUSE_MAX_MS)}, minus up to ${seconds(reconnect.PAUSE_MS)} at random`,
      ],
      ["pause before `watch` retries after a 403", `at most ${seconds(reconnect.REFUSED_PAUSE_MAX_MS)}`],
    ],
  },
  {
    heading: "Collaborative documents",
    rows: [
      [
        "size of a document",
        bytes(defaultOf("limits.document_bytes")),
        "`limits.document_bytes`; 413 `document-too-large`",
      ],
      [
        "documents being edited at one node",
        count(defaultOf("limits.open_documents")),
        "`limits.open_documents`; 503 `overloaded`",
      ],
      [
        "memory of open documents and their editors' messages",
        "the part `documents` of the node's account",
        "idle documents are unloaded; then 503 `overloaded`, or close code 1013",
      ],
      ["open documents per connection (in a home, per shard)", count(documentsHub.DOCUMENTS_MAX)],
      [
        "idle time before a document is unloaded",
        minutes(documentsDocuments.UNUSED_TICKS * documentsDocuments.IDLE_MS),
      ],
      ["nesting of Yjs types", `${count(yjs.DEPTH_MAX)} levels`, "400 `too-deep`"],
      ["nesting in a read as JSON", `${count(documentLoader.DEPTH_MAX)} levels`, "406 `too-deep`"],
      [
        "time and memory for one merge",
        `${seconds(threadPool.CALL_MS)}; ${bytes(AMPLE.documentCallBytes)}, or half of a memory limit below ${bytes(memorySizes.AMPLE_MEMORY_BYTES)} minus 32 MiB`,
        "413 `too-heavy`",
      ],
      ["awareness state", `${count(presence.STATE_CHARACTERS_MAX)} characters of JSON`, "a larger state is dropped"],
      ["awareness states of a document, and in one message", count(presence.STATES_MAX), "further states are dropped"],
      [
        "one message of an editor",
        `${count(listenerLimits.MESSAGE_DOCUMENTS)} times \`limits.document_bytes\`, plus ${bytes(listenerLimits.MESSAGE_ADDRESS_BYTES)}`,
        "close code 4413",
      ],
      ["id of a Hocuspocus session", `${count(hocuspocus.SESSION_CHARS_MAX)} characters`, "the document is denied"],
      [
        "CBOR values in a message of automerge-repo",
        `${count(cbor.VALUES_MAX)}; tags only for dates, bytes, sets and maps`,
        "close code 1002",
      ],
      ["detailed history", hours(defaultOf("replication.history")), "`replication.history`"],
      [
        "backlog of a reader of events",
        `${count(eventQueue.MAX_QUEUED)} edits`,
        "the reader is told how many it missed",
      ],
    ],
  },
  {
    heading: "Offline client",
    rows: [
      ["size of a copy", "the memory of each tab"],
      ["open copies in a browser, without TLS", "5; each uses one of the browser's 6 connections to a node"],
      [
        "records in one edit",
        `${count(atomicGroup.MAX_GROUP - 1)}, because an atomic batch also writes the device's mark`,
      ],
      ["one batch of edits", `${count(offlineBatch.CHARS_MAX)} characters, ${count(offlineBatch.ITEMS_MAX)} records`],
      [
        "values of one record that an edit can name",
        count(sight.NAMES_MAX),
        "beyond that, `seen-lost` if the record has changed",
      ],
      [
        "removed values that a record can hide before they arrive",
        `${count(exactRemoval.ABSENT_MAX)}, for ${days(tombstone.LASTING_MS)}`,
        "`seen-not-here`",
      ],
      [
        "confirmed edits that a device keeps for a restore",
        `${count(journal.JOURNAL_CHARS_MAX / 1e6)} MB`,
        "the oldest are dropped",
      ],
      [
        "wait for an unreachable node, while others respond",
        seconds(decisions.WAIT_MAX_MS),
        "`seen-not-here`, `outcome-unknown`",
      ],
      [
        "time in which any node accepts the retry of an edit, even while a replica is unreachable",
        hours(decisions.RECEIPT_MS),
        "`outcome-unknown`",
      ],
      ["one part of an upload, which proxies must accept", `${bytes(files.PART_BYTES)}, in ${minutes(files.PART_MS)}`],
    ],
  },
  {
    heading: "Files",
    rows: [
      [
        "size of a file",
        `${bytes(fileValues.PARTS_MAX * fileValues.PART_BYTES)}, in ${count(fileValues.PARTS_MAX)} parts of ${bytes(fileValues.PART_BYTES)}`,
        "413 `file-too-large`",
      ],
      ["a fragment of a part, except its last", `at least ${bytes(fileValues.FRAGMENT_BYTES_MIN)}`, "400 `bad-part`"],
      ["`name` and `type`", `${count(fileValues.TEXT_CHARS_MAX)} characters each`],
      [
        "name of an upload",
        `${count(fileValues.FILE_ID_CHARS.min)} to ${count(fileValues.FILE_ID_CHARS.max)} letters, digits and hyphens`,
      ],
      [
        "unfinished uploads per caller, at each holder of each shard of a bucket",
        count(staging.UPLOADS_MAX),
        "409 `too-many-uploads`",
      ],
      [
        "lifetime of an unfinished upload",
        `${hours(staging.UPLOAD_TTL_MS)} after its last part`,
        "409 `upload-incomplete`",
      ],
      [
        "files and unfinished uploads in a bucket",
        "the bucket's quota",
        "507 `quota-exceeded` for a part that would fill it",
      ],
      [
        "wait of an upload or download for memory, also in the object store",
        `${seconds(transfers.FIRST_WAIT_MS)} for its first chunk, ${seconds(transfers.LATER_WAIT_MS)} for each later one`,
        "503 `overloaded`",
      ],
      [
        "uploads that wait for memory",
        `one for each ${bytes(transfers.ACCOUNT_BYTES_PER_WAITER)} of the node's account`,
        "503 `overloaded`",
      ],
      [
        "slowest client of an upload or download, while memory is short",
        `${bytes(transfers.PROGRESS_BYTES)} in ${seconds(transfers.STALL_MS)}`,
        "503 `overloaded`; a download is aborted",
      ],
    ],
    after: `Uploads and downloads pass through memory in chunks of ${bytes(manifest.CHUNK_BYTES)}, and take turns when memory is short.`,
  },
  {
    heading: "Import",
    rows: [
      ["size of the input", "unlimited"],
      [
        "one record in the input, including CouchDB attachments in base64",
        bytes(importLines.LINE_BYTES_MAX),
        "the node's [limits](settings.md) are lower",
      ],
      ["one CSV row", bytes(csvRows.ROW_BYTES_MAX)],
      [`expansion of gzip, beyond ${bytes(importSource.ANY_RATIO_BYTES)}`, `${count(importSource.RATIO_MAX)} times`],
      [
        "revisions of CouchDB documents that occur more than once, including `_revisions`",
        count(couchdbRevisions.REVISIONS_MAX),
      ],
      ["keys checked for duplicates", `the first ${count(duplicateKeys.KEYS_KNOWN_MAX)}`],
      ["time in which a named import applies each line once", hours(receipts.REPEAT_MS), "`--name`"],
    ],
  },
  {
    heading: "SQL over records",
    rows: [
      ["tables in a cluster", count(tables.TABLES_MAX), `${count(tables.FEW_TABLES_MAX)} below feature level 7`],
      ["columns of a table", count(tables.COLUMNS_MAX)],
      [
        "all defaults of a table's columns, as JSON",
        `${count(tables.DEFAULT_CHARS_MAX)} characters`,
        "400 `bad-table`",
      ],
      ["indexes of a table", count(tables.INDEXES_MAX)],
      ["tables in a statement", count(sqliteEngine.ATTACHED_MAX), "400 `bad-sql`"],
      ["running time of a statement", seconds(sqliteEngine.LIMITS.runMs), "413 `query-too-long`"],
      [
        "size of a result",
        `${count(sqliteReader.RESULT_ROWS_MAX)} rows or ${bytes(sqliteReader.RESULT_BYTES_MAX)}`,
        "413 `too-many-rows`",
      ],
      [
        "memory of all statements, including copies for row-level security",
        `${fraction(AMPLE.sqlBytes / memorySizes.AMPLE_MEMORY_BYTES)} of the memory limit, at most ${bytes(AMPLE.sqlBytes)}`,
        "413 `too-heavy`",
      ],
      ["one value", bytes(sqliteReader.VALUE_BYTES), "413 `too-heavy`"],
      [
        "statements at one node",
        `${count(sqliteEngine.LIMITS.atOnce)} running, ${count(sqliteEngine.LIMITS.waitingMax)} waiting`,
        "503 `too-many-queries`",
      ],
      ["live queries over whole buckets, per node", count(liveQueryLimits.LIVE_MAX)],
      ["live queries of callers with rules on keys, per node", count(liveQueryLimits.LIVE_OF_KEYS_MAX)],
      ["streams on one WebSocket to `/v1/streams`", count(streamSocket.STREAMS_MAX)],
      [
        "one message to `/v1/streams`; unread responses on that WebSocket",
        `${bytes(streamSocket.MESSAGE_BYTES_MAX)}; ${bytes(messageSocket.UNREAD_BYTES_MAX)}`,
        "the WebSocket is closed",
      ],
    ],
    after:
      "On platforms for which `sqlite3` has no binary, each running statement also needs a process of about 65 MB.",
  },
];
