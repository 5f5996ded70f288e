import { CliError } from "../framework/exit.ts";
import type { Output } from "../output/output.ts";

/** Awaits the rest of a command whose first step has taken effect. If the rest fails, the command ends with a partial result.
 *  @param done the JSON of what has taken effect */
export async function orPartial<T>(out: Output, done: object, rest: Promise<T>): Promise<T> {
  try {
    return await rest;
  } catch (error) {
    if (!(error instanceof CliError)) throw error;
    return out.partial(done, error.lines, () => {}, error.exitCode);
  }
}
