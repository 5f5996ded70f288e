import { InputError } from "../../kernel/assert.ts";
import type { StalenessBound } from "../../replica/api.ts";
import { OWNERS_MAX } from "../../replica/types/replica-set.ts";
import { parseDurationMs } from "../../runtime/config/units.ts";

// Converts a staleness bound from and to request parameters. Clients send it in this form, and nodes forward it to holders the same way.

/** Undefined if the request has no bound. Throws InputError `bad-parameter`. */
export function boundFrom(parameters: { get(name: string): string | null | undefined }): StalenessBound | undefined {
  const max = parameters.get("maxStaleness") ?? null;
  const without = parameters.get("without") ?? null;
  if (max === null && without === null) return undefined;
  if (max === null)
    throw new InputError("bad-parameter", "without needs maxStaleness: it says how many members may be late");
  if (without !== null && !(/^\d{1,3}$/.test(without) && Number(without) <= OWNERS_MAX))
    throw new InputError("bad-parameter", `without is a number of members from 0 to ${OWNERS_MAX}, not their names`);
  try {
    return { maxMs: parseDurationMs(max), without: Number(without) };
  } catch (error) {
    if (!(error instanceof InputError)) throw error;
    throw new InputError("bad-parameter", `maxStaleness: ${error.message}`);
  }
}

export function boundParameters(bound: StalenessBound | undefined): Record<string, string> {
  return bound ? { maxStaleness: `${bound.maxMs}ms`, without: String(bound.without) } : {};
}
