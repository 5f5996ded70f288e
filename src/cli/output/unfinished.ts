import { CliError } from "../framework/exit.ts";
import type { Output } from "./output.ts";

/** Waits for a change that the cluster has accepted. If the wait fails, the command's result is partial, because the change stays in effect.
 *  @param begun the node's response to the change
 *  @param what the change, such as "the move of bucket orders" */
export async function awaitBegun<T>(out: Output, begun: object, what: string, wait: Promise<T>): Promise<T> {
  try {
    return await wait;
  } catch (error) {
    if (!(error instanceof CliError)) throw error;
    return out.partial(
      begun,
      [`${what} has begun, but was not seen to finish: ${error.message}`],
      () => {},
      error.exitCode,
    );
  }
}
