import { setTimeout as sleep } from "node:timers/promises";
import { Command } from "commander";
import type { ResponseOf } from "../../api/http/response-types.ts";
import { type Context, contextOf, withExamples } from "../framework/context.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { formatBytes, formatCount, formatSpan } from "../output/format.ts";
import { ProgressBar } from "../output/progress.ts";

export type BackupRunResponse = ResponseOf<"POST /v1/backup">;

type ShardBackup = NonNullable<BackupRunResponse["shards"]>["made"][number];

const POLL_MS = 200;

/** `starling backup now`: the node backs up its own data, and requests a backup of each shard from one of its holders. */
export function backupNowCommand(): Command {
  const command = new Command("now")
    .description("make a backup now, and wait until it has finished")
    .option(
      "--to <place>",
      "a directory on the node's machine, or s3://bucket/prefix (default: backup.to). Shards always go to the backup.to of their holders",
    )
    .option("--full", "store all data again, and rely on no earlier file of the archive")
    .action(async ({ to, full = false }: { to?: string; full?: boolean }, self: Command) => {
      const context = contextOf(self);
      const { out } = context;
      const run = await backUp(context, to, full);
      out.outcome(run, missingFrom(run), () => {
        if (!run.backup) return;
        const tookMs = Date.parse(run.finished ?? run.started) - Date.parse(run.started);
        const contents =
          run.backup.full || run.backup.before === null ? "all data" : "what changed since the last backup";
        const where = run.shards?.made.length ? " outside of homes" : "";
        out.line(`${run.backup.name} in ${run.to}`);
        out.line(
          `${contents}${where}: ${formatBytes(run.storedBytes)} in ${formatSpan(tookMs)} (rows: ${formatCount(run.rows)}, changes: ${formatCount(run.entries)})`,
        );
        if (run.damage) out.note(damageText(run.damage));
        for (const { shard, damage } of run.shards?.made ?? [])
          if (damage) out.note(`shard ${shard}: ${damageText(damage)}`);
        printShards(context, run.shards?.made ?? []);
      });
      const { trouble: lastError } = await context.client.get("/v1/backup");
      if (lastError !== null) out.note(lastError);
    });
  return withExamples(
    command,
    ["to where backup.to says", "backup now"],
    ["to a directory on the node's machine", "backup now --to /backups"],
    ["after `backup verify` has found damage", "backup now --full"],
  );
}

/** Starts a backup on the node, and waits until it has finished. @param to defaults to `backup.to` */
export async function backUp(context: Context, to?: string, full = false): Promise<BackupRunResponse> {
  await waitForRunningBackup(context);
  const body = { ...(to !== undefined && { to }), full };
  return untilDone(context, await context.client.json("POST", "/v1/backup", body));
}

/** Damage in earlier backups isn't among these, because the node has then made a full backup that needs none of them. */
function missingFrom({ state, backup, reason, without, shards }: BackupRunResponse): string[] {
  const failure = `${backup ? "the backup was stored, but the archive is incomplete" : "there is no backup"}: ${reason}`;
  const holders = [...new Set(shards?.made.flatMap((shard) => shard.without))].sort();
  return [
    ...(state === "failed" ? [failure] : []),
    ...without.map(
      ({ node, since }) =>
        `the backup may be missing what ${node} wrote${since === null ? "" : ` since ${since}`}: later backups will include it, once this node receives that node's writes again`,
    ),
    ...(holders.length > 0
      ? [
          `shards may be missing the last writes of ${holders.join(", ")}: later backups will include them, once these nodes are reachable`,
        ]
      : []),
  ];
}

function damageText(damage: string): string {
  return `${damage}, so this is a full backup. \`starling backup verify\` lists the damage in earlier backups`;
}

/** If a backup is already running, the node returns that one, and it may be missing writes from just before this command. */
async function waitForRunningBackup({ out, client }: Context): Promise<void> {
  const { run: earlier } = await client.get("/v1/backup");
  if (earlier?.state === "running") out.note("waiting for an earlier backup to finish");
  for (let run = earlier; run?.state === "running" && run.id === earlier?.id;) {
    await sleep(POLL_MS);
    ({ run } = await client.get("/v1/backup"));
  }
}

function printShards({ out }: Context, made: readonly ShardBackup[]): void {
  for (const to of new Set(made.map((shard) => shard.to))) {
    const shards = made.filter((shard) => shard.to === to);
    const bytes = shards.reduce((sum, { storedBytes }) => sum + storedBytes, 0);
    out.line(`${formatCount(shards.length)} shards in ${to}: ${formatBytes(bytes)}`);
  }
}

async function untilDone({ out, client }: Context, started: BackupRunResponse): Promise<BackupRunResponse> {
  const shown = !out.json && process.stderr.isTTY;
  const progress = new ProgressBar({ total: started.progress.total, unit: "partitions", shown });
  try {
    let run = started;
    let done = 0;
    while (run.state === "running") {
      await sleep(POLL_MS);
      const { run: newest } = await client.get("/v1/backup");
      if (newest?.id !== started.id)
        throw new CliError(EXIT.failed, `${client.url} no longer knows of this backup: see \`starling backup ls\``);
      run = newest;
      progress.add(run.progress.done - done, run.progress.done - done);
      done = run.progress.done;
    }
    return run;
  } finally {
    progress.stop();
  }
}
