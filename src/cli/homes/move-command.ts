import { setTimeout as sleep } from "node:timers/promises";
import { Command } from "commander";
import type { ResponseOf } from "../../api/http/response-types.ts";
import { type Context, contextOf, withExamples } from "../framework/context.ts";
import { formatCount, formatSpan } from "../output/format.ts";
import { awaitBegun } from "../output/unfinished.ts";
import { writeHeaders } from "../records/write-options.ts";
import { type ConfirmOptions, confirm, showConsequences, YES } from "./home-confirm.ts";

interface MoveOptions extends ConfirmOptions {
  readonly to?: string;
  readonly wait: boolean;
  readonly reason?: string;
}

type Move = ResponseOf<"GET /v1/buckets/{bucket}/move">;

const POLL_MS = 500;
/** While only the count of records changes, a line is printed this often. */
const PROGRESS_INTERVAL_MS = 5_000;

const STEPS = {
  pause: "pause the copying; clients are not affected",
  resume: "resume a paused move",
  cancel: "keep the bucket where it is, and remove what was copied",
} as const;

const pathOf = (bucket: string): `/v1/buckets/${string}/move` => `/v1/buckets/${encodeURIComponent(bucket)}/move`;

/** `starling move`: moves a bucket to another home while clients use it. */
export function moveCommand(): Command {
  const start = new Command("start")
    .description("start a move, and wait until it finishes; the word `start` is optional")
    .argument("<bucket>")
    .requiredOption("--to <home>", "the new home, or `everywhere`")
    .option("--dry-run", "only print what would move")
    .option(...YES)
    .option("--no-wait", "return as soon as the move has begun")
    .option("--reason <text>", "the reason for the move, which is stored with it")
    .action((bucket: string, options: MoveOptions, self: Command) => startMove(contextOf(self), bucket, options));
  const status = new Command("status")
    .description("show the progress of a move; without a bucket, of all running and recent moves")
    .argument("[bucket]")
    .action((bucket: string | undefined, _: unknown, self: Command) => showMoves(contextOf(self), bucket));
  const command = new Command("move")
    .description("move a bucket to another home while clients use it")
    .addCommand(withExamples(start, ["into a home", "move start orders --to eu"]), { isDefault: true })
    .addCommand(withExamples(status, ["of one bucket", "move status orders"]));
  for (const step of ["pause", "resume", "cancel"] as const) {
    const subcommand = new Command(step)
      .description(STEPS[step])
      .argument("<bucket>")
      .action(async (bucket: string, _: unknown, self: Command) => {
        const { out, client } = contextOf(self);
        const move = await client.json("POST", `${pathOf(bucket)}/${step}`);
        out.result(move, () => out.line(lineOf(move)));
      });
    command.addCommand(withExamples(subcommand, ["for one bucket", `move ${step} orders`]));
  }
  return withExamples(
    command,
    ["into a home", "move orders --to eu"],
    ["what would move", "move orders --to eu --dry-run"],
    ["back to all nodes", "move orders --to everywhere"],
  );
}

async function startMove(context: Context, bucket: string, options: MoveOptions): Promise<void> {
  const { out, client } = context;
  const { to, dryRun, wait } = options;
  const [path, headers] = [pathOf(bucket), writeHeaders(options)];
  const preview = client.json("POST", path, { to, dryRun: true }, { headers });
  if (dryRun) {
    const trial = await preview;
    const { records, from, unreachable } = trial;
    return out.result(trial, () => {
      out.line(
        `${records === null ? "all" : formatCount(records)} records of ${bucket} would move from ${from} to ${to}`,
      );
      if (unreachable.length > 0) out.line(`the move would wait for ${unreachable.join(", ")}, which can't be reached`);
      showConsequences(context, trial);
    });
  }
  await confirm(context, preview, options);
  const begun = await client.json("POST", path, { to }, { headers });
  const move = wait ? await awaitBegun(out, begun, `the move of bucket ${bucket}`, untilEnded(context, begun)) : begun;
  const print = (): void => out.line(lineOf(move));
  if (move.state === "cancelled") out.partial(move, ["the move was cancelled"], print);
  out.result(move, print);
}

async function untilEnded({ out, client }: Context, begun: Move): Promise<Move> {
  out.note(`the move continues if this command exits; \`starling move cancel ${begun.bucket}\` cancels it`);
  let move = begun;
  for (let printed = { what: "", atMs: 0 }; move.phase !== null; move = await client.get(pathOf(begun.bucket))) {
    const what = `${move.state} ${move.phase} ${move.waitsFor?.replaceAll(/\d+ ms/g, "")}`;
    if (
      what !== printed.what ||
      (move.waitsFor === null && move.state === "running" && Date.now() - printed.atMs >= PROGRESS_INTERVAL_MS)
    ) {
      out.note(lineOf(move));
      printed = { what, atMs: Date.now() };
    }
    await sleep(POLL_MS);
  }
  return move;
}

async function showMoves({ out, client }: Context, bucket: string | undefined): Promise<void> {
  const response = await client.get(bucket === undefined ? "/cluster/moves" : pathOf(bucket));
  const moves = "moves" in response ? response.moves : [response];
  out.result(response, () => {
    for (const move of moves) out.line(lineOf(move));
    if (moves.length === 0) out.line("no bucket moves, and none has moved lately");
  });
}

function lineOf(move: Move): string {
  const { bucket, from, to, state, lastRoundMs, waitsFor } = move;
  const parts = [state === "paused" && "paused", phaseOf(move) ?? state];
  if (lastRoundMs !== null) parts.push(`the last round took ${formatSpan(lastRoundMs)}`);
  if (waitsFor !== null) parts.push(`waits: ${waitsFor}`);
  return `${bucket}, ${from} to ${to}: ${parts.filter(Boolean).join("; ")}`;
}

function phaseOf({ phase, progress, from, to }: Move): string | null {
  if (phase === "clearing") return `clients use ${to}, and ${from} deletes its copy`;
  if (phase === "cancelling") return `clients use ${from}, and ${to} deletes its copy`;
  if (phase === "closing") return "writes wait for the switch";
  if (phase !== "copying" || !progress || progress.total === null) return phase;
  // Records that are written during the move are migrated, too, and some of them twice.
  const total = Math.max(progress.done, progress.total);
  return `copying, ${formatCount(progress.done)} of about ${formatCount(total)} records`;
}
