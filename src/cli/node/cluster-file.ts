import { randomBytes, randomUUID } from "node:crypto";
import { closeSync, existsSync, fsyncSync, mkdirSync, openSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { equalBytes, fromHex, toHex } from "../../kernel/bytes.ts";
import { renamePathSync, syncDirectorySync } from "../../platform.ts";
import type { OwnCluster } from "../../runtime/config/config.ts";
import { SETTINGS } from "../../runtime/config/settings.ts";
import type { Config, Following } from "../../runtime/config/types.ts";
import { address, seeds as seedList } from "../../runtime/config/value-parsers.ts";
import { CliError, EXIT } from "../framework/exit.ts";

// Reads and writes `cluster.json`, the file in a data directory that says which cluster the directory belongs to.

/** Returns the cluster of a node whose settings don't name one. It is read from the data directory; if there is none yet, a new one is made
 *  and stored there. */
export function ownCluster(dataDir: string): OwnCluster {
  return clusterOfData(dataDir) ?? saveOwnCluster(dataDir, makeOwnCluster());
}

/** Returns the cluster that a data directory belongs to; null if no node has used it. Throws a CliError if the directory has data, but only
 *  the settings had named its cluster, because any other cluster id would be wrong for this data. */
export function clusterOfData(dataDir: string): OwnCluster | null {
  const own = readOwnCluster(dataDir);
  const data = own === null ? dataIn(dataDir) : null;
  if (data === null) return own;
  throw new CliError(
    EXIT.usage,
    `${data} exists, but there is no cluster.json beside it: settings had named this node's cluster, and they are missing now. The data ` +
      "is fine, and nothing was changed. Start the node with the cluster.id, cluster.salt, cluster.seeds and gossip.label that it " +
      "had, and with all other settings of [cluster]. For a new node, use an empty data directory",
  );
}

/** Stores the settings that name the cluster with the data, so that later starts can omit them. Call this only once the cluster has
 *  confirmed them: a typo must not replace the salt that the data needs. */
export function saveConfirmedCluster({ node, cluster, gossip }: Config): void {
  const { id, salt, name, seeds, start } = cluster;
  const stored = readOwnCluster(node.dataDir);
  if (stored?.id === id && equalBytes(stored.salt, salt)) {
    if (!stored.hasRun) saveOwnCluster(node.dataDir, { ...stored, hasRun: true });
    return;
  }
  // A node that bootstrapped together with others must never bootstrap alone, even if its log is lost.
  const role = start.kind === "alone" ? "founder" : "member";
  saveOwnCluster(node.dataDir, { id, salt, name, role, seeds, label: gossip.label, hasRun: true });
}

/** Throws a CliError if the only node of a cluster has lost its store. No peer could fill a new store, so the node
 *  would report all records as absent. */
export function mustNotHaveLostOnlyStore(dataDir: string): void {
  const own = readOwnCluster(dataDir);
  const store = join(dataDir, STORE_FILE);
  if (own?.role !== "founder" || !own.hasRun || existsSync(store)) return;
  throw new CliError(
    EXIT.failed,
    `${store} is missing, and no other node has its data. Put the node's files back, or restore a backup into another directory. ` +
      "To accept the loss and start without the records, start the node once with --anew",
  );
}

/** True if the files beside the store prove that this node has run as one of several members. Earlier releases wrote no
 *  `hasRun`, but they too created the Raft log after the store. */
export function hasRunAsMember(dataDir: string): boolean {
  const own = readOwnCluster(dataDir);
  return own?.role === "member" && (own.hasRun === true || dataIn(dataDir) === join(dataDir, RAFT_FILE));
}

const LITERAL = /^(?:[\d.]+|\[[\da-f:.]+\]):\d+$/i;

/** Stores whether the cluster has other members. If everything except this file is lost, a node that had peers waits for them instead of
 *  bootstrapping the cluster again. A node that was alone may bootstrap. `others.gossip` has the peers' known gossip addresses. */
export function saveOtherMembers(
  dataDir: string,
  others: { readonly count: number; readonly gossip: readonly string[] },
): void {
  const own = readOwnCluster(dataDir);
  if (own === null) return;
  const role = others.count > 0 ? "member" : "founder";
  const seeds = own.seeds.every((seed) => LITERAL.test(seed)) ? others.gossip : own.seeds;
  if (role === own.role && String(seeds) === String(own.seeds)) return;
  saveOwnCluster(dataDir, { ...own, role, seeds });
}

/** Stores where a follower finds members at its next start. */
export function saveUpstreams(dataDir: string, upstreams: Following["upstreams"]): void {
  const own = readOwnCluster(dataDir);
  if (own?.following) saveOwnCluster(dataDir, { ...own, following: { ...own.following, upstreams } });
}

/** Reads `cluster.json`; null if this directory belongs to no cluster. Throws a CliError if the file is damaged. */
export function readOwnCluster(dataDir: string): OwnCluster | null {
  const path = pathIn(dataDir);
  const text = readIfThere(path);
  return text === null ? null : parseOwnCluster(path, text);
}

/** Writes `cluster.json`. It is on disk before the salt is used, because without the salt, records can't be found by their keys. */
export function saveOwnCluster(dataDir: string, own: OwnCluster): OwnCluster {
  const { id, salt, name, role, seeds, label, following, hasRun } = own;
  const stored = {
    id,
    salt: toHex(salt),
    ...(name !== null && { name }),
    role,
    ...(role === "member" && { seeds }),
    ...following,
    ...(label !== "" && { label }),
    ...(hasRun && { hasRun }),
  };
  writeSecretFile(pathIn(dataDir), `${JSON.stringify(stored, null, 2)}\n`);
  return own;
}

export function makeOwnCluster(name: string | null = null): OwnCluster {
  return { id: randomUUID(), salt: new Uint8Array(randomBytes(16)), name, role: "founder", seeds: [], label: "" };
}

const STORE_FILE = "data.db";
const RAFT_FILE = "consensus.sqlite";
/** Files that a node writes to its data directory (src/storage). If one of them is there, a node has used the directory. */
const DATA_FILES = [STORE_FILE, RAFT_FILE];

export function hasData(dataDir: string): boolean {
  return dataIn(dataDir) !== null;
}

/** True if a node has used the directory, or `starling init` or `join` has prepared it. */
export function isInUse(dataDir: string): boolean {
  return hasData(dataDir) || existsSync(pathIn(dataDir));
}

function dataIn(dataDir: string): string | null {
  return DATA_FILES.map((file) => join(dataDir, file)).find((path) => existsSync(path)) ?? null;
}

/** Throws a CliError if the directory already belongs to a cluster, or has data. */
export function mustBeFresh(dataDir: string, advice: string): void {
  const own = readOwnCluster(dataDir);
  if (own)
    throw new CliError(
      EXIT.failed,
      `${pathIn(dataDir)} says that this node ${own.role === "founder" ? "founded" : "joined"} a cluster already${own.name === null ? "" : ` (${own.name})`}: ${advice}`,
    );
  const dataFile = dataIn(dataDir);
  if (dataFile !== null)
    throw new CliError(EXIT.failed, `${dataFile} exists: a node has its data in this directory. ${capitalize(advice)}`);
}

function capitalize(text: string): string {
  return text.slice(0, 1).toUpperCase() + text.slice(1);
}

function pathIn(dataDir: string): string {
  return join(dataDir, "cluster.json");
}

function parseOwnCluster(path: string, text: string): OwnCluster {
  try {
    const data: unknown = JSON.parse(text);
    if (typeof data === "object" && data !== null) return ownClusterOf(new Map(Object.entries(data)));
  } catch {
    // the error below says that the file is damaged
  }
  throw damaged(path);
}

/** Reads the fields of `cluster.json`. Files of older versions have only the id and the salt. Throws if a field is not valid. */
export function ownClusterOf(fields: ReadonlyMap<string, unknown>): OwnCluster {
  const { id, salt: hex, name = null, role = "founder", seeds = [], label = "" } = Object.fromEntries(fields);
  const salt = fromHex(String(hex));
  const isName = name === null || (typeof name === "string" && name !== "");
  if (typeof id !== "string" || id === "" || salt.length < 16 || !isName) throw new Error("not what we wrote");
  if (role !== "founder" && role !== "member" && role !== "follower")
    throw new Error("a role of a later version, or none");
  const gossip = { seeds: seedList.parse(seeds), label: SETTINGS["gossip.label"].kind.parse(label) };
  return {
    id,
    salt,
    name,
    role,
    ...gossip,
    ...(fields.get("hasRun") === true && { hasRun: true }),
    ...(role === "follower" && { following: followingIn(fields) }),
  };
}

function followingIn(fields: ReadonlyMap<string, unknown>): Following {
  const version = fields.get("version");
  const upstreams = Object.entries(fields.get("upstreams") ?? {}).map(([id, at]) => [
    id,
    address.show(address.parse(at)),
  ]);
  if (typeof version !== "number" || upstreams.length === 0) throw new Error("a follower has a version and upstreams");
  return { version, upstreams: Object.fromEntries(upstreams) };
}

function damaged(path: string): CliError {
  return new CliError(
    EXIT.usage,
    `${path} is damaged. It contains the cluster's id and salt. Without them, records can't be found by their keys: restore it from a backup. All members of a cluster have the same id and salt. For a new node, use another data directory`,
  );
}

export function readIfThere(path: string): string | null {
  try {
    return readFileSync(path, "utf8");
  } catch (error) {
    if (error instanceof Error && "code" in error && error.code === "ENOENT") return null;
    throw new CliError(EXIT.failed, `cannot read ${path}: ${error instanceof Error ? error.message : String(error)}`);
  }
}

/** Writes a file atomically. Only its owner can read it (mode 0600). */
export function writeSecretFile(path: string, text: string): void {
  try {
    mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
    const draft = `${path}.new`;
    const file = openSync(draft, "w", 0o600);
    writeFileSync(file, text);
    fsyncSync(file);
    closeSync(file);
    renamePathSync(draft, path);
    // The rename must also survive a power loss. Otherwise there could be data with the new salt, but no file with that salt.
    syncDirectorySync(dirname(path));
  } catch (error) {
    throw new CliError(EXIT.failed, `cannot write ${path}: ${error instanceof Error ? error.message : String(error)}`);
  }
}
