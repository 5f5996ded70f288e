import { setTimeout as sleep } from "node:timers/promises";
import { Command } from "commander";
import { type Context, contextOf, withExamples } from "../framework/context.ts";
import { refuseTogether } from "../framework/exclusive-options.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { keyPath, type NodeClient } from "../framework/http-client.ts";
import { type Consent, requireConsent, YES } from "../output/consent.ts";
import { formatCount } from "../output/format.ts";
import { preview } from "../output/output.ts";
import { printWriteResult, type WriteOptions, withWriteOptions, writeHeaders, writeQuery } from "./write-options.ts";

// `starling kv del`: deletes one record, or all records whose keys begin with a prefix.

interface DeleteOptions extends WriteOptions, Consent {
  readonly prefix?: string;
  readonly all?: boolean;
  readonly dryRun?: boolean;
}

const POLL_MS = 200;

export function deleteCommand(): Command {
  const command = withWriteOptions(new Command("del"))
    .description("delete a record, or all records whose keys begin with a prefix; succeeds even if there is none")
    .argument("<bucket>")
    .argument("[key]")
    .option("--prefix <text>", "all keys that begin with this text")
    .option("--all", "the whole bucket")
    .option("--dry-run", "only print how many records would be deleted")
    .option(...YES)
    .action(async (bucket: string, key: string | undefined, options: DeleteOptions, self: Command) => {
      const context = contextOf(self);
      const isMany = options.prefix !== undefined || options.all === true;
      if ((key === undefined) !== isMany)
        throw new CliError(EXIT.usage, "say what to delete: either a key, or --prefix, or --all for the whole bucket");
      if (key === undefined) return deleteMany(context, bucket, options);
      if (options.dryRun) throw new CliError(EXIT.usage, "--dry-run can only be used with --prefix or --all");
      await refusePattern(context.client, bucket, key);
      const headers = writeHeaders(options);
      printWriteResult(
        context,
        await context.client.request("DELETE", keyPath("/v1/kv", bucket, key, writeQuery(options)), { headers }),
      );
    });
  refuseTogether(command, ["w", "context"], ["prefix", "all"]);
  return withExamples(
    command,
    ["with a reason, which is stored", "kv del demo greeting --reason 'no longer needed'"],
    ["how many records this would delete", "kv del cities --prefix FR/ --dry-run"],
    ["all of them, without a question", "kv del cities --prefix FR/ --yes"],
  );
}

/** Throws if a key such as `a/` or `a*` has no record, but would match records as a pattern. */
async function refusePattern(client: NodeClient, bucket: string, key: string): Promise<void> {
  if (!/\*|\/$/.test(key)) return;
  const firstKey = async (prefix: string): Promise<string | undefined> => {
    const query = new URLSearchParams({ prefix, limit: "1" });
    try {
      return (await client.get(`/v1/kv/${encodeURIComponent(bucket)}?${query}`)).items[0]?.key;
    } catch (error) {
      // The delete needs neither the right to list, nor the other shards.
      if (error instanceof CliError) return undefined;
      throw error;
    }
  };
  const [prefix = ""] = key.split("*");
  if ((await firstKey(key)) === key || (await firstKey(prefix)) === undefined) return;
  throw new CliError(
    EXIT.usage,
    `there is no key ${preview(key)}, so nothing was deleted: for all keys with a prefix, use --prefix`,
  );
}

async function deleteMany({ out, client }: Context, bucket: string, options: DeleteOptions): Promise<void> {
  const { prefix, all, dryRun, yes } = options;
  const query = new URLSearchParams({ ...(prefix !== undefined && { prefix }), ...(all && { all: "true" }) });
  const path = `/v1/kv/${encodeURIComponent(bucket)}?${query}` as const;
  if (dryRun || !yes) {
    const trial = await client.json("DELETE", `${path}&dryRun`);
    const count = formatCount(trial.records);
    if (dryRun) return out.result(trial, () => out.line(`${count} records would be deleted`));
    if (trial.records > 0) await requireConsent(options, `this deletes ${count} records of bucket ${bucket}`);
  }
  let deletion = await client.json("DELETE", path, undefined, { headers: writeHeaders(options) });
  const where = `/v1/operations/${deletion.id}` as const;
  const print = (): void => out.line(`${formatCount(deletion.progress.done ?? 0)} records deleted`);
  if (deletion.state === "running") out.note(`DELETE ${client.url}${where} cancels it`);
  while (deletion.state === "running") {
    await sleep(POLL_MS);
    try {
      deletion = await client.get(where);
    } catch (error) {
      if (!(error instanceof CliError)) throw error;
      const unknown = "the deletion has started, but some records may be left: repeat the command";
      out.partial(deletion, [...error.lines, unknown], print, error.exitCode);
    }
  }
  const { state, problems } = deletion;
  if (state === "done") out.result(deletion, print);
  else out.partial(deletion, problems.length > 0 ? problems : [`the deletion was ${state}`], print);
}
