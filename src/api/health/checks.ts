import { rfc3339 } from "../../db/api.ts";
import { UPLOAD_KEYS } from "../../kernel/device-mark-keys.ts";
import { detoursOf, type HealthReport, type ReplicaStatus } from "../../replica/api.ts";
import type { Owner } from "../../replica/types/replica-set.ts";
import { differingVoters } from "../../runtime/config/election.ts";
import type { OwnCertificates } from "../../runtime/env/env.ts";
import type { Access } from "../../security/auth/access.ts";
import type { Principal } from "../../security/auth/principal.ts";
import type { RowKey } from "../../storage/store.ts";
import type { HttpDeps, MemberView } from "../http/deps.ts";
import type { LoadSampler } from "../metrics/load-sampler.ts";
import type { OpenPorts } from "../metrics/open-ports.ts";
import { backgroundFinding } from "./background-work.ts";
import { countersFinding } from "./counters.ts";
import { type Finding, found, type MayRead, repairAdvice, warning } from "./finding.ts";
import { linksFinding } from "./links.ts";
import { memoryFinding } from "./memory.ts";
import { electionsFinding, lagFinding, raftStatusOf } from "./raft.ts";
import { schemasFinding } from "./schemas.ts";
import { setsFinding } from "./sets.ts";
import { homesFinding, shardsFinding } from "./shards.ts";
import { stockFinding } from "./stock.ts";
import { maintenanceFinding, movesFinding, rebalanceFinding } from "./warnings.ts";

// The health checks of a node. The status, the health report, the metrics and the reports to other nodes all come from this one list.

const DAY_MS = 86_400_000;
/** Enough time to get a new certificate if an operator has to do that manually. */
const SOON_DAYS = 30;
const URGENT_DAYS = 7;

type CheckDeps = HttpDeps & { readonly access: Pick<Access, "memberships">; readonly ports: OpenPorts };

type HealthCheck =
  /** A check that only the node itself can make. If it fails, the node reports it to the others. */
  | { readonly isOwn: true; readonly look: (api: CheckDeps, status: ReplicaStatus, mayRead: MayRead) => Finding | null }
  /** A check of what all nodes can see. */
  | {
      readonly isOwn: false;
      readonly look: (api: HttpDeps, status: ReplicaStatus) => Finding | null | Promise<Finding | null>;
    };

/** All health checks, in the order in which they are shown; docs/operate/monitoring.md explains each, and `/metrics` has a line for each.
 *  `look` returns null if there is nothing to check at this node. */
const CHECKS: { readonly [name: string]: HealthCheck } = {
  storage: { isOwn: true, look: (_, { failed, disk }) => found(failed === undefined, failed ?? STORAGE[disk.level]) },
  ready: { isOwn: true, look: readiness },
  consensus: { isOwn: true, look: consensus },
  lag: { isOwn: true, look: lagFinding },
  elections: { isOwn: true, look: electionsFinding },
  disk: { isOwn: true, look: diskFinding },
  memory: { isOwn: true, look: memoryFinding },
  clock: { isOwn: true, look: clock },
  members: { isOwn: false, look: members },
  links: { isOwn: false, look: linksFinding },
  upstream: { isOwn: true, look: upstreamFinding },
  rows: { isOwn: true, look: rows },
  entries: { isOwn: true, look: entries },
  counters: { isOwn: true, look: (api, _, mayRead) => countersFinding(api, mayRead) },
  stock: { isOwn: true, look: (api, _, mayRead) => stockFinding(api, mayRead) },
  objects: { isOwn: true, look: (api, _, mayRead) => objectsFinding(api, mayRead) },
  sets: { isOwn: true, look: ({ access }) => setsFinding(access.memberships) },
  shards: { isOwn: true, look: shardsFinding },
  homes: { isOwn: false, look: homesFinding },
  certificate: { isOwn: true, look: certificate },
  audit: {
    isOwn: true,
    look: ({ audit: { lastError } }) =>
      lastError === null ? null : found(false, `the audit log can't be written: ${lastError}`),
  },
  sqlite: {
    isOwn: true,
    look: ({ env: { sqlite } }) => (sqlite ? found(sqlite.fault === null, sqlite.fault ?? sqlite.version) : null),
  },
  backup: { isOwn: false, look: backupFinding },
  background: { isOwn: false, look: backgroundFinding },
  maintenance: { isOwn: false, look: maintenanceFinding },
  moves: { isOwn: false, look: movesFinding },
  rebalance: { isOwn: false, look: rebalanceFinding },
  schemas: { isOwn: false, look: ({ plane }) => schemasFinding(plane.state) },
  others: { isOwn: false, look: others },
};

export const CHECK_NAMES: readonly string[] = Object.keys(CHECKS);

type Check = Finding & { readonly name: string };

/** Runs all checks. @param reader the caller who reads the details; without a reader, the details name no keys */
export async function checksOf(api: CheckDeps, status: ReplicaStatus, reader?: Principal): Promise<Check[]> {
  const mayRead = (bucket: string): boolean => reader?.may("read", bucket) ?? false;
  const checks: Check[] = [];
  for (const [name, { look }] of Object.entries(CHECKS)) {
    const finding = await look(api, status, mayRead);
    if (finding) checks.push({ name, ...finding });
  }
  return checks;
}

/** The condition that this node reports to the others. */
export function conditionOf(api: CheckDeps & { readonly load: LoadSampler }): HealthReport {
  const status = api.replica.status();
  const checks = Object.entries(CHECKS).flatMap(([name, check]) => {
    const finding = check.isOwn ? check.look(api, status, () => false) : null;
    return finding && !finding.ok ? [{ name, ...finding }] : [];
  });
  const ready = status.ready && status.failed === undefined;
  const { disk, behindEntries, digest } = status;
  const report = {
    ready,
    checks,
    disk: disk.level,
    behindEntries,
    load: api.load.now(status),
    digest,
    audit: api.audit.head,
  };
  const detours = detoursOf(api.replica.owners, status.peers);
  return detours.length === 0 ? report : { ...report, detours };
}

export function stateOf(checks: readonly Check[]): "healthy" | "degraded" | "unavailable" {
  const failed = new Set(checks.filter(({ ok }) => !ok).map(({ name }) => name));
  // If one of these two checks fails, this node can't serve at all.
  if (failed.has("storage") || failed.has("ready")) return "unavailable";
  return failed.size > 0 ? "degraded" : "healthy";
}

// ---- the checks

const STORAGE: Readonly<Record<ReplicaStatus["disk"]["level"], string>> = {
  ample: "writing",
  low: "writing",
  scarce: "working, but short of disk space",
  full: "working, but short of disk space",
};

const DISK: Readonly<Record<ReplicaStatus["disk"]["level"], string>> = {
  ample: "there is enough disk space",
  low: "disk space is low: imports are refused",
  scarce: "disk space is very low: only deletes and conflict resolutions are accepted",
  full: "the disk is full: only reads are served until space is freed",
};

function diskFinding(_: HttpDeps, { disk: { level, isShortOfInodes } }: ReplicaStatus): Finding {
  const cause = isShortOfInodes
    ? ". The disk is short of inodes: remove files, or move to a file system with more inodes"
    : "";
  return found(level === "ample", DISK[level] + cause);
}

function readiness(api: CheckDeps, status: ReplicaStatus): Finding {
  if (api.ports.whyClosed !== undefined) return found(false, api.ports.whyClosed);
  const { waitsFor } = api.plane;
  const forming = api.plane.readiness();
  // Maintenance is planned: it is shown, but doesn't fail this check.
  const why = withProgress(waitsFor ?? redirectReason(api) ?? status.readyWarning ?? forming.warning, status);
  const isReady = status.ready && forming.ready && waitsFor === null;
  return found(isReady, why ?? (status.ready ? "caught up" : "catching up with its peers"));
}

/** Without a leader nothing can be committed. A node that can't read the committed state doesn't follow a leader. Reads and writes of
 *  data continue in both cases (I10). */
function consensus(api: HttpDeps, status: ReplicaStatus): Finding {
  const { plane, config, members, upstream } = api;
  const { leader, term, state, reason, voters } = raftStatusOf(api, status);
  if (upstream) return found(leader !== null, leader === null ? "no leader is known" : `${leader} leads`);
  if (leader !== null && state !== "failed") {
    const known = new Map<string, MemberView>(members().map((member) => [member.id, member]));
    const differing = differingVoters(config.settings, voters, (node) => known.get(node));
    return found(true, `${leader} leads in term ${term}${differing === null ? "" : `. Warning: ${differing}`}`);
  }
  const why =
    state === "running" ? "no leader is known: the configuration can't be changed" : `${state}: ${reason ?? ""}`;
  return found(false, plane.waitsFor === null ? `${why}; reads and writes continue` : why);
}

function clock(api: HttpDeps, status: ReplicaStatus): Finding {
  const { suspect, clocks, offsetMs, uncertaintyMs, apart } = status.clock;
  // The clock of a node that was removed stays known for a day.
  if (apart && otherOwners(api).some(({ id }) => id === apart.peer)) {
    const where = `${offsetText(apart.offsetMs, apart.uncertaintyMs)} ${apart.peer}`;
    const harm = "one of the two clocks is wrong, and the one that is ahead wins conflicts";
    return found(false, `${where}: ${harm}. Check the time synchronisation of both machines`);
  }
  if (offsetMs === null) return found(true, `no median: ${clocks} known, but three clocks are needed`);
  const where = `${offsetText(offsetMs, uncertaintyMs)} the median of ${clocks}`;
  return found(!suspect, suspect ? `${where}: writes at this node are marked clock-suspect` : where);
}

function offsetText(offsetMs: number, uncertaintyMs: number | null): string {
  return `${Math.abs(offsetMs)} ± ${uncertaintyMs} ms ${offsetMs < 0 ? "behind" : "ahead of"}`;
}

function members(api: HttpDeps): Finding {
  const known = new Map(api.members().map((member) => [member.id, member]));
  const notAlive = otherOwners(api).flatMap(({ id }) => (known.get(id)?.state === "alive" ? [] : [id]));
  return found(notAlive.length === 0, notAlive.length === 0 ? "all owners alive" : `not alive: ${notAlive.join(", ")}`);
}

/** Null unless this node is a follower. */
function upstreamFinding({ upstream }: HttpDeps): Finding | null {
  if (!upstream) return null;
  const { node, whyCutOff } = upstream;
  return found(node !== null, node === null ? whyCutOff : `this follower sends writes to ${node}`);
}

function rows(_: HttpDeps, { partitions }: ReplicaStatus): Finding {
  const damaged = partitions.reduce((sum, { damagedLeaves }) => sum + damagedLeaves, 0);
  return found(
    damaged === 0,
    damaged === 0 ? "no damaged leaf" : `${damaged} damaged leaves: ${repairAdvice(partitions)}`,
  );
}

const ENTRIES_NAMED = 3;

/** Null unless a bad entry has stopped a writer in a partition, of the data without a home or of a shard. */
function entries({ placement }: HttpDeps, { badEntries }: ReplicaStatus, mayRead: MayRead): Finding | null {
  const ofShards = (placement?.shards.all ?? []).flatMap(({ shard, replica }) =>
    replica.badEntries().map((entry) => ({ ...entry, where: ` of shard ${shard.name}` })),
  );
  const all = [...badEntries.map((entry) => ({ ...entry, where: "" })), ...ofShards];
  if (all.length === 0) return null;
  const named = all.slice(0, ENTRIES_NAMED).map(({ partition, where, actor, seq, bucket, key, reason }) => {
    const record = mayRead(bucket) ? ` (${bucket}/${JSON.stringify(key)}: ${reason})` : "";
    return `entry ${seq} of ${actor} in partition ${partition}${where}${record}`;
  });
  const more = all.length > named.length ? ` and ${all.length - named.length} more` : "";
  return found(
    false,
    `can't apply ${named.join(", ")}${more}. That writer's later writes to that partition wait: report this bug, and upgrade`,
  );
}

function certificate({ env, security, config }: HttpDeps): Finding | null {
  const lifetimeMs = security?.fingerprint ? config.settings["security.certificate_life"] : undefined;
  return env.certificates ? certificateFinding(env.certificates, env.clock.wallMs(), lifetimeMs) : null;
}

/** The faults that other owners reported about themselves. Owners that can't be reached are named by `members` and `links`. */
function others(api: HttpDeps): Finding {
  const { reports } = api.others;
  const problems = otherOwners(api).flatMap(({ id }) => {
    const report = reports.get(id);
    if (!report || report.checks.length === 0) return [];
    const missing = report.behindEntries ? [`it is missing ${report.behindEntries} entries`] : [];
    const what = [...report.checks.map(({ name, detail }) => `${name}: ${detail}`), ...missing].join("; ");
    return [`${id}, as of ${rfc3339(report.atMs)}: ${what}`];
  });
  return found(problems.length === 0, problems.length === 0 ? "no other node reports a problem" : problems.join(" | "));
}

function otherOwners(api: HttpDeps): readonly Owner[] {
  return api.replica.owners.others;
}

/** Adds the progress to the reason why clients should use other nodes, so that operators can tell how long it will last. */
export function withProgress(why: string | undefined, { progress }: ReplicaStatus): string | undefined {
  return why !== undefined && progress !== undefined ? `${why}; ${progress}` : why;
}

/** Why clients should be sent to other nodes, though this node still responds to requests. */
export function redirectReason({ plane, replica }: HttpDeps): string | undefined {
  const { node } = replica;
  if (plane.state === null || replica.owners.isFollower) return undefined;
  const member = plane.state.members.get(node);
  if (!member) return `${node} is not a member of ${plane.state.cluster.name}: send requests to others`;
  const why = {
    active: undefined,
    joining: "is joining and has no data yet",
    draining: "is handing over its data and leaving",
    maintenance: "is in maintenance",
  };
  const stateText = why[member.state];
  return stateText && `${node} ${stateText}: send requests to others`;
}

/** The health check `backup`. Null if no backups are made on schedule. */
function backupFinding({ backups }: Pick<HttpDeps, "backups">): Finding | null {
  const view = backups?.view();
  if (!view || view.to === "") return null;
  const last = view.newest ? `the newest backup is from ${rfc3339(view.newest.atMs)}` : "there is no backup yet";
  const { shard, atMs = null } = view.shards?.oldest ?? {};
  const ofShard =
    atMs === null
      ? `no backup of shard ${shard} is known`
      : `shard ${shard} has waited longest, since ${rfc3339(atMs)}`;
  const details = [last, ...(shard === undefined ? [] : [ofShard]), ...(view.trouble === null ? [] : [view.trouble])];
  const ok = !view.isLate && !view.isLost && !view.isIncomplete && !view.hasOtherKey;
  return ok && view.trouble !== null ? warning(details.join("; ")) : found(ok, details.join("; "));
}

/** What health reports about a certificate: a warning 30 days before it expires, a more urgent one 7 days before, and a warning
 *  if a clock is or was wrong.
 *  @param lifetimeMs the lifetime of certificates that nodes renew by themselves: if that is short, the warning comes when two thirds
 *  of it are over */
export function certificateFinding(
  { beginsAtMs, expiresAtMs }: Pick<OwnCertificates, "beginsAtMs" | "expiresAtMs">,
  nowMs: number,
  lifetimeMs: number = Number.POSITIVE_INFINITY,
): { readonly ok: boolean; readonly detail: string } {
  if (beginsAtMs > nowMs) {
    const detail = `not valid before ${rfc3339(beginsAtMs)}: this node's clock is behind, or was ahead when it was made`;
    return { ok: false, detail };
  }
  const days = Math.floor((expiresAtMs - nowMs) / DAY_MS);
  const date = rfc3339(expiresAtMs);
  if (expiresAtMs - nowMs >= Math.min(SOON_DAYS * DAY_MS, lifetimeMs / 3))
    return { ok: true, detail: `valid until ${date}` };
  const what = expiresAtMs < nowMs ? `expired at ${date}` : `expires in ${days} days, at ${date}`;
  const advice = days < URGENT_DAYS ? "urgent: without a new one, peers and clients refuse this node" : "renew it";
  return { ok: false, detail: `${what}: ${advice}` };
}

// The health check of the objects whose chunks this node stores.

/** The health check `objects`. Null in a cluster without objects. */
export function objectsFinding(
  { chunks }: { readonly chunks?: Pick<NonNullable<HttpDeps["chunks"]>, "figures"> },
  mayRead: MayRead,
): Finding | null {
  const figures = chunks?.figures();
  if (!figures) return null;
  const { incomplete, firstIncomplete, trouble, stopsSweeps } = figures;
  if (stopsSweeps) {
    const cause = `no reachable node has the list of chunks of ${objectText(stopsSweeps, mayRead)}`;
    const remedy = isUpload(stopsSweeps) ? "wait until the upload expires" : "delete that object with all its versions";
    const advice = `Bring back the nodes that are down. If none is down, ${remedy}`;
    return found(false, `this node deletes no files, because ${cause}. ${advice}`);
  }
  if (incomplete === 0) return found(true, "this node has the files of all objects");
  const summary =
    incomplete === null ? "this node is checking for missing files" : `${incomplete} objects are missing files here`;
  if (trouble === null) return found(true, summary);
  return found(
    false,
    `${summary}: ${trouble}${firstIncomplete ? `; one is ${objectText(firstIncomplete, mayRead)}` : ""}`,
  );
}

/** The parts of an upload are stored under an internal key, which clients can neither read nor delete. */
function isUpload({ key }: RowKey): boolean {
  return key.startsWith(UPLOAD_KEYS);
}

/** Everybody who may read health learns the bucket. Only callers who may read that bucket learn the key. */
function objectText({ bucket, key }: RowKey, mayRead: MayRead): string {
  if (isUpload({ bucket, key })) return `an unfinished upload in bucket ${bucket}`;
  return mayRead(bucket)
    ? `object ${JSON.stringify(key)} in bucket ${bucket}`
    : `an object in bucket ${bucket} (only readers of the bucket see its key)`;
}
