import * as atomicGroup from "../../../../crdt/atomic-group.ts";
import * as crdtEntry from "../../../../crdt/entry.ts";
import * as commandReader from "../../../../src/api/redis/command-reader.ts";
import * as redisConnection from "../../../../src/api/redis/connection.ts";
import * as connectionCommands from "../../../../src/api/redis/connection-commands.ts";
import * as connectionMemory from "../../../../src/api/redis/connection-memory.ts";
import * as glob from "../../../../src/api/redis/glob.ts";
import * as keyspace from "../../../../src/api/redis/keyspace.ts";
import * as redisPlans from "../../../../src/api/redis/plans.ts";
import * as pubsubChannels from "../../../../src/api/redis/pubsub/channels.ts";
import * as pubsubCommands from "../../../../src/api/redis/pubsub/commands.ts";
import * as outbox from "../../../../src/api/redis/pubsub/outbox.ts";
import * as subscriber from "../../../../src/api/redis/pubsub/subscriber.ts";
import * as subscriptions from "../../../../src/api/redis/pubsub/subscriptions.ts";
import * as replies from "../../../../src/api/redis/replies.ts";
import * as room from "../../../../src/api/redis/room.ts";
import * as scriptsBudget from "../../../../src/api/redis/scripts/budget.ts";
import * as scriptsEval from "../../../../src/api/redis/scripts/eval.ts";
import * as prelude from "../../../../src/api/redis/scripts/prelude.ts";
import * as scriptsSource from "../../../../src/api/redis/scripts/source.ts";
import * as transaction from "../../../../src/api/redis/transaction.ts";
import * as watchedKeys from "../../../../src/api/redis/watched-keys.ts";
import * as contention from "../../../../src/db/records/contention.ts";
import * as requestBudget from "../../../../src/db/request-budget.ts";
import * as memorySizes from "../../../../src/kernel/memory-sizes.ts";
import * as grantor from "../../../../src/replica/reservations/grantor.ts";
import * as keyReservations from "../../../../src/replica/reservations/key-reservations.ts";
import * as programTrial from "../../../../src/replica/write/program-trial.ts";
import * as watches from "../../../../src/replica/write/watches.ts";
import { MemoryAccount } from "../../../../src/runtime/env/memory-account.ts";
import { bytes, count, fraction, millions, millis, seconds } from "./format.ts";
import type { Section } from "./section.ts";
import { AMPLE, defaultOf, SMALLEST, shareOfHeap } from "./values.ts";

const SMALLEST_ACCOUNT = new MemoryAccount(SMALLEST);
const SMALLEST_NODE = `on a node with ${bytes(memorySizes.MEMORY_BYTES_MIN)}`;
const inMebibytes = (size: number): string => bytes(Math.floor(size / 2 ** 20) * 2 ** 20);

export const REDIS: readonly Section[] = [
  {
    heading: "Redis protocol",
    before: "The limits on keys, values and records apply, too.",
    rows: [
      [
        "connections at a node",
        `${count(defaultOf("limits.connections"))}, in addition to those of HTTP`,
        "`limits.connections`; `ERR max number of clients reached`",
      ],
      [
        "time to log in, and size of a command until then",
        `${seconds(redisConnection.LOGIN_MS)}, ${bytes(redisConnection.LOGIN_BYTES)}`,
        "the connection is closed",
      ],
      ["size of a command, or of a transaction", bytes(defaultOf("limits.body_bytes")), "`limits.body_bytes`"],
      ["size of an inline command", bytes(commandReader.LINE_BYTES_MAX), "the connection is closed"],
      ["keys, fields or members in a command", count(redisPlans.KEYS_MAX), "`limits.ops_per_request` doesn't apply"],
      ["keys in `MSET`, or keys and commands in a transaction", count(atomicGroup.MAX_GROUP)],
      [
        "arguments of all writes in a transaction, after their keys",
        count(transaction.WRITTEN_ARGS_MAX),
        "`EXEC` fails with `EXECABORT`",
      ],
      [
        "what a script, a `RENAME`, or a transaction with either or with `WATCH` writes",
        `${count(atomicGroup.MAX_GROUP)} writes, ${count(programTrial.VALUES_MAX)} values, ${bytes(2 * defaultOf("limits.body_bytes"))}`,
        "twice `limits.body_bytes`; `ERR too-many-items`",
      ],
      ["fields or members of a key that `RENAME` copies", count(crdtEntry.MAX_ADDS), "`ERR too-many-ops`"],
      ["keys that a connection watches", count(watchedKeys.KEYS_MAX), "`EXEC` fails with `EXECABORT`"],
      [
        "recently watched keys that a node remembers",
        `${bytes(watches.BYTES_MAX)}, or about 30,000 short keys`,
        "`EXEC` returns null",
      ],
      ["replies of a transaction, or of `HMGET`", bytes(replies.REPLY_BYTES_MAX)],
      [
        "commands and unread replies of a connection",
        bytes(redisConnection.CONNECTION_BYTES_MAX),
        "the connection is closed, with the log event `redis.closed`",
      ],
      [
        "what a command loads and returns, such as the values of `MGET`",
        `${bytes(room.ROOM_BYTES_MAX)}; ${inMebibytes((room.ROOM_SHARE * SMALLEST_ACCOUNT.bytesMaxOf("requests")) / room.REPLY_COPIES)} ${SMALLEST_NODE}`,
        "`ERR too-many-items`",
      ],
      [
        `time for which a command or a reply of more than ${bytes(room.SMALL_BYTES)} waits for memory`,
        `up to ${seconds(room.WAIT_MS)}`,
        "`UNAVAILABLE overloaded`",
      ],
      [
        "commands that wait for memory",
        `one for each ${bytes(connectionMemory.ACCOUNT_BYTES_PER_WAITER)} of the node's account`,
        "`UNAVAILABLE overloaded`",
      ],
      [
        "time for which a read waits behind reads of large values, on a node with less than 1 GiB",
        `up to ${seconds(requestBudget.READ_QUEUE_MS)}`,
        "`UNAVAILABLE overloaded`",
      ],
      [
        "pace of a client with unread replies or a large incomplete command, while the node's memory is short",
        `all of it, or ${bytes(connectionMemory.PACE.bytes)}, within ${seconds(connectionMemory.PACE.ms)}`,
        "the connection is closed, with the log event `redis.closed`",
      ],
      ["keys that one `SCAN` looks at", count(keyspace.PAGE_MAX)],
      ["keys that `KEYS` looks at", count(keyspace.KEYS_MAX), "use `SCAN`"],
      ["cursors of `SCAN` that a node remembers", `the last ${count(keyspace.CURSORS_MAX)}`, "`ERR invalid cursor`"],
      ["length of a pattern from its first wildcard on", `${count(glob.WILD_BYTES_MAX)} bytes`],
      ["size of a script", bytes(scriptsSource.SOURCE_BYTES_MAX)],
      [
        "work of a script, or of all scripts in a transaction",
        `${millions(scriptsBudget.FULL.steps)} steps, and ${millis(scriptsBudget.FULL.ms)}. A turn of an empty loop is one step, and a call about 5,000`,
        "`ERR the script was stopped`",
      ],
      [
        "work of the runs that a script repeats because of undeclared keys",
        `${count(scriptsBudget.TURNS_MAX)} turns of ${millis(scriptsBudget.FULL.ms)}`,
        "the same",
      ],
      [
        "memory of a script",
        `${bytes(AMPLE.scriptBytes)}, or ${fraction(shareOfHeap("scriptBytes"))} of the heap: ${bytes(SMALLEST.scriptBytes)} ${SMALLEST_NODE}`,
        "the same",
      ],
      [
        "reply of a script",
        `${bytes(replies.REPLY_BYTES_MAX)}, with ${count(replies.ITEM_BYTES)} bytes for each item`,
        "the same",
      ],
      ["nesting of a script's reply", `${count(prelude.DEPTH_MAX)} tables`, "the item is an error"],
      ["writes of a script", count(atomicGroup.MAX_GROUP), "`too-many-items`"],
      ["arguments of one `redis.call`, with the command", "7,997", "`too many results to unpack`"],
      [
        "scripts that a node remembers",
        `${bytes(AMPLE.scriptCacheBytes / 2)} from \`SCRIPT LOAD\` and ${bytes(AMPLE.scriptCacheBytes / 2)} from \`EVAL\`; less below ${bytes(memorySizes.AMPLE_MEMORY_BYTES)} of memory`,
        "`NOSCRIPT`",
      ],
      [
        "lines that a node's scripts log",
        `${count(scriptsEval.LOG_LINES_PER_SECOND)} a second, of ${bytes(scriptsEval.LOG_LINE_BYTES)} each`,
        "the rest is dropped",
      ],
      ["name of a channel", bytes(defaultOf("limits.key_bytes")), "`limits.key_bytes`"],
      ["published message", bytes(pubsubChannels.MESSAGE_BYTES_MAX)],
      [
        "channels or patterns in a command",
        `${count(pubsubCommands.NAMES_MAX.subscribe)}; ${count(pubsubCommands.NAMES_MAX.pubsub)} in \`PUBSUB NUMSUB\``,
      ],
      [
        "subscriptions of a connection",
        count(subscriber.SUBSCRIPTIONS_MAX),
        `they count towards the connection's ${bytes(redisConnection.CONNECTION_BYTES_MAX)}, as do its unread messages`,
      ],
      [
        "cost of subscribed patterns: 1 for each, and 1 for each byte from its first wildcard on",
        `${count(subscriber.PATTERN_COST_MAX.connection)} for a connection, ${count(subscriber.PATTERN_COST_MAX.node)} for the different patterns at a node`,
      ],
      ["names behind `PUBSUB CHANNELS` or `NUMPAT`", bytes(subscriptions.LISTED_BYTES_MAX)],
      [
        "messages that a reachable node has not confirmed",
        `${fraction(outbox.BACKLOG_SHARE)} of the next limit`,
        "`PUBLISH` waits",
      ],
      [
        "messages that wait for all nodes together",
        `${bytes(outbox.QUEUE.bytesMax)}; ${inMebibytes(outbox.QUEUE.share * SMALLEST_ACCOUNT.bytesMaxOf("redis"))} ${SMALLEST_NODE}`,
        "the oldest are dropped",
      ],
      [
        "time for which a message waits for a node that confirms nothing",
        `${seconds(outbox.GIVE_UP_MS)}, and ${seconds(outbox.TRANSIT_MS)} more on its way`,
        "the message is dropped for that node",
      ],
      ["messages in flight to a node", `${bytes(outbox.BATCH_BYTES)} and one message, for each round trip`],
      ["databases", count(connectionCommands.DATABASES)],
      [
        "keys that a replica has reserved for [`SET NX`](../protocols/redis.md)",
        `${count(grantor.RESERVATIONS_MAX)}, each for up to ${seconds(grantor.LEASE_MS)}`,
        `the command waits for up to ${seconds(contention.PATIENCE_MS)}; \`UNAVAILABLE contended\``,
      ],
      [
        "reservations that a replica has requested from one other replica",
        count(keyReservations.ATTEMPTS_PER_PEER_MAX),
        "the same",
      ],
    ],
  },
];
