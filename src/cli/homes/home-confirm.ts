import type { TrialOf } from "../../api/http/response-types.ts";
import type { Context } from "../framework/context.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { terminal } from "../output/prompt.ts";

// Before a change of homes, the command asks the node what the change would do to the regions of the data.

/** The part of a dry run's answer that an operator should read first. Nodes of earlier versions send neither list. */
export type Consequences = Partial<Pick<TrialOf<"PUT /cluster/homes/{id}">, "regionChanges" | "warnings">>;

export interface ConfirmOptions {
  readonly dryRun?: boolean;
  readonly yes?: boolean;
}

export const YES = ["--yes", "don't ask at a terminal before data leaves a region"] as const;

export function showConsequences({ out }: Context, { regionChanges = [], warnings = [] }: Consequences): void {
  for (const line of regionChanges) out.line(line);
  for (const line of warnings) out.note(`warning: ${line}`);
}

/** Says on standard error what the change does. If data leaves a region, asks at a terminal, and throws unless the answer is yes. */
export async function confirm(
  { out }: Context,
  trial: Promise<Consequences>,
  { yes }: ConfirmOptions,
  ask: ReturnType<typeof terminal> = terminal(),
): Promise<void> {
  const { regionChanges = [], warnings = [] } = await trial.catch(ofEarlierVersion);
  for (const line of [...regionChanges, ...warnings.map((one) => `warning: ${one}`)]) out.note(line);
  if (!ask || yes || regionChanges.length === 0) return;
  if (!/^y(?:es)?$/i.test((await ask("Go on? [y/N] ")).trim())) throw new CliError(EXIT.failed, "nothing was changed");
}

function ofEarlierVersion(error: unknown): Consequences {
  if (!(error instanceof CliError && /dryRun.*400 unknown-parameter/.test(error.message))) throw error;
  return { warnings: ["this node's version can't tell whether data leaves a region by this change"] };
}
