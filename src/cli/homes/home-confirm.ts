import type { TrialOf } from "../../api/http/response-types.ts";
import type { Context } from "../framework/context.ts";
import { type Consent, requireConsent } from "../output/consent.ts";
import { terminal } from "../output/prompt.ts";

// Before changing a home, the command does a dry run to learn whether data would change regions, and asks for confirmation.

/** The part of a dry run's response that an operator should read first. */
export type Consequences = Partial<Pick<TrialOf<"PUT /cluster/homes/{id}">, "regionChanges" | "warnings">>;

export interface ConfirmOptions extends Consent {
  readonly dryRun?: boolean;
}

export const YES = ["--yes", "don't ask before data leaves a region; required for that without a terminal"] as const;

export function showConsequences({ out }: Context, { regionChanges = [], warnings = [] }: Consequences): void {
  for (const line of regionChanges) out.line(line);
  for (const line of warnings) out.note(`warning: ${line}`);
}

/** Prints the effects of the change to standard error. If data leaves a region, throws unless the user consents. */
export async function confirm(
  { out }: Context,
  trial: Promise<Consequences>,
  options: ConfirmOptions,
  ask: ReturnType<typeof terminal> = terminal(),
): Promise<void> {
  const { regionChanges = [], warnings = [] } = await trial;
  for (const line of [...regionChanges, ...warnings.map((warning) => `warning: ${warning}`)]) out.note(line);
  if (regionChanges.length > 0) await requireConsent(options, "this changes the regions that store data", ask);
}
