// Chooses the files of test/e2e that the gate, `.ci/run`, runs. Two cores can't run them all in 25 minutes.
// The gate runs every test file outside test/e2e. A name below is a path in test/e2e, without `.test.ts`.

/** Runs on each commit: kills, power loss, TLS, the releases' data, the newest upgrade, the package, one browser, and
 *  the cheap files that check generated pages. */
export const CORE: readonly string[] = [
  "node-kill",
  "raft-kill",
  "store-kill",
  "power-loss",
  "secure",
  "released",
  "upgrade-from-released",
  "package",
  "browser-clients",
  "client-page",
  "openapi-client",
  "kinds-and-events/page",
];

/** For a source folder, how the names of its tests begin. Tests in one process cover the folders that aren't listed. */
export const BY_FOLDER: Readonly<Record<string, readonly string[]>> = {
  bench: ["bench"],
  bin: ["builds", "first-steps", "loaded-code", "node-versions"],
  examples: ["applications", "booking", "chart", "examples", "proxies"],
  gossip: ["discovery", "serf"],
  "src/api/console": ["console"],
  "src/api/consul": ["consul"],
  "src/api/editors": ["editors"],
  "src/api/hkp": ["gpg"],
  "src/api/http": ["clients", "flood", "open-connections"],
  "src/api/metrics": ["alarms"],
  "src/api/postgres": ["postgres"],
  "src/api/redis": ["redis"],
  "src/api/s3": ["opentofu", "s3"],
  "src/cli": ["cli", "dev", "import-once", "kill-import", "new-project"],
  "src/client": ["offline"],
  "src/cluster/backup": ["backup", "fire-drill", "replay", "restore"],
  "src/cluster/bootstrap": ["joining"],
  "src/cluster/control-plane": ["cluster"],
  "src/cluster/followers": ["follower"],
  "src/cluster/placement": ["homes", "migration", "resharding"],
  "src/core/metadata": ["kinds-and-events"],
  "src/db/sql": ["queries"],
  "src/replica": ["damage", "failover", "ledger", "restarts"],
  "src/replica/documents": ["documents"],
  "src/runtime": ["faults-network", "ports", "reload", "socket-thread", "traces"],
  "src/security": ["audit", "persons", "secure", "tokens"],
  "src/storage": ["damage", "faults-full", "faults-io", "faults-torn", "node-sqlite"],
  "src/testing": ["new-project", "offline-tutorial", "testing"],
  template: ["new-project", "offline-tutorial"],
};

/** The other files are dealt into this many shares of about equal cost, and the seed chooses one share. */
export const SHARES = 5;

/** The CPU time that the tests of changed folders may add. Without a limit, a wide change would run everything. */
export const CHANGED_SECONDS_MAX = 150;

/** The assumed cost of a file that test/cpu-times.tsv doesn't list yet. */
const UNKNOWN_SECONDS = 20;

export interface Inputs {
  /** The test files in test/e2e that `npm test` doesn't run. All paths are relative to the repository's root. */
  readonly files: readonly string[];
  readonly cpuSeconds: ReadonlyMap<string, number>;
  /** The files of any kind that recent commits have changed. */
  readonly changed: readonly string[];
  readonly seed: number;
}

/** Each file is in exactly one list. */
export interface Selection {
  readonly core: readonly string[];
  readonly share: readonly string[];
  readonly ofChanges: readonly string[];
  readonly leftOut: readonly string[];
}

export const nameOf = (file: string): string => file.slice("test/e2e/".length, -".test.ts".length);

export function select({ files, cpuSeconds, changed, seed }: Inputs): Selection {
  const cost = (file: string): number => cpuSeconds.get(file) ?? UNKNOWN_SECONDS;
  const core = files.filter((file) => CORE.includes(nameOf(file)));
  const cheapestFirst = files
    .filter((file) => !core.includes(file))
    .sort((a, b) => cost(a) - cost(b) || (a < b ? -1 : 1));
  const share = cheapestFirst.filter((_, i) => i % SHARES === seed % SHARES);
  const others = cheapestFirst.filter((file) => !share.includes(file));

  // A test file that has changed itself comes before the tests of a changed folder.
  const wanted = new Set([...others.filter((file) => changed.includes(file)), ...testsOfFolders(changed, others)]);
  const ofChanges: string[] = [];
  let secondsLeft = CHANGED_SECONDS_MAX;
  for (const file of wanted)
    if (cost(file) <= secondsLeft) {
      ofChanges.push(file);
      secondsLeft -= cost(file);
    }
  return { core, share, ofChanges, leftOut: others.filter((file) => !ofChanges.includes(file)).sort() };
}

function testsOfFolders(changed: readonly string[], files: readonly string[]): string[] {
  const beginnings = Object.entries(BY_FOLDER)
    .filter(([folder]) => changed.some((path) => path.startsWith(`${folder}/`)))
    .flatMap(([, names]) => names);
  return files.filter((file) => beginnings.some((beginning) => nameOf(file).startsWith(beginning)));
}
