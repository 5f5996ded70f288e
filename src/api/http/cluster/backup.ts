import { isFullBackup, type OwnerThen } from "../../../cluster/backup/archive/manifest.ts";
import type { BackupRun, ShardsRun } from "../../../cluster/backup/create/runner.ts";
import { check, type View } from "../../../db/api.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import { formatDuration } from "../../../runtime/config/units.ts";
import { checkParameters, type HttpRequest, parseQuery } from "../../listener/request.ts";
import { type Api, jsonResponse, noteAct, rfc3339 } from "../handler/api.ts";
import { readSmallJsonIfAny } from "../handler/control.ts";
import { backupSchema } from "../handler/schemas.ts";

// The handlers that begin a backup and show its progress.

/** `POST /v1/backup`: starts a backup of this node's data and of all shards, or joins the running one. `GET /v1/backup` shows progress. */
export async function startBackup(api: Api, call: HttpRequest): Promise<Response> {
  checkParameters(parseQuery(call.search), []);
  const { to, full } = check(backupSchema, await readSmallJsonIfAny(call), "bad-backup");
  const run = backupsOf(api).begin(to ?? null, full);
  noteAct(api, call, "backup", { to: run.to, id: run.id });
  return jsonResponse(api, call, runView(run), { status: 202, headers: { location: "/v1/backup" } });
}

/** `GET /v1/backup`: the cluster's newest backup, and the newest one that this node makes or made. */
export function getBackup(api: Api, call: HttpRequest): Response {
  checkParameters(parseQuery(call.search), []);
  const { to, everyMs, newest, isLate, run, trouble, failures, shards } = backupsOf(api).view();
  return jsonResponse(api, call, {
    node: api.replica.node,
    to: to === "" ? null : to,
    every: formatDuration(Math.round(everyMs)),
    keep: formatDuration(api.config.settings["backup.keep"]),
    newest: newest && { name: newest.name, at: rfc3339(newest.atMs) },
    ...(shards && {
      shards: {
        count: shards.count,
        oldest: { shard: shards.oldest.shard, at: shards.oldest.atMs === null ? null : rfc3339(shards.oldest.atMs) },
        all: shards.all.map((entry) => ({
          shard: entry.shard,
          at: entry.atMs === null ? null : rfc3339(entry.atMs),
          late: entry.isLate,
        })),
      },
    }),
    late: isLate,
    trouble,
    failures,
    run: run && runView(run),
  });
}

function backupsOf({ backups }: Api): NonNullable<Api["backups"]> {
  if (!backups) throw new ProblemError("not-found", "this node makes no backups");
  return backups;
}

function runView({ id, to, progress, ended, shards, keyName, damage }: BackupRun): View {
  const made = ended?.made ?? null;
  const endedMs = ended && shards?.endedMs !== null ? Math.max(ended.atMs, shards?.endedMs ?? 0) : null;
  const reason =
    (ended?.made ? ended.loss : ended?.reason) ?? whyNotAll(shards) ?? lossIn(shards) ?? whyOtherKey(shards, keyName);
  return {
    id,
    state: endedMs === null ? "running" : reason === null ? "done" : "failed",
    to,
    started: rfc3339(progress.startedMs),
    finished: endedMs === null ? null : rfc3339(endedMs),
    progress: { done: progress.partitionsDone, total: progress.partitions, unit: "partitions" },
    rows: progress.rows,
    entries: progress.entries,
    storedBytes: progress.storedBytes,
    backup: made && { name: made.name, at: rfc3339(made.atMs), before: made.before, full: isFullBackup(made) },
    without: made ? laggingOwners(made.owners) : [],
    reason,
    ...(damage && { damage }),
    ...(shards && { shards: shardsView(shards) }),
  };
}

const SHARDS_NAMED = 16;

function whyNotAll(shards: ShardsRun | undefined): string | null {
  const [first] = shards?.failed ?? [];
  if (!shards || !first) return null;
  const names = shards.failed.slice(0, SHARDS_NAMED).map(({ shard }) => shard);
  const more = shards.failed.length > names.length ? ` and ${shards.failed.length - names.length} more` : "";
  return `no holder has backed up ${names.join(", ")}${more} (${first.reason})`;
}

function lossIn(shards: ShardsRun | undefined): string | null {
  const [first, ...others] = shards?.made.filter(({ loss }) => loss !== undefined) ?? [];
  if (!first) return null;
  return `shard ${first.shard}${others.length > 0 ? ` (and ${others.length} more)` : ""}: ${first.loss}`;
}

/** Reports shards that were backed up with a different key: a restore reads only the archives of one key. */
function whyOtherKey(shards: ShardsRun | undefined, ownKeyName: string | undefined): string | null {
  const others =
    shards?.made.filter(({ keyName = ownKeyName }) => ownKeyName !== undefined && keyName !== ownKeyName) ?? [];
  if (others.length === 0) return null;
  const nodes = [...new Set(others.map(({ node }) => node))].sort().join(", ");
  return `backup.key_file has a different key at ${nodes} than at this node, so no key restores all of this backup: give all nodes the same key`;
}

function shardsView({ count, made, failed }: ShardsRun): View {
  return {
    count,
    made: made.map(({ shard, node, to, storedBytes, without, damage }) => ({
      shard,
      node,
      to,
      storedBytes,
      without: [...without],
      ...(damage && { damage }),
    })),
    failed: failed.map((entry) => ({ ...entry })),
  };
}

/** The owners whose latest changes may be missing from this backup. Later backups have them, once these nodes can be reached. */
function laggingOwners(owners: readonly OwnerThen[]): View {
  return owners
    .filter(({ isLinked, behindEntries }) => !isLinked || (behindEntries ?? 0) > 0)
    .map(({ node, heardMs }) => ({ node, since: heardMs === null ? null : rfc3339(heardMs) }));
}
