import { Command } from "commander";
import { contextOf, withExamples } from "../framework/context.ts";
import { EXIT } from "../framework/exit.ts";
import { type ConflictFilter, queryOf, withKeyFilters } from "./conflict-views.ts";
import { describeGaps } from "./gaps.ts";

// `starling conflicts summary`: counts the open conflicts by key prefix and field.

export function summaryCommand(): Command {
  const command = withKeyFilters(new Command("summary"))
    .description("count the open conflicts by bucket, first segment of the key, and field, the largest group first")
    .action(async (options: ConflictFilter, self: Command) => {
      const { out, client } = contextOf(self);
      const result = await client.get(`/v1/conflicts/summary/fields?${queryOf(options)}`);
      const print = (): void =>
        out.table(
          ["bucket", "prefix", "field", "records", "oldest"],
          result.groups.map(({ bucket, prefix, field, open, oldest }) => [
            bucket,
            prefix || "–",
            field ?? "–",
            open,
            oldest,
          ]),
        );
      const unreached = describeGaps(result);
      if (result.complete || unreached.length > 0) return out.outcome(result, unreached, print, EXIT.unavailable);
      out.partial(result, ["not all conflicts were counted: narrow the keys with --bucket and --prefix"], print);
    });
  return withExamples(
    command,
    ["which fields have the most conflicts", "conflicts summary"],
    ["of some keys", "conflicts summary --bucket support --prefix ticket/"],
  );
}
