import type { Dot } from "../../../crdt/index.ts";
import { VersionVector } from "../../../crdt/index.ts";
import type { ClientWrite, PartitionSeen } from "../types/records.ts";
import { RefusedItem } from "../types/records.ts";
import { Unavailable } from "../types/unavailable.ts";
import type { VectorWaiters } from "../types/waiters.ts";
import type { Accepted } from "./jobs.ts";

// Waits for the causal dependencies of a write, so that a short replication lag doesn't become the client's error.

/** How long a request waits for the parts of its record that this node is missing. Longer: fewer siblings during a
 *  network partition; shorter: clients that write during one get a response sooner. */
const CAUSAL_WAIT_MS = 2_000;

/** This node refuses a request because it is missing some writes to the record. */
export class MissingWrites extends Unavailable {
  override name = "MissingWrites";
  readonly missing: PartitionSeen;

  constructor(partition: number, dots: readonly Dot[]) {
    super(
      "catching-up",
      "this node is missing some writes to this record, so it can't tell what this request should remove: retry, or use another node",
    );
    const vector = new VersionVector();
    for (const { actor, seq } of dots) if (vector.seq(actor) < seq) vector.rise(actor, seq);
    this.missing = { partition, vector };
  }
}

interface Refused {
  readonly requests: readonly ClientWrite[];
  readonly isAtomic: boolean;
  /** Some are refusals. */
  readonly results: readonly (Accepted | Error)[];
}

/** Was a request refused because some writes to its record haven't reached this node yet? */
export function hasMissingWrites(results: readonly (Accepted | Error)[]): boolean {
  return results.some((result) => missingWritesIn(result) !== null);
}

/** Waits briefly for the missing entries, then retries the refused requests once. */
export async function writeAgain(
  write: (late: readonly ClientWrite[]) => Promise<(Accepted | Error)[]>,
  waiting: Pick<VectorWaiters, "wait">,
  { requests, isAtomic, results }: Refused,
): Promise<(Accepted | Error)[]> {
  await waiting.wait(
    results.flatMap((result) => missingWritesIn(result)?.missing ?? []),
    CAUSAL_WAIT_MS,
  );
  const isLate = (_: unknown, i: number): boolean => isAtomic || missingWritesIn(results[i]) !== null;
  const late = requests.filter(isLate).map((request) => ({ ...request, hasWaited: true }));
  const retried = (await write(late)).values();
  return results.map((result, i) => (isLate(result, i) ? (retried.next().value ?? result) : result));
}

function missingWritesIn(result: Accepted | Error | undefined): MissingWrites | null {
  const refusal = result instanceof RefusedItem ? result.refusal : result;
  return refusal instanceof MissingWrites ? refusal : null;
}
