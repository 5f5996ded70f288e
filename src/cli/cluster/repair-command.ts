import { setTimeout as sleep } from "node:timers/promises";
import { Command } from "commander";
import type { ResponseOf, TrialOf } from "../../api/http/response-types.ts";
import { type Context, contextOf, withExamples } from "../framework/context.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { type Consent, requireConsent, YES } from "../output/consent.ts";
import { formatCount, formatSpan } from "../output/format.ts";
import { ProgressBar } from "../output/progress.ts";
import { orPartial } from "../output/unfinished.ts";

// `starling repair`: checks a node's rows, and heals them from the other nodes.

type RepairResponse = ResponseOf<"GET /cluster/repair">;

interface RepairOptions extends Consent {
  readonly wait: boolean;
  readonly accept?: true;
  readonly dryRun?: true;
}

const POLL_MS = 200;

export function repairCommand(): Command {
  const command = new Command("repair")
    .description("check every row of this node and compare it with the other nodes; repairs what is damaged or missing")
    .option("--no-wait", "start the repair, and don't wait for it to finish")
    .option(
      "--accept",
      "accept the loss of damaged data and lost shards that no other node has, so that these parts of this node serve requests again",
    )
    .option("--dry-run", "with --accept: only list what would be lost")
    .option(...YES)
    .action(async (options: RepairOptions, self: Command) => {
      if (options.dryRun && !options.accept) throw new CliError(EXIT.usage, "--dry-run goes with --accept");
      if (options.accept && !options.wait) throw new CliError(EXIT.usage, "--accept always waits: leave out --no-wait");
      const context = contextOf(self);
      if (options.accept) return acceptLoss(context, options);
      const { out, client } = context;
      let repair = await client.json("POST", "/cluster/repair");
      if (options.wait) repair = await orPartial(out, repair, waitForRepair(context, repair));
      const print = (): void => {
        if (repair.state === "running") {
          out.line(`repair ${repair.id} is running: GET ${client.url}/v1/operations/${repair.id}`);
          return;
        }
        const { started, finished } = repair;
        const tookMs = started && finished ? Date.parse(finished) - Date.parse(started) : 0;
        out.line(
          `${repair.progress.done} of ${repair.progress.total} partitions in ${formatSpan(tookMs)}: ${repair.damagedLeaves} damaged leaves found, ${repair.healedLeaves} healed, ${formatCount(repair.repairedRows ?? 0)} rows repaired`,
        );
        if (repair.note !== undefined) out.note(repair.note);
      };
      if (repair.state !== "failed" && repair.problems.length === 0) return out.result(repair, print);
      out.partial(repair, [...repair.problems, "the repair could not solve all problems"], print);
    });
  return withExamples(
    command,
    ["and watch it", "repair"],
    ["in the background", "repair --no-wait"],
    ["list what no node can repair", "repair --accept --dry-run"],
  );
}

async function waitForRepair({ out, client }: Context, started: RepairResponse): Promise<RepairResponse> {
  const bar = {
    total: started.progress.total ?? 0,
    unit: "partitions" as const,
    shown: !out.json && process.stderr.isTTY,
  };
  const progress = new ProgressBar(bar);
  try {
    let repair = started;
    let shown = 0;
    while (repair.state === "running") {
      await sleep(POLL_MS);
      repair = await client.get(`/v1/operations/${started.id}`);
      const { done = shown } = repair.progress;
      progress.add(done - shown, done - shown);
      shown = done;
    }
    return repair;
  } finally {
    progress.stop();
  }
}

type Records = LossResponse["lost"];

type LossResponse = TrialOf<"POST /cluster/repair/accept">;

/** `starling repair --accept`. */
async function acceptLoss({ out, client }: Context, options: RepairOptions): Promise<void> {
  const post = (dryRun: boolean): Promise<LossResponse> =>
    client.json("POST", `/cluster/repair/accept?dryRun=${dryRun}`);
  let loss = await post(options.dryRun === true || !options.yes);
  if (!options.dryRun && !options.yes && (loss.leaves > 0 || loss.shards || loss.store)) {
    for (const line of linesOf(loss)) out.note(line);
    await requireConsent(options, "this gives up the data that is listed above");
    loss = await post(false);
  }
  const print = (): void => out.lines(linesOf(loss));
  if (loss.problems.length > 0) out.partial(loss, [...loss.problems, "some data stays unavailable"], print);
  out.result(loss, print);
}

function linesOf(loss: LossResponse): string[] {
  const lines = [...leafLines(loss), ...replicaLines(loss)];
  if (lines.length > 0 || loss.problems.length > 0) return lines;
  return ["this node knows of no damaged leaf: `starling repair` looks for some"];
}

function replicaLines({ dryRun, shards = [], store }: LossResponse): string[] {
  if (shards.length === 0 && !store) return [];
  return [
    ...(store
      ? [`the buckets without a home ${dryRun ? "would serve" : "serve"} again, without their lost records`]
      : []),
    ...shards.map((shard) => `shard ${shard} ${dryRun ? "would serve" : "serves"} again, without its lost records`),
    "to fill a bucket from a backup: starling restore --bucket NAME --dry-run",
  ];
}

function leafLines({ dryRun, leaves, lost, fromPeers, unnamed, buckets }: LossResponse): string[] {
  if (leaves === 0) return [];
  const lines = [
    `${formatCount(leaves)} damaged leaves ${dryRun ? "would be" : "are"} accepted; lost records: ${formatCount(lost.count + unnamed)}`,
    ...recordLines("lost", lost),
    ...recordLines("taken from other nodes, where it may be out of date", fromPeers),
    ...buckets.map((bucket) => `to fill it from a backup: starling restore --bucket ${bucket} --dry-run`),
  ];
  if (unnamed > 0)
    lines.push(`${formatCount(unnamed)} records were lost together with their keys, and may belong to any bucket`);
  return lines;
}

function recordLines(label: string, { count, records }: Records): string[] {
  const lines = records.map(({ bucket, key }) => `${label}: ${JSON.stringify(`${bucket}/${key}`)}`);
  return count > records.length ? [...lines, `${label}: ${formatCount(count - records.length)} more`] : lines;
}
