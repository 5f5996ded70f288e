import { CliError, EXIT } from "../framework/exit.ts";
import { type Prompt, terminal } from "./prompt.ts";

// A command that removes or overwrites data that its arguments don't name asks first. A missing terminal is no consent.

export const YES = ["--yes", "don't ask for confirmation; required without a terminal"] as const;

export interface Consent {
  readonly yes?: boolean;
}

/** Resolves if the user has passed `--yes`, or agrees at the terminal. Otherwise throws. Call it before anything changes.
 *  @param effect what the command will do, such as "this deletes 12 records of bucket shop" */
export async function requireConsent({ yes }: Consent, effect: string, ask: Prompt | null = terminal()): Promise<void> {
  if (yes) return;
  if (!ask) throw new CliError(EXIT.usage, [effect, "nothing was changed: add --yes to confirm"]);
  const answer = await ask(effect, "Continue? [y/N] ");
  if (!/^y(?:es)?$/i.test(answer.trim())) throw new CliError(EXIT.failed, "nothing was changed");
}
