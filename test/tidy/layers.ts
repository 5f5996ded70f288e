import { importsOf, type Source } from "./tree.ts";

/** The layers of the product, the lowest first. A file belongs to the longest name that it is or lies under. It may import its own layer
 *  and those before it. */
export const LAYERS: readonly string[] = [
  "src/package.ts",
  "src/platform.ts",
  "src/source-lines.ts",
  "src/kernel",
  "crdt",
  "gossip",
  "src/core",
  "src/storage",
  "src/runtime",
  "gossip/drivers",
  "src/replica",
  "src/cluster",
  "src/security",
  "src/db",
  "src/db/tokens",
  "src/db/values",
  "src/db/problems.ts",
  "src/db/event-queue.ts",
  "src/db/schemas",
  "src/db/rules",
  "src/db/shard",
  "src/db/local-shard.ts",
  "src/db/consistency",
  "src/db/router",
  "src/db/rows",
  "src/db/objects",
  "src/db/files",
  "src/db/records",
  "src/db/documents",
  "src/db/ranges",
  "src/db/conflicts",
  "src/db/changes",
  "src/db/mirror",
  "src/db/sql",
  "src/db/database.ts",
  "src/db/api.ts",
  "src/client",
  "src/api",
  "src/node",
  "src/cli",
  "src/main.ts",
  "src/testing",
];

/** Code that touches the machine, or stands in for it, and who may import it. All others get it handed in, so that the simulator can run
 *  them. */
const DRIVERS: Readonly<Record<string, readonly string[]>> = {
  "src/platform.ts": [
    "src/storage/sqlite",
    "src/runtime/env/real",
    "src/db/sql/sqlite",
    "src/cli",
    "src/main.ts",
    "src/testing",
  ],
  "src/storage/sqlite": ["src/runtime/env/real", "src/db/sql/sqlite", "src/main.ts"],
  "src/storage/disk-space.ts": ["src/storage/sqlite", "src/runtime/env/real"],
  "src/storage/memory": [],
  "src/runtime/env/real": [
    "gossip/drivers/pool.ts",
    "src/replica/documents/threads",
    "src/db/sql/sqlite",
    "src/cli",
    "src/main.ts",
  ],
  "src/replica/documents/threads": ["src/main.ts"],
  "src/db/sql/sqlite": ["src/api/postgres", "src/main.ts"],
  "src/node/node.ts": ["src/main.ts"],
};

/** These share the listener with the HTTP API, and nothing else. */
const BESIDE_HTTP = /^src\/api\/(?:s3|hkp|consul|postgres|redis|editors|gateway|listener)\//;

/** These reach data through src/db alone. */
const ADAPTERS =
  /^src\/api\/(?:s3|hkp|consul|postgres|redis|editors|http\/(?:records|buckets|conflicts|documents|services|sql))\//;
const BELOW_DB = /^src\/(?:replica|cluster\/placement)\//;

/** What src/api may import of src/db: its entry, and the SQL driver. */
const DB_FOR_PROTOCOLS = /^src\/db\/(?:api\.ts$|sql\/sqlite\/)/;
/** These serve clients while a node waits to start. The entry would load the whole database before their port opens. */
const BEFORE_DB = /^src\/api\/(?:http\/startup\/|listener\/body\.ts$)/;
const DB_BEFORE_START = /^src\/db\/(?:values\/|problems\.ts$)/;

const isUnder = (path: string, name: string): boolean => path === name || path.startsWith(`${name}/`);

/** The index in LAYERS; -1 for a file that is in none. */
export function layerOf(path: string): number {
  const [longest = ""] = LAYERS.filter((name) => isUnder(path, name)).sort((a, b) => b.length - a.length);
  return LAYERS.indexOf(longest);
}

/** May a file of the product import this other file of the repository? */
export function mayImport(from: string, to: string): boolean {
  if (layerOf(to) < 0 || layerOf(to) > layerOf(from)) return false;
  if (BESIDE_HTTP.test(from) && isUnder(to, "src/api/http")) return false;
  if (ADAPTERS.test(from) && BELOW_DB.test(to)) return false;
  if (isUnder(from, "src/api") && isUnder(to, "src/db"))
    if (!(BEFORE_DB.test(from) ? DB_BEFORE_START : DB_FOR_PROTOCOLS).test(to)) return false;
  // The client library is bundled alone, for browsers.
  if (isUnder(from, "src/client")) return isUnder(to, "src/client");
  return Object.entries(DRIVERS).every(
    ([driver, users]) => !isUnder(to, driver) || [driver, ...users].some((user) => isUnder(from, user)),
  );
}

/** The imports of these files that break the order of layers, as `from → to`. */
export function wrongImports(files: readonly Source[]): string[] {
  return files.flatMap((file) =>
    importsOf(file)
      .filter(({ target }) => /\.tsx?$/.test(target) && !mayImport(file.path, target))
      .map(({ target }) => `${file.path} → ${target}`),
  );
}

/** Files that lead back to themselves through their imports, types included, and those that lie between two such cycles. */
export function inCycles(files: readonly Source[]): string[] {
  const left = new Map(files.map((file) => [file.path, new Set(importsOf(file).map(({ target }) => target))]));
  // A file that none imports, or that imports none, is in no cycle.
  for (let size = -1; size !== left.size;) {
    size = left.size;
    const imported = new Set([...left.values()].flatMap((targets) => [...targets]));
    for (const [path, targets] of left)
      if (!imported.has(path) || ![...targets].some((target) => left.has(target))) left.delete(path);
  }
  return [...left.keys()].sort();
}
