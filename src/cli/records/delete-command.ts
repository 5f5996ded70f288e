import { Command } from "commander";
import { type Context, contextOf, withExamples } from "../framework/context.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { keyPath } from "../framework/http-client.ts";
import { formatCount } from "../output/format.ts";
import { tellWritten, type WriteOptions, withWriteOptions, writeHeaders, writeQuery } from "./write-options.ts";

interface DeleteOptions extends WriteOptions {
  readonly prefix?: string;
  readonly all?: boolean;
  readonly dryRun?: boolean;
}

const POLL_MS = 200;

/** `starling kv del`: deletes one record, or all records whose keys begin with a prefix. */
export function deleteCommand(): Command {
  const command = withWriteOptions(new Command("del"))
    .description("delete a record, or all records whose keys begin with a prefix; succeeds even if there is none")
    .argument("<bucket>")
    .argument("[key]")
    .option("--prefix <text>", "all keys that begin with this text")
    .option("--all", "the whole bucket")
    .option("--dry-run", "only print how many records would be deleted")
    .action(async (bucket: string, key: string | undefined, options: DeleteOptions, self: Command) => {
      const context = contextOf(self);
      const isMany = options.prefix !== undefined || options.all === true;
      if ((key === undefined) !== isMany)
        throw new CliError(EXIT.usage, "say what to delete: either a key, or --prefix, or --all for the whole bucket");
      if (key === undefined) return deleteMany(context, bucket, options);
      if (options.dryRun) throw new CliError(EXIT.usage, "--dry-run can only be used with --prefix or --all");
      const headers = writeHeaders(options);
      tellWritten(
        context,
        await context.client.request("DELETE", keyPath("/v1/kv", bucket, key, writeQuery(options)), { headers }),
      );
    });
  return withExamples(
    command,
    ["with a reason, which is stored", "kv del demo greeting --reason 'no longer needed'"],
    ["how many records this would delete", "kv del cities --prefix FR/ --dry-run"],
    ["all of them", "kv del cities --prefix FR/"],
  );
}

async function deleteMany({ out, client }: Context, bucket: string, options: DeleteOptions): Promise<void> {
  const { prefix, all, dryRun } = options;
  const query = new URLSearchParams({ ...(prefix !== undefined && { prefix }), ...(all && { all: "true" }) });
  const path = `/v1/kv/${encodeURIComponent(bucket)}?${query}` as const;
  if (dryRun) {
    const trial = await client.json("DELETE", `${path}&dryRun`);
    out.result(trial, () => out.line(`${formatCount(trial.records)} records would be deleted`));
    return;
  }
  let deletion = await client.json("DELETE", path, undefined, { headers: writeHeaders(options) });
  const where = `/v1/operations/${deletion.id}` as const;
  if (deletion.state === "running") out.note(`DELETE ${client.url}${where} cancels it`);
  while (deletion.state === "running") {
    await new Promise((resolve) => setTimeout(resolve, POLL_MS));
    deletion = await client.get(where);
  }
  const { state, progress, problems } = deletion;
  out.result(deletion, () => out.line(`${formatCount(progress.done ?? 0)} records deleted`));
  if (state !== "done") throw new CliError(EXIT.failed, problems.join("; ") || `the deletion was ${state}`);
}
