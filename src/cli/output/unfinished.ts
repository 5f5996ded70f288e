import { CliError } from "../framework/exit.ts";
import type { Output } from "./output.ts";

// A command whose first step has taken effect ends with a partial result if a later step fails.

/** Awaits the later steps.
 *  @param done the JSON of what has taken effect
 *  @param describe the sentences for what is missing after this failure */
export async function orPartial<T>(
  out: Output,
  done: object,
  rest: Promise<T>,
  describe = (failure: CliError): readonly string[] => failure.lines,
): Promise<T> {
  try {
    return await rest;
  } catch (error) {
    if (!(error instanceof CliError)) throw error;
    return out.partial(done, describe(error), () => {}, error.exitCode);
  }
}

/** Waits for a change that the cluster has accepted, and that continues without this command.
 *  @param begun the node's response to the change
 *  @param what the change, such as "the move of bucket orders" */
export function awaitBegun<T>(out: Output, begun: object, what: string, wait: Promise<T>): Promise<T> {
  return orPartial(out, begun, wait, ({ message }) => [`${what} has begun, but was not seen to finish: ${message}`]);
}
