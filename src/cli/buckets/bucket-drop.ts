import { Command, Option } from "commander";
import type { ResponseOf } from "../../api/http/response-types.ts";
import { type Context, contextOf, withExamples } from "../framework/context.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { formatCount } from "../output/format.ts";
import { writeHeaders } from "../records/write-options.ts";
import { bucketPath } from "./bucket-settings.ts";

// `starling bucket drop`: deletes a bucket's records and settings, and waits for the end.

const POLL_MS = 1_000;

interface DropOptions {
  readonly dryRun?: boolean;
  readonly confirm?: string;
  readonly cancel?: boolean;
  readonly wait: boolean;
  readonly reason?: string;
}

type Drop = ResponseOf<"GET /v1/buckets/{bucket}/drop">;

export function dropCommand(): Command {
  const cancel = new Option("--cancel", "stop a drop that runs; the records that it has deleted stay deleted");
  const command = new Command("drop")
    .description("delete all records of a bucket on all nodes, and its settings. Every member must be reachable")
    .argument("<bucket>")
    .option("--dry-run", "say how many records would be deleted, and delete nothing")
    .option("--confirm <bucket>", "the bucket's name once more")
    .option("--no-wait", "return when the drop has begun; the cluster finishes it")
    .addOption(cancel.conflicts(["dryRun", "confirm"]))
    .option("--reason <text>", "the reason for the drop, which is stored with each deletion")
    .action((bucket: string, options: DropOptions, self: Command) => drop(contextOf(self), bucket, options));
  return withExamples(
    command,
    ["how much would go", "bucket drop drafts --dry-run"],
    ["for good", "bucket drop drafts --confirm drafts"],
  );
}

async function drop(context: Context, bucket: string, options: DropOptions): Promise<void> {
  const { client, out } = context;
  const path = `${bucketPath(bucket)}/drop` as const;
  if (options.dryRun) {
    const trial = await client.json("POST", `${path}?dryRun`);
    return out.result(trial, () => {
      out.line(`${formatCount(trial.records)} records would be deleted`);
      if (trial.away.length > 0) out.note(`the drop would be refused: no answer from ${trial.away.join(", ")}`);
      noteKept(context, trial);
    });
  }
  if (!options.cancel && options.confirm !== bucket)
    throw new CliError(EXIT.usage, `this deletes all records of bucket ${bucket}: to confirm, add --confirm ${bucket}`);
  const headers = writeHeaders(options);
  let now = await client.json(options.cancel ? "DELETE" : "POST", path, undefined, { headers });
  for (let said = ""; now.state === "running" && options.wait; now = await client.get(path)) {
    const waits = now.waitsFor.length > 0 ? `; the drop waits: ${now.waitsFor.join("; ")}` : "";
    const text = `${formatCount(now.recordsLeft ?? 0)} records are left${waits}`;
    if (text !== said) out.note(text);
    said = text;
    await new Promise((resolve) => setTimeout(resolve, POLL_MS));
  }
  out.result(now, () => {
    if (now.state === "running") out.line(`bucket ${bucket} is being dropped: see starling bucket list ${bucket}`);
    else out.line(now.state === "done" ? `bucket ${bucket} is dropped` : `the drop of bucket ${bucket} is cancelled`);
    if (now.state !== "cancelled") noteKept(context, now);
  });
  if (now.state === "cancelled" && !options.cancel) throw new CliError(EXIT.failed, "somebody has cancelled the drop");
}

function noteKept({ out }: Context, { kept }: Pick<Drop, "kept">): void {
  if (kept.length > 0) out.note(`these stay, and apply to a later bucket of this name: ${kept.join(", ")}`);
}
