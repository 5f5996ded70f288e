import type { Output } from "../output/output.ts";

/** Prints the result of a backup or restore command. If anything is missing, the result is partial, and this throws. */
export function printOutcome(out: Output, result: object, missing: readonly string[], human: () => void): void {
  if (missing.length > 0) out.partial(result, missing, human);
  out.result(result, human);
}
