import { BACKUP_ARROWS } from "./arrows-backup.ts";
import { GATEWAY_ARROWS } from "./arrows-gateways.ts";

/** Who may import whom. A file belongs to the longest name here that it is or lies under. It may
 *  import its own part and what is listed: a folder with all in it that is no part of its own, or one file; after `type`
 *  only types (a contract kit runs, so it may use more of them). */
export const ARROWS: Readonly<Record<string, readonly string[]>> = {
  "src/kernel": [],

  crdt: ["src/kernel"],

  "gossip/wire": ["src/kernel"],
  "gossip/swim": ["src/kernel", "gossip/wire"],
  "gossip/antientropy": ["src/kernel"],
  "gossip/discovery": ["src/kernel", "gossip/wire"],
  "gossip/index.ts": ["gossip/wire", "gossip/swim", "gossip/antientropy"],
  "gossip/drivers": ["src/kernel", "gossip/index.ts", "gossip/swim", "gossip/discovery", "src/world/world.ts"],

  // `starlingdb/gossip`: the one driver with the real World in it.
  "gossip/drivers/pool.ts": [
    "src/kernel",
    "gossip/index.ts",
    "gossip/drivers",
    "src/world/world.ts",
    "src/world/real/world.ts",
  ],

  "src/conflicts": ["src/kernel", "crdt/index.ts"],

  "src/consensus/core": ["src/kernel"],
  "src/consensus/driver": [
    "src/kernel",
    "src/consensus/core",
    "src/peer",
    "type src/storage/raft-store.ts",
    "src/storage/store.ts",
    "src/storage/closing.ts",
    "src/storage/turns.ts",
    "src/world/world.ts",
  ],

  // Links between nodes: what travels on them is the business of who uses them.
  "src/peer": ["src/kernel", "src/world/world.ts"],

  // Which policies there are is said once.
  "src/control": ["src/kernel", "crdt/type-names.ts", "src/conflicts/policies.ts", "type src/consensus/core"],

  "src/storage": ["src/kernel", "type crdt/index.ts", "src/consensus/core"],
  // Engines know the interface, never the other way round.
  "src/storage/sqlite": ["src/kernel", "type crdt/index.ts", "src/consensus/core", "src/storage"],
  "src/storage/memory": ["src/kernel", "type crdt/index.ts", "src/consensus/core", "src/storage"],
  "src/world": ["src/kernel", "type src/consensus/core", "type src/storage", "type src/storage/blobs"],
  "src/world/real": [
    "src/kernel",
    "src/world",
    "src/storage/blobs",
    "src/storage/sqlite/store.ts",
    "src/storage/sqlite/peek.ts",
    "src/storage/sqlite/raft-store.ts",
    "src/storage/turns.ts",
  ],
  // Which constants of a profile go together, and how seeds are written, is said where it is understood.
  "src/config": ["src/kernel", "gossip/index.ts", "gossip/discovery/notation.ts", "src/world/world.ts"],

  "src/replication": [
    "src/kernel",
    "crdt/index.ts",
    "gossip/antientropy",
    "src/conflicts",
    "src/config/types.ts",
    "src/storage/store.ts",
    "src/storage/turns.ts",
    "src/peer",
    "src/world/world.ts",
  ],

  ...BACKUP_ARROWS,

  // Documents of other libraries: their bytes come and go as edits through the replica, like any write.
  "src/documents": [
    "src/kernel",
    "crdt/index.ts",
    "src/replication/api.ts",
    "type src/replication/reading/documents.ts",
    "src/storage/turns.ts",
    "type src/storage/store.ts",
    "src/world/world.ts",
  ],
  // Runs them in threads.
  "src/engines": [
    "src/kernel",
    "src/documents",
    "src/replication/api.ts",
    "src/world/world.ts",
    "src/world/real/world.ts",
  ],
  ...GATEWAY_ARROWS,

  // Records as rows of tables, and SQL over them.
  "src/queries": [
    "src/kernel",
    "crdt/index.ts",
    "src/conflicts",
    "src/control",
    "src/replication/api.ts",
    "src/storage/turns.ts",
    "type src/storage/store.ts",
    "src/world/pace.ts",
    "type src/world/world.ts",
  ],
  // Tables of buckets in homes: who keeps them, how shards feed them, and how statements get there.
  "src/queries/homes": [
    ...["src/kernel", "type src/config/types.ts", "src/control", "src/peer", "src/placement", "src/queries"],
    ...["src/storage/turns.ts", "src/world/within.ts", "type src/world/world.ts"],
  ],
  // Keeps them in files, and runs statements in a process of their own.
  "src/queries/sqlite": [
    "src/kernel",
    "src/queries",
    "type src/control/tables.ts",
    "src/storage/sqlite/connection.ts",
    "src/storage/sqlite/engines.ts",
    "src/storage/sqlite/eraser.ts",
    "src/storage/sqlite/reads.ts",
    "src/storage/turns.ts",
    "type src/world/world.ts",
  ],

  // The same tables for clients of Postgres.
  "src/postgres": [
    "src/kernel",
    "type src/control/tables.ts",
    "src/queries/api.ts",
    "src/queries/sqlite/schema.ts",
    "src/world/world.ts",
  ],

  "src/users": ["src/kernel", "src/control", "type src/plane/api.ts", "src/replication/api.ts", "src/world"],

  // How nodes that have one secret find their cluster.
  "src/joining": ["src/kernel", "src/world/world.ts"],

  // `starlingdb/client`: runs in browsers, so it takes nothing of a node's.
  "src/client": [],

  // Runs in browsers, and knows a node by its API alone.
  "src/console": ["src/client", "crdt/type-names.ts"],

  // Who did what at a node, in files of their own.
  "src/audit": [
    "src/kernel",
    "src/peer",
    "type src/control/feed.ts",
    "type src/replication/api.ts",
    "src/world/world.ts",
  ],

  // Figures are pulled from whoever has them when somebody asks.
  "src/observability": [
    "src/kernel",
    "src/world/world.ts",
    "src/replication/api.ts",
    "type src/plane/api.ts",
    "type gossip/drivers/gossip-host.ts",
  ],

  // A node's part in what the cluster agrees on.
  "src/plane": [
    "src/kernel",
    "type src/config/types.ts",
    "src/consensus/core/core.ts",
    "type src/consensus/core",
    "src/consensus/driver",
    "src/control",
    "src/peer/link.ts",
    "type src/peer",
    "type src/replication/api.ts",
    "type src/replication/terms/owners.ts",
    "type src/replication/replica.ts",
    "type src/storage/raft-store.ts",
    "src/storage/store.ts",
    "src/world/world.ts",
  ],

  // Homes: which shards this node holds, and its ways to all others.
  "src/placement": [
    ...["src/kernel", "crdt/index.ts", "src/config/types.ts", "src/conflicts", "src/control", "src/peer", "src/plane"],
    ...[
      "src/replication",
      "src/documents",
      "src/gateways/editors",
      "src/storage/store.ts",
      "src/storage/closing.ts",
      "src/world",
    ],
  ],

  // What the store answers (RowKey, journal records) comes through the replica unchanged.
  "src/http": [
    ...["src/kernel", "src/chunks/body.ts", "type src/chunks/chunks.ts"],
    "crdt/index.ts",
    "src/conflicts",
    "src/config/names.ts",
    "src/config/election.ts",
    "src/config/networks.ts",
    "src/config/settings.ts",
    "src/config/types.ts",
    "src/config/units.ts",
    ...["type src/storage/store.ts", "src/storage/key-order.ts"],
    "src/replication/api.ts",
    "type src/replication/terms/owners.ts",
    "src/replication/requests/requests.ts",
    "src/replication/holds/hold.ts",
    "type src/replication/sealing/bucket-keys.ts",
    "src/documents",
    "src/gateways/editors",
    "src/queries/api.ts",
    // What may be asked of the control plane, and the state that it answers with.
    "src/plane/api.ts",
    ...["src/placement", "src/peer"],
    ...["src/control", "src/joining", "src/users"],
    "src/observability",
    "src/audit",
    ...["src/backup/archive/contents.ts", "src/backup/archive/in-turns.ts"],
    "type src/backup/archive",
    "type src/backup/making",
    ...["src/world/world.ts", "src/world/pace.ts", "src/world/shaping.ts", "src/world/within.ts"],
  ],

  // Speaks HTTP like any client; reads configuration files, and the log lines of the nodes that `dev` starts.
  "src/cli": [
    "src/kernel",
    "src/conflicts/policies.ts",
    "crdt/type-names.ts",
    "src/audit",
    "src/authority",
    "src/config",
    "src/joining",
    ...["src/gateways/hkp/armor.ts", "src/gateways/hkp/packets.ts", "type src/gateways/hkp/uploads.ts"],
    "src/observability/alarms.ts",
    "src/observability/dashboard.ts",
    "src/observability/log-line.ts",
    "src/package.ts",
    // Reads archives of backups without any node.
    "src/backup/archive",
    "src/world/archives.ts",
    "src/world/real/aead.ts",
    "src/world/real/archives/archives.ts",
    "type src/backup/restoring",
    // A restore judges objects by their versions.
    "src/chunks/body.ts",
    "type src/world/world.ts",
  ],

  // A cluster's own certificates.
  "src/authority": [
    "src/kernel",
    "gossip/index.ts",
    "type gossip/drivers/gossip-host.ts",
    "src/control",
    "src/peer",
    "src/plane/api.ts",
    "src/plane/waits.ts",
    "src/world/world.ts",
  ],

  // What is installed beside the code.
  "src/package.ts": [],

  // The wiring: node.ts knows everybody, members.ts joins gossip to what shows members, gossip-memory.ts to what keeps it.
  "src/gossip-memory.ts": [
    "src/kernel",
    "gossip/index.ts",
    "src/config",
    "type src/replication/api.ts",
    "src/world/world.ts",
  ],
  "src/members.ts": [
    "src/kernel",
    "gossip/drivers",
    "gossip/index.ts",
    "src/config",
    "src/http/deps.ts",
    "src/plane/neighbours.ts",
    "src/world/world.ts",
  ],
  "src/node.ts": [
    ...["src/kernel", "src/chunks", "src/users"],
    "src/backup/making",
    "crdt/index.ts",
    "gossip/drivers",
    "gossip/index.ts",
    "src/authority",
    "src/config",
    "src/conflicts",
    "src/storage/store.ts",
    "src/storage/closing.ts",
    "src/replication",
    "src/peer/link.ts",
    "type src/consensus/driver/settings.ts",
    "src/plane/plane.ts",
    "type src/control/schemas.ts",
    "src/control/state.ts",
    "src/observability",
    "src/audit",
    "src/documents",
    "src/gateways/editors",
    "src/queries",
    "src/queries/homes",
    "src/postgres",
    "src/gateways/gateways.ts",
    "src/http",
    "type src/joining",
    ...["src/members.ts", "src/hearing.ts", "src/placement"],
    "src/gossip-memory.ts",
    "src/telling.ts",
    "src/reloading.ts",
    ...["src/world/world.ts", "src/world/shaping.ts", "src/world/within.ts"],
  ],
  "src/hearing.ts": [
    "src/kernel",
    "src/chunks",
    "gossip/drivers",
    "src/replication",
    "src/members.ts",
    "src/gossip-memory.ts",
  ],
  "src/telling.ts": [
    "src/config",
    "type src/http/deps.ts",
    "type src/authority/keeper.ts",
    "type src/plane/plane.ts",
    "type src/storage/closing.ts",
    "type src/world/world.ts",
    "type gossip/drivers/gossip-host.ts",
  ],
  "src/reloading.ts": ["src/config", "type src/audit/log.ts", "type src/world/world.ts"],
  // A node before it has a cluster.
  "src/waiting.ts": [
    "src/config/types.ts",
    "src/http/door/waiting-room.ts",
    "type src/joining/wait.ts",
    "src/plane/waits.ts",
    "src/world/world.ts",
  ],
  "src/main.ts": [
    "src/kernel",
    "src/cli",
    "src/config",
    "src/engines/engines.ts",
    "src/joining/invitations.ts",
    "src/queries/sqlite/machine.ts",
    "src/observability",
    "src/node.ts",
    "src/package.ts",
    "src/storage/sqlite/version.ts",
    "src/waiting.ts",
    "src/backup/restoring",
    "src/plane/founding.ts",
    "src/plane/others.ts",
    "src/plane/recovery.ts",
    "src/world/world.ts",
    "src/world/real/world.ts",
    "src/world/real/line-files.ts",
    "src/world/real/archives/s3.ts",
    "src/world/real/post.ts",
    "src/world/real/process.ts",
  ],

  // Applications know the client, and nothing of a node.
  examples: ["src/client"],

  bench: ["crdt", "gossip", "src"],
  test: ["crdt", "gossip", "src", "examples", "bench", "vitest.config.ts"],
};
