import * as discoveryMachine from "../../../../gossip/discovery/machine.ts";
import * as swimContext from "../../../../gossip/swim/context.ts";
import * as wireMessages from "../../../../gossip/wire/messages.ts";
import * as clusterTexts from "../../../../src/api/http/cluster/texts.ts";
import * as handlerControl from "../../../../src/api/http/handler/control.ts";
import * as securityAccess from "../../../../src/api/http/security/access.ts";
import * as invite from "../../../../src/api/http/security/invite.ts";
import * as devRegions from "../../../../src/cli/demo/dev-regions.ts";
import * as memberships from "../../../../src/cli/restore/memberships.ts";
import * as upgradeRun from "../../../../src/cli/upgrade/upgrade-run.ts";
import * as archiveRetention from "../../../../src/cluster/backup/archive/retention.ts";
import * as createSchedule from "../../../../src/cluster/backup/create/schedule.ts";
import * as shardBackups from "../../../../src/cluster/backup/create/shard-backups.ts";
import * as groupCompleteness from "../../../../src/cluster/control-plane/group-completeness.ts";
import * as memberLifecycle from "../../../../src/cluster/control-plane/member-lifecycle.ts";
import * as defaultKey from "../../../../src/core/metadata/default-key.ts";
import * as droppedKeys from "../../../../src/core/metadata/dropped-keys.ts";
import * as followers from "../../../../src/core/metadata/followers.ts";
import * as homes from "../../../../src/core/metadata/homes.ts";
import * as removalChecks from "../../../../src/core/metadata/removal-checks.ts";
import * as metadataSchemas from "../../../../src/core/metadata/schemas.ts";
import * as metadataState from "../../../../src/core/metadata/state.ts";
import * as tables from "../../../../src/core/metadata/tables.ts";
import * as metadataTexts from "../../../../src/core/metadata/texts.ts";
import * as watchFeed from "../../../../src/core/metadata/watch-feed.ts";
import * as readers from "../../../../src/db/changes/readers.ts";
import * as eventQueue from "../../../../src/db/event-queue.ts";
import * as memorySizes from "../../../../src/kernel/memory-sizes.ts";
import * as gossipState from "../../../../src/node/gossip-state.ts";
import * as resync from "../../../../src/replica/chunks/resync.ts";
import * as ackRequests from "../../../../src/replica/relay/ack-requests.ts";
import * as rawData from "../../../../src/replica/snapshot/raw-data.ts";
import * as syncMessages from "../../../../src/replica/sync/messages.ts";
import * as nodeLabels from "../../../../src/runtime/config/node-labels.ts";
import { parseDurationMs } from "../../../../src/runtime/config/units.ts";
import * as valueParsers from "../../../../src/runtime/config/value-parsers.ts";
import * as awsRoles from "../../../../src/runtime/env/real/backup-targets/aws-roles.ts";
import * as awsSettings from "../../../../src/runtime/env/real/backup-targets/aws-settings.ts";
import * as socketThreadBatches from "../../../../src/runtime/env/real/socket-thread/batches.ts";
import * as tracer from "../../../../src/runtime/tracing/tracer.ts";
import * as auditLog from "../../../../src/security/audit/log.ts";
import * as meters from "../../../../src/security/auth/meters.ts";
import { bytes, count, days, fraction, hours, millis, minutes, seconds } from "./format.ts";
import type { Section } from "./section.ts";
import { AMPLE, defaultOf, freeSpace, SMALLEST } from "./values.ts";

export const OPERATION: readonly Section[] = [
  {
    heading: "Running a cluster",
    rows: [
      ["length of the salt", `at least ${count(2 * valueParsers.SECRET_BYTES_MIN)} hex digits`, "`cluster.salt`"],
      [
        "replicas that a drain must leave",
        `\`min(${count(removalChecks.REPLICAS_USUAL)}, owners)\``,
        "409 `too-few-copies`",
      ],
      ["time for which a draining node still serves", `at least ${seconds(memberLifecycle.DRAIN_MS_MIN)}`],
      ["wait of a new cluster for its voters", `at most ${seconds(groupCompleteness.FORMING_MS_MAX)}`],
    ],
  },
  {
    heading: "Configuration",
    rows: [
      [
        "members",
        `${count(metadataSchemas.MAX.members)}, of which ${count(metadataSchemas.MAX.owners)} with data`,
        "409 `table-full`",
      ],
      ["followers", count(followers.FOLLOWERS_MAX), "409 `table-full`"],
      ["roles", count(metadataSchemas.MAX.roles), "409 `table-full`"],
      [
        "buckets with their own encryption key",
        `${count(metadataSchemas.MAX.bucketKeys)}, not counting [dropped ones](../operate/encryption.md)`,
        "409 `table-full`",
      ],
      ["dropped buckets whose keys are kept", `the last ${count(droppedKeys.DROPPED_KEYS_MAX)}`, "older keys expire"],
      [
        "SQL tables",
        `${count(tables.TABLES_MAX)}, and ${bytes(metadataSchemas.MANY_BYTES_MAX)} in total`,
        "409 `table-full`",
      ],
      [
        "tokens",
        `${count(metadataSchemas.MANY_MAX)}, and ${bytes(metadataSchemas.MANY_BYTES_MAX)} in total`,
        "409 `table-full`",
      ],
      [
        "bucket policies",
        `${count(metadataSchemas.MANY_MAX)}, and ${bytes(metadataSchemas.MANY_BYTES_MAX)} in total`,
        "409 `table-full`",
      ],
      [
        "buckets with settings",
        `${count(metadataSchemas.MANY_MAX)}, and ${bytes(metadataSchemas.MANY_BYTES_MAX)} in total`,
        "409 `table-full`",
      ],
      [
        "readers of `/v1/changes` per node",
        `${count(readers.READERS_MAX)}, plus ${count(readers.READERS_OF_KEYS_MAX)} with [rules on keys](../build/rules.md)`,
        "503 `too-many-streams`",
      ],
      ["labels of a node", `${count(nodeLabels.LABELS_BYTES_MAX)} bytes in total`, "`node.labels`"],
      ["socket threads", "0 or 1", "`client.threads`"],
      ["buffer between the threads, per connection and direction", `about ${bytes(socketThreadBatches.WINDOW_BYTES)}`],
      [
        "wait for a configuration change",
        `${millis(handlerControl.TIMEOUT_MS)} by default, ${millis(handlerControl.TIMEOUT_MS_MAX)} at most`,
        "`timeoutMs`",
      ],
      ["watchers of the configuration per node", count(eventQueue.MAX_STREAMS), "503 `too-many-streams`"],
      ["versions that a watcher can catch up on", count(watchFeed.FEED_EVENTS_MAX), "event `reset`"],
      ["application texts", `${count(metadataTexts.TEXTS_MAX)}, of ${bytes(metadataTexts.TEXT_BYTES_MAX)} each`],
      [
        "versions kept of texts",
        `${count(metadataTexts.TEXT_VERSIONS_MAX)} per text, and ${bytes(metadataTexts.TEXTS_BYTES_MAX)} for all texts`,
      ],
      ["watchers of texts per node", count(clusterTexts.WATCHERS_MAX), "503 `too-many-streams`"],
      [
        "time before autopilot removes a member",
        `off by default, ${days(metadataSchemas.REMOVE_AFTER_MS_MIN)} at least`,
        "`removeAfterMs`",
      ],
    ],
  },
  {
    heading: "Security",
    rows: [
      [
        "lifetime of a node's certificate",
        `${days(defaultOf("security.certificate_life"))} by default`,
        "`security.certificate_life`",
      ],
      ["lifetime of a join token obtained with the cluster's secret", minutes(invite.TOKEN_MS)],
    ],
  },
  {
    heading: "Access control",
    rows: [
      [
        "lifetime of the roles of a client certificate",
        `${days(securityAccess.CERTIFICATE_TTL_MS)} by default`,
        "`--ttl`",
      ],
      [
        "requests without a valid token per address, if tokens are required and the node is not on loopback",
        `${count(meters.UNAUTHENTICATED_LIMITS.reads)} reads and ${count(meters.UNAUTHENTICATED_LIMITS.writes)} writes per second by default`,
        "429 `too-many-requests`",
      ],
      ["lifetime of a token", `${days(metadataSchemas.TOKEN_LIFE_MS_MAX)} at most`, "`--ttl`"],
      ["audit log per node", bytes(auditLog.BOUNDS.files * auditLog.BOUNDS.fileBytes)],
    ],
  },
  {
    heading: "Encryption at rest",
    rows: [
      [
        "names of existing buckets when you turn on the default key",
        `${bytes(defaultKey.EXISTING_BYTES_MAX)}, with 3 bytes added per name (about 8,000 names of 12 characters)`,
      ],
      ["buckets encrypted with the default key", "no limit"],
    ],
  },
  {
    heading: "Gossip",
    rows: [
      ["seeds that a node keeps", count(discoveryMachine.SEEDS_MAX), "`cluster.seeds`"],
      [
        "tags of a member, including labels and `advertise_to` addresses",
        `${count(wireMessages.MAX_META_BYTES)} bytes`,
      ],
      ["members that a node remembers across a restart", count(gossipState.ADDRESSES_MAX)],
      ["packets to non-members", `${count(swimContext.STRANGER_PACKETS_PER_SECOND)} per second`],
    ],
  },
  {
    heading: "Monitoring",
    rows: [
      ["spans buffered for a slow collector", count(tracer.WAITING_MAX)],
      ["detours reported per member", count(syncMessages.DETOURS_MAX)],
    ],
  },
  {
    heading: "Backups",
    rows: [
      ["interval between backups", `${minutes(defaultOf("backup.every"))} by default`, "`backup.every`"],
      ["how far back you can restore", `${days(defaultOf("backup.keep"))} by default`, "`backup.keep`"],
      ["interval between full backups", days(archiveRetention.WEEK_MS)],
      ["shortest interval when the log is short", minutes(createSchedule.INTERVAL_MS_MIN), "`replication.history`"],
      [
        "log growth that starts a backup",
        `${fraction(1 / createSchedule.BACKUPS_OF_LOG)} of the log's limit`,
        "`replication.log_max_bytes`",
      ],
      ["wait for another node's writes", seconds(ackRequests.AWAIT_MS), "`without writes of …`"],
      [
        "age at which the health check fails",
        `${count(createSchedule.LATE_INTERVALS)} intervals, and at least ${hours(createSchedule.LATE_MS_MIN)}`,
        "health check `backup`",
      ],
      [
        "free disk space that a full backup uses",
        `up to ${bytes(rawData.SNAPSHOT_BYTES)}, or a 64th of the data if that is more`,
        "the first backup fails without room for a 64th",
      ],
      ["shards that a node backs up at once", count(shardBackups.SHARDS_AT_ONCE)],
      ["attempts for an S3 request", `${count(awsSettings.ATTEMPTS)} by default`, "`AWS_MAX_ATTEMPTS`"],
      ["wait for the credentials of an IAM role", seconds(awsRoles.FETCH_KEYS_MS), "`found no AWS credentials`"],
    ],
    after: `A full backup reads each record once, from temporary copies on the node's disk. Other backups read only changes. While clients keep the node busy, a backup
pauses for most of the time.

Each new chunk of an object costs one short listing and one write at the target. A full backup lists all chunks and keeps their names in memory. In each
interval, a shard costs one listing for each holder, three reads, one write for its manifest, and one more write for each ${bytes(AMPLE.backupFileBytes)} of changes
(${bytes(SMALLEST.backupFileBytes)} with a memory limit of ${bytes(memorySizes.MEMORY_BYTES_MIN)}).

To check what it builds on, each backup also lists all files and chunks of its archive, which takes one S3 request for each 1,000 of them. After a start, a node's
first backup reads all manifests and lists of chunks since the last full backup.`,
  },
  {
    heading: "Restore",
    rows: [
      ["shards that `restore --into` puts on the first node", count(homes.SHARDS_OF_NODE_MAX), "use `--later`"],
      ["objects whose chunks one `restore --offer` sends", count(resync.WAITING_MAX), "repeat the command"],
      [
        "returning set members that a restore lists",
        `the first ${count(memberships.MEMBERSHIPS_NAMED)}`,
        "`memberships`",
      ],
    ],
  },
  {
    heading: "Recovery",
    rows: [
      [
        "time without contact before you can replace a node",
        `${minutes(metadataState.AUTOPILOT_DEFAULTS.deadAfterMs)} by default`,
        "`deadAfterMs`; 409 `node-lives`",
      ],
      ["free disk space for imports", `${freeSpace("low")}, whichever is less`, "503"],
      [
        "free disk space for writes other than deletes and conflict resolutions",
        `${freeSpace("scarce")}, whichever is less`,
        "503 `disk-full`",
      ],
      [
        "free disk space for any write, and for replication",
        `${freeSpace("full")}, whichever is less`,
        "503 `disk-full`",
      ],
    ],
  },
  {
    heading: "Upgrades",
    rows: [
      [
        "pause for load balancers in `upgrade run`",
        `${seconds(parseDurationMs(upgradeRun.DEFAULT_PAUSE))} by default`,
        "`--pause`",
      ],
    ],
  },
  {
    heading: "Dev clusters",
    rows: [
      [
        "regions of a dev cluster",
        `${count(devRegions.REGIONS_MIN)} to ${count(devRegions.REGIONS_MAX)}, default ${count(devRegions.REGIONS_MIN)}`,
        "`starling dev --regions`",
      ],
    ],
  },
];
