import type { TrialOf } from "../../api/http/response-types.ts";
import type { Context } from "../framework/context.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { formatCount } from "../output/format.ts";

type Records = LossAnswer["lost"];

type LossAnswer = TrialOf<"POST /cluster/repair/accept">;

/** `starling repair --accept`.
 *  @param ask asks the operator; null without a terminal */
export async function acceptLoss(
  { out, client }: Pick<Context, "out" | "client">,
  isDryRun: boolean,
  ask: ((question: string) => Promise<string>) | null,
): Promise<void> {
  const post = (dryRun: boolean): Promise<LossAnswer> => client.json("POST", `/cluster/repair/accept?dryRun=${dryRun}`);
  let loss = await post(isDryRun || ask !== null);
  if (!isDryRun && ask && loss.leaves > 0) {
    for (const line of linesOf(loss)) out.note(line);
    if (!/^y(es)?$/i.test((await ask("Accept this loss? [y/N] ")).trim()))
      throw new CliError(EXIT.failed, "nothing was accepted");
    loss = await post(false);
  }
  out.result(loss, () => {
    for (const line of linesOf(loss)) out.line(line);
    for (const problem of loss.problems) out.note(problem);
  });
  if (loss.problems.length > 0) throw new CliError(EXIT.failed, "some leaves stay damaged (above)");
}

function linesOf({ dryRun, leaves, lost, fromPeers, unnamed, buckets, problems }: LossAnswer): string[] {
  if (leaves === 0)
    return problems.length > 0 ? [] : ["this node knows of no damaged leaf: `starling repair` looks for some"];
  const lines = [
    `${formatCount(leaves)} damaged leaves ${dryRun ? "would be" : "are"} accepted; lost records: ${formatCount(lost.count + unnamed)}`,
    ...named("lost", lost),
    ...named("taken from other nodes, where it may be out of date", fromPeers),
    ...buckets.map((bucket) => `to fill it from a backup: starling restore --bucket ${bucket} --dry-run`),
  ];
  if (unnamed > 0)
    lines.push(`${formatCount(unnamed)} records have vanished with their names, and may be of any bucket`);
  return lines;
}

function named(what: string, { count, records }: Records): string[] {
  const lines = records.map(({ bucket, key }) => `${what}: ${JSON.stringify(`${bucket}/${key}`)}`);
  return count > records.length ? [...lines, `${what}: ${formatCount(count - records.length)} more`] : lines;
}
