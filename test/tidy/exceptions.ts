// What is known not to be tidy, and why. An entry that is no longer needed fails, so that the lists only say what is true.

/** Files in which a function of more than 70 lines was let through, and why. None. */
export const LONG_FUNCTIONS: Readonly<Record<string, string>> = {};

/** Source files that nothing in the product imports, and which lead to others. */
export const LONELY: Readonly<Record<string, string>> = {
  "src/api/http/error-catalog/catalog.ts":
    "the texts of the manual's page of errors: the product imports only the list of types that is generated from it",
  "src/storage/memory/store.ts":
    "the store of simulated nodes: imported by tests only, and held to the same contract kit",
  "src/storage/blobs/memory.ts": "the simulator's files of objects; it stands beside their interface",
  "src/storage/memory/raft-store.ts":
    "the Raft state of simulated members: imported by tests only, and held to the same contract kit",
};

/** Packages that are imported without a line in package.json. */
export const BORROWED: Readonly<Record<string, string>> = {
  "@hocuspocus/extension-redis in bench/hocuspocus.ts":
    "a peer's server, which the bench installs in a folder of its own",
  "@hocuspocus/extension-sqlite in bench/hocuspocus.ts": "the same",
};

/** Metrics that no test names, without `starling_` and `_total`, in alphabetical order. */
export const UNTESTED_METRICS: readonly string[] = [
  "backup_failures",
  "chunks_unnamed",
  "copies_refused",
  "refused_invitations",
  "shards_changing",
  "shards_held",
  "shards_not_ready",
  "trace_spans",
];
