import type { Dot } from "../../../crdt/index.ts";
import { isSettled, POLICY_AUTHOR } from "../../core/conflicts/settled.ts";
import { entryAt, type Log } from "../read/log-entry.ts";
import { type ClientWrite, hasSeen } from "../types/records.ts";
import type { Pipeline } from "../write/pipeline.ts";

// A policy that resolves conflicts rewrites the winner, possibly some seconds after a client has read the conflict. A
// writer that saw all values of the conflict has seen everything that the policy's value stands for, so its write
// replaces that value, too.

/** How many entries are read from the log for one write. Beyond them, a value counts as unseen. */
const ENTRIES_MAX = 64;

/** Adds to the request's causal context the dots of values that a policy wrote to replace only values that the writer
 *  saw. */
export async function withSettledSeen(
  log: Log,
  pipeline: Pick<Pipeline, "rows" | "place">,
  request: ClientWrite,
): Promise<ClientWrite> {
  const { seen } = request;
  if (seen === "blind") return request;
  const isSeen = hasSeen(seen);
  const { partition } = pipeline.place(request);
  const row = await pipeline.rows.read(request);
  let entriesLeft = ENTRIES_MAX;
  const isCovered = async (dot: Dot): Promise<boolean> => {
    if (isSeen(dot)) return true;
    const entry = entriesLeft-- > 0 ? await entryAt(log, partition, dot) : null;
    if (!entry?.stamp.author.startsWith(POLICY_AUTHOR) || entry.removes.length === 0) return false;
    for (const replaced of entry.removes) if (!(await isCovered(replaced))) return false;
    return true;
  };
  const dots: Dot[] = [];
  for (const cell of [...(row?.cells.values() ?? [])])
    if (isSettled(cell) && !isSeen(cell.dot) && (await isCovered(cell.dot))) dots.push(cell.dot);
  if (dots.length === 0) return request;
  return { ...request, seen: { ...seen, dots: [...("dots" in seen ? seen.dots : []), ...dots] } };
}
