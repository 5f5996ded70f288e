import { Command } from "commander";
import { contextOf, withExamples } from "../framework/context.ts";
import { refuseTogether } from "../framework/exclusive-options.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { keyPath, type NodeClient } from "../framework/http-client.ts";
import { YES } from "../output/consent.ts";
import { preview } from "../output/output.ts";
import { deleteRange, type RangeDeleteOptions } from "./range-delete.ts";
import { printWriteResult, withWriteOptions, writeHeaders, writeQuery } from "./write-options.ts";

// `starling kv del`: deletes one record, or many (range-delete.ts).

export function deleteCommand(): Command {
  const command = withWriteOptions(new Command("del"))
    .description(
      "delete a record, or all records whose keys have a prefix or a segment; succeeds even if there is none",
    )
    .argument("<bucket>")
    .argument("[key]")
    .option("--prefix <text>", "all keys that begin with this text")
    .option("--segment <position>", "all keys that have --name as this segment, counted from 1 between slashes")
    .option("--name <text>", "the exact text of that segment")
    .option("--all", "the whole bucket")
    .option("--dry-run", "only print how many records would be deleted")
    .option("--no-wait", "start the deletion of many records, and don't wait until all replicas have finished it")
    .option(...YES)
    .action(async (bucket: string, key: string | undefined, options: RangeDeleteOptions, self: Command) => {
      const context = contextOf(self);
      if ((options.segment === undefined) !== (options.name === undefined))
        throw new CliError(EXIT.usage, "--segment and --name belong together, as in --segment 2 --name acme");
      const isMany = options.prefix !== undefined || options.segment !== undefined || options.all === true;
      if ((key === undefined) !== isMany)
        throw new CliError(
          EXIT.usage,
          "say what to delete: either a key, or --prefix, or --segment, or --all for the whole bucket",
        );
      if (key === undefined) return deleteRange(context, bucket, options);
      if (options.dryRun || !options.wait) {
        const option = options.dryRun ? "--dry-run" : "--no-wait";
        throw new CliError(EXIT.usage, `${option} can only be used with --prefix, --segment or --all`);
      }
      await refusePattern(context.client, bucket, key);
      const headers = writeHeaders(options);
      printWriteResult(
        context,
        await context.client.request("DELETE", keyPath("/v1/kv", bucket, key, writeQuery(options)), { headers }),
      );
    });
  refuseTogether(command, ["w", "context"], ["prefix", "segment", "all"]);
  return withExamples(
    command,
    ["with a reason, which is stored", "kv del demo greeting --reason 'no longer needed'"],
    ["how many records this would delete", "kv del cities --prefix FR/ --dry-run"],
    ["all of them, without a question", "kv del cities --prefix FR/ --yes"],
    ["a tenant's records, such as ticket/acme/1 and tenant/acme", "kv del app --segment 2 --name acme --yes"],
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
