// The files of test/e2e that the gate, `.ci/run`, runs. Two cores can't run them all in 25 minutes, so `.ci/run --all` runs the rest.
// The gate runs every test file outside test/e2e. A name below is a path in test/e2e, without `.test.ts`.

/** Each subject has its broadest file here, and its cheap ones. Before you add a file, look up its cost in test/cpu-times.tsv. */
const BY_SUBJECT: Readonly<Record<string, readonly string[]>> = {
  "crashes and disks": ["node-kill", "raft-kill", "store-kill", "power-loss", "damage", "faults-full", "faults-io"],
  "replication under faults": ["ledger", "ledger-judge", "history", "failover", "regions", "faults-clock"],
  "releases and the package": ["released", "upgrade-from-released", "package", "builds", "loaded-code", "first-steps"],
  "the cluster": ["cluster", "cluster-life", "cluster-life-recover", "joining", "clock-at-founding", "follower"],
  gossip: ["discovery", "serf"],
  homes: ["homes-wall", "migration", "resharding"],
  backups: [
    "backup-making",
    "backup-archive",
    "backup-roles",
    "backup-s3",
    "restore-access",
    "restore-twice",
    "restore-devices",
    "replay",
  ],
  security: ["secure", "secure-callers", "tokens", "audit", "persons", "persons-limits", "upgrade-access"],
  "the node's process": ["ports", "reload", "socket-thread", "open-connections", "surroundings"],
  operating: ["alarms", "traces", "debug-bundle", "chart", "proxies", "console", "console-taken"],
  "the CLI": ["cli", "cli-control", "cli-cut", "cli-life", "apply", "kill-import", "dev"],
  "rules for all commands": ["commands/consent", "commands/partial-results"],
  "clients and devices": ["clients", "browser-clients", "offline", "offline-sqlite", "offline-storage"],
  applications: ["offline-tutorial", "applications", "examples", "testing"],
  "documents and SQL": ["documents", "editors", "editors-refused", "queries", "postgres-clients"],
  gateways: ["redis-clients", "redis-clients-regions", "redis-limits", "s3", "consul", "consul-limits", "gpg"],
  "generated pages": ["client-page", "openapi-client", "kinds-and-events/page"],
  benchmarks: ["bench", "bench-proxy"],
};

export const IN_GATE: readonly string[] = Object.values(BY_SUBJECT)
  .flat()
  .map((name) => `test/e2e/${name}.test.ts`);
