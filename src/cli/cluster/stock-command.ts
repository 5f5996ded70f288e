import { Command } from "commander";
import type { TrialOf } from "../../api/http/response-types.ts";
import { type Context, contextOf, withExamples } from "../framework/context.ts";
import { requireConsent, YES } from "../output/consent.ts";
import { formatCount } from "../output/format.ts";

// `starling stock`: maintenance of bounded counters.

type Reclaimed = TrialOf<"POST /cluster/stock/reclaim">;

interface ReclaimOptions {
  readonly dryRun?: true;
  readonly yes?: true;
}

/** Each node reads all its records, twice. */
const WAIT_MS = 1_200_000;
const RISK = "Sales that only a lost disk had will be sold again. There are none if all sales used w=2 or more.";

export function stockCommand(): Command {
  const reclaimCommand = new Command("reclaim")
    .description("make the shares of bounded counters that were lost with a disk or a node available for sale again")
    .option("--dry-run", "only list the lost shares")
    .option(...YES)
    .action((options: ReclaimOptions, self: Command) => reclaim(contextOf(self), options));
  return new Command("stock")
    .description("maintain bounded counters")
    .addCommand(
      withExamples(
        reclaimCommand,
        ["list the lost shares", "stock reclaim --dry-run"],
        ["in a script", "stock reclaim --yes"],
      ),
    );
}

async function reclaim({ out, client }: Context, { dryRun, yes }: ReclaimOptions): Promise<void> {
  const post = (isDryRun: boolean): Promise<Reclaimed> =>
    client.json("POST", `/cluster/stock/reclaim?dryRun=${isDryRun}`, undefined, { stallTimeoutMs: WAIT_MS });
  let result = await post(dryRun === true || !yes);
  if (!dryRun && !yes && result.count > 0) {
    for (const line of linesOf(result)) out.note(line);
    await requireConsent({}, RISK);
    result = await post(false);
  }
  out.result(result, () => {
    for (const line of linesOf(result)) out.line(line);
  });
}

function linesOf({ dryRun, count, counters }: Reclaimed): string[] {
  if (count === 0) return ["no share of a bounded counter is lost"];
  const lines = counters.map(({ bucket, key, path, node, down, up }) => {
    const amounts = Object.entries({ down, up }).flatMap(([side, amount]) =>
      String(amount) === "0" ? [] : `${amount} ${side}`,
    );
    const place = [JSON.stringify(`${bucket}/${key}`), ...path].join(".");
    return `${place}: ${node} ${dryRun ? "would get" : "got"} ${amounts.join(" and ") || "an empty share"}`;
  });
  return count > counters.length ? [...lines, `and ${formatCount(count - counters.length)} more`] : lines;
}
