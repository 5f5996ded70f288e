import { CliError, EXIT, type ExitCode } from "../framework/exit.ts";

// The error for a configuration that can't be applied. Each of its mistakes has a place.

/** The members and indexes that lead to a value of the configuration. */
export type Path = readonly (string | number)[];

export interface Mistake {
  readonly path: Path;
  readonly problem: string;
}

/** Writes a path as in JavaScript: `roles.member[2]`, `buckets.app.schemas["order/"]`. */
export function placeText(path: Path): string {
  const stepText = (step: string | number, at: number): string =>
    typeof step === "string" && /^[a-z_]\w*$/i.test(step) ? `${at > 0 ? "." : ""}${step}` : `[${JSON.stringify(step)}]`;
  return path.map(stepText).join("");
}

export function mistakeText({ path, problem }: Mistake): string {
  return path.length === 0 ? problem : `${placeText(path)}: ${problem}`;
}

/** Thrown only before the first change. */
export class ConfigurationError extends CliError {
  readonly mistakes: readonly Mistake[];

  constructor(mistakes: readonly Mistake[], exitCode: ExitCode = EXIT.usage) {
    super(exitCode, mistakes.map(mistakeText));
    this.mistakes = mistakes;
  }
}

export function refuseMistakes(mistakes: readonly Mistake[], exitCode?: ExitCode): void {
  if (mistakes.length > 0) throw new ConfigurationError(mistakes, exitCode);
}
