import type { Dot } from "../../../crdt/index.ts";
import { VersionVector } from "../../../crdt/index.ts";
import type { PartitionSeen, WriteRequest } from "../types/records.ts";
import { RefusedItem } from "../types/records.ts";
import { Unavailable } from "../types/unavailable.ts";
import type { VectorWaiters } from "../types/waiters.ts";
import type { Accepted } from "./jobs.ts";

// Waits for the causal dependencies of a write, so that a short replication lag doesn't become the client's error.

/** How long a request waits for the parts of its record that this node lacks. Longer: fewer values stand side by side behind a network
 *  cut; shorter: clients who write there get an answer sooner. */
const LACKING_MS = 2_000;

/** This node lacks a part of what was written to a record, so it refuses a request. */
export class Lacking extends Unavailable {
  override name = "Lacking";
  readonly missing: PartitionSeen;

  constructor(partition: number, dots: readonly Dot[]) {
    super(
      "catching-up",
      "this node lacks a part of what was written to this record, and can't tell what this request is to remove: ask again, or another node",
    );
    const vector = new VersionVector();
    for (const { actor, seq } of dots) if (vector.seq(actor) < seq) vector.rise(actor, seq);
    this.missing = { partition, vector };
  }
}

interface Refused {
  readonly requests: readonly WriteRequest[];
  readonly isAtomic: boolean;
  /** Some are refusals. */
  readonly results: readonly (Accepted | Error)[];
}

/** Was something refused because a part of its record is still under way to this node? */
export function isLacking(results: readonly (Accepted | Error)[]): boolean {
  return results.some((result) => lackingIn(result) !== null);
}

/** Waits a moment for what this node lacks, then writes the refused requests once more. */
export async function writeAgain(
  write: (late: readonly WriteRequest[]) => Promise<(Accepted | Error)[]>,
  waiting: Pick<VectorWaiters, "wait">,
  { requests, isAtomic, results }: Refused,
): Promise<(Accepted | Error)[]> {
  await waiting.wait(
    results.flatMap((result) => lackingIn(result)?.missing ?? []),
    LACKING_MS,
  );
  const isLate = (_: unknown, i: number): boolean => isAtomic || lackingIn(results[i]) !== null;
  const late = requests.filter(isLate).map((request) => ({ ...request, hasWaited: true }));
  const again = (await write(late)).values();
  return results.map((result, i) => (isLate(result, i) ? (again.next().value ?? result) : result));
}

function lackingIn(result: Accepted | Error | undefined): Lacking | null {
  const refusal = result instanceof RefusedItem ? result.refusal : result;
  return refusal instanceof Lacking ? refusal : null;
}
