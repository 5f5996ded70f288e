// The test files that the gate, `.ci/run`, runs. Two cores can't run them all in 25 minutes, so `.ci/run --all` runs the rest.

/** Outside test/e2e, the gate runs each file that costs less than this in test/cpu-times.tsv, or isn't listed there yet. */
export const COSTLY_SECONDS = 7;

/** These run whatever they cost: they search widely, or guard the rules for all code. */
export const AT_ANY_COST: readonly string[] = [
  "test/sim/{seeds,seeds-2,serial-order/serial-order,duplicates/duplicates}.test.ts",
  "test/{api/http,crdt,fuzz,mutants,storage,tidy}/**",
];

/** Paths in test/e2e, without `.test.ts`. Each subject has its cheap files here. None needs another system's client, because `.ci/run`
 *  installs those only for `--all`. Before you add a file, look up its cost in test/cpu-times.tsv. */
const BY_SUBJECT: Readonly<Record<string, readonly string[]>> = {
  "crashes and disks": ["node-kill", "raft-kill", "store-kill", "damage", "faults-full"],
  "replication under faults": ["ledger", "ledger-judge", "history", "faults-clock"],
  "releases and the package": ["released", "package", "builds", "loaded-code"],
  "the cluster": ["cluster", "cluster-life", "joining", "clock-at-founding"],
  gossip: ["discovery"],
  homes: ["homes-wall", "migration"],
  backups: ["backup-making", "backup-archive", "backup-roles", "backup-s3", "restore-access", "restore-devices"],
  security: ["secure-callers", "tokens", "audit", "persons", "persons-limits"],
  "the node's process": ["ports", "reload", "socket-thread", "open-connections"],
  memory: ["memory-campaign/checks", "memory-campaign/short-run"],
  operating: ["debug-bundle", "console", "console-taken", "console-policies"],
  "the CLI": ["cli", "cli-control", "cli-cut", "apply"],
  "rules for all commands": ["commands/consent", "commands/partial-results"],
  "clients and devices": ["offline-sqlite", "offline-storage", "offline-tutorial"],
  "documents and SQL": ["documents", "editors", "queries"],
  "a backend for tenants": ["unique-keys", "tenants"],
  gateways: ["redis-limits", "consul-limits"],
  "generated pages": ["client-page", "kinds-and-events/page"],
};

export const IN_GATE: readonly string[] = Object.values(BY_SUBJECT)
  .flat()
  .map((name) => `test/e2e/${name}.test.ts`);
