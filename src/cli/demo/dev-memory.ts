import { AMPLE_MEMORY_BYTES, MEMORY_BYTES_MIN } from "../../kernel/memory-sizes.ts";
import { memoryLimit } from "../../runtime/env/real/memory-limit.ts";

// The nodes of a dev cluster share one machine or container, so none of them may plan with all of its memory.

const VARIABLE = "STARLING_LIMITS_MEMORY_BYTES";
const SUPERVISOR_BYTES = 150 * 2 ** 20;

/** The variable that gives each node its part of the memory. If the user has set it, it applies to each node. */
export function memoryVariable(
  nodes: number,
  limitBytes: number = memoryLimit().limitBytes,
  variables: NodeJS.ProcessEnv = process.env,
): NodeJS.ProcessEnv {
  if (variables[VARIABLE]) return { [VARIABLE]: variables[VARIABLE] };
  const partBytes = Math.max(MEMORY_BYTES_MIN, (limitBytes - SUPERVISOR_BYTES) / nodes);
  return partBytes >= AMPLE_MEMORY_BYTES ? {} : { [VARIABLE]: `${Math.floor(partBytes / 2 ** 20)}MiB` };
}
