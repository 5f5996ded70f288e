import type { Row } from "../../../crdt/index.ts";
import { dotKey } from "../../../crdt/index.ts";
import { conflictId, conflictsOf } from "../../core/conflicts/conflict.ts";
import { showsAllValues } from "../../core/conflicts/hidden-values.ts";
import { type AgreedPolicy, Policies, type Policy } from "../../core/conflicts/policy.ts";
import { project } from "../../core/conflicts/projection.ts";
import type { PolicyPlace, Policy as Terms } from "../../core/metadata/schemas.ts";
import { type ControlState, placeOfPolicy } from "../../core/metadata/state.ts";
import { utf8 } from "../../kernel/bytes.ts";
import { readJournalRecord, Unavailable } from "../../replica/api.ts";
import type { JournalRecord, OpeningPlace, RowKey } from "../../storage/store.ts";
import { mustBeReadable } from "../consistency/readiness.ts";
import { type LocalShard, onRelease, stateOf } from "../local-shard.ts";
import { PAGE_BYTES } from "../ranges/scan.ts";
import { toJson, type View } from "../values/json.ts";
import { losingSiblings } from "../values/record-line.ts";
import { rfc3339 } from "../values/rfc3339.ts";
import { shownView } from "../values/values.ts";

// Tries a policy before it is set: finds which values would win in open conflicts, and which would have won in earlier ones.

/** Open conflicts of a bucket that are compared. More give a fuller picture; each one costs as much as a read. */
const OPEN_MAX = 10_000;
const PAST_MAX = 1_000;
/** Journal records that are read, from the newest one back. The journal covers all buckets. */
const JOURNAL_MAX = 20_000;
const PAGE = 200;

type Tally = {
  /** Records in conflict to which the policy would apply. */
  conflicts: number;
  /** Those of them whose winner would change. */
  changes: number;
  /** True if all conflicts were compared. */
  complete: boolean;
};

/** A record that would have another winner, or would have had one. */
interface Difference extends RowKey {
  /** When the conflict was resolved; absent if it is still open. */
  readonly at?: string;
  readonly before: View;
  readonly after: View;
}

export interface SimulationRequest {
  readonly place: PolicyPlace;
  readonly policy: Terms;
}

export type Tallies = { readonly open: Tally; readonly past: Tally & { unknown: number } };

/** The request, and its tallies. */
export type Totals = Tallies & { readonly [name: string]: View | undefined };

/** Yields the differences as fast as they are read, and returns the totals. */
export type Differences = AsyncGenerator<View, Totals>;

export async function simulateAt(local: LocalShard, request: SimulationRequest): Promise<Differences> {
  await mustBeReadable(local);
  return differencesOf(local, request, new Simulation(local, stateOf(local), request.place, request.policy));
}

async function* differencesOf(local: LocalShard, request: SimulationRequest, simulation: Simulation): Differences {
  let isReleased = false;
  const stop = onRelease(local, () => {
    isReleased = true;
  });
  try {
    for await (const { key, at, before, after } of simulation.run()) if (!isReleased) yield { key, at, before, after };
  } finally {
    stop();
  }
  if (isReleased) throw new Unavailable("moved", `this node no longer serves shard ${local.shard.name}: try again`);
  return totalsOf(request, simulation);
}

export const NO_TALLIES: Tallies = {
  open: { conflicts: 0, changes: 0, complete: true },
  past: { conflicts: 0, changes: 0, unknown: 0, complete: true },
};

export function addTallies(a: Tallies, b: Tallies): Tallies {
  const counts = (x: Tally, y: Tally): Omit<Tally, "complete"> => ({
    conflicts: x.conflicts + y.conflicts,
    changes: x.changes + y.changes,
  });
  return {
    open: { ...counts(a.open, b.open), complete: a.open.complete && b.open.complete },
    past: {
      ...counts(a.past, b.past),
      unknown: a.past.unknown + b.past.unknown,
      complete: a.past.complete && b.past.complete,
    },
  };
}

export function totalsOf({ place, policy }: SimulationRequest, { open, past }: Tallies): Totals {
  return { ...place, policy: { ...policy }, open, past };
}

/** One line of JSON for each difference, and one for the totals.
 *  @param taken the first step, if the caller has taken it already */
export function linesOfDifferences(
  differences: Differences,
  taken?: IteratorResult<View, Totals>,
): ReadableStream<Uint8Array> {
  let first = taken;
  return new ReadableStream<Uint8Array>(
    {
      async pull(controller) {
        const { done, value } = first ?? (await differences.next());
        first = undefined;
        controller.enqueue(utf8(`${toJson(value)}\n`));
        if (done) controller.close();
      },
      cancel: async () => void (await differences.return(NO_TALLIES)),
    },
    { highWaterMark: 0 },
  );
}

class Simulation {
  readonly open: Tallies["open"] = { ...NO_TALLIES.open };
  /** `unknown` counts conflicts whose values are no longer all in the journal. */
  readonly past: Tallies["past"] = { ...NO_TALLIES.past };
  readonly #local: LocalShard;
  readonly #place: PolicyPlace;
  readonly #after: Policies;

  constructor(local: LocalShard, state: ControlState, place: PolicyPlace, policy: Terms) {
    this.#local = local;
    this.#place = place;
    const tried = { ...place, version: state.version + 1, policy };
    const policies = new Map<string, AgreedPolicy>(state.policies).set(placeOfPolicy(place), tried);
    const simulatedState = { policies, members: state.members, removed: state.removed };
    this.#after = new Policies(() => simulatedState);
  }

  async *run(): AsyncGenerator<Difference, void> {
    yield* this.#compareOpen();
    yield* this.#comparePast();
  }

  async *#compareOpen(): AsyncGenerator<Difference, void> {
    const { bucket } = this.#place;
    for (let after: OpeningPlace | null | undefined; after !== null;) {
      const range = {
        order: "key",
        bucket,
        tags: [],
        limit: PAGE,
        maxBytes: PAGE_BYTES,
        ...(after && { after }),
      } as const;
      const { rows, next } = await this.#local.replica.conflicts(range);
      for (const { key, row } of rows) {
        const difference = this.#compare(this.open, { bucket, key }, row);
        if (difference) yield difference;
      }
      after = next;
      if (after && this.open.conflicts >= OPEN_MAX) {
        this.open.complete = false;
        return;
      }
    }
  }

  async *#comparePast(): AsyncGenerator<Difference, void> {
    let scanned = 0;
    for await (const record of this.#local.replica.journal({ limit: JOURNAL_MAX + 1 })) {
      if (this.past.conflicts >= PAST_MAX || ++scanned > JOURNAL_MAX) {
        this.past.complete = false;
        return;
      }
      const difference = this.#compareRecord(record);
      if (difference) yield { ...difference, at: rfc3339(record.atMs) };
    }
  }

  #compareRecord(record: JournalRecord): Difference | null {
    const { bucket, key } = record;
    if (bucket !== this.#place.bucket || !this.#appliesTo({ bucket, key })) return null;
    const { event, before, lost, dropped } = readJournalRecord(record);
    // No policy affects what the delete of a counter takes.
    if (before === null || event === "taken") return null;
    const row: Row = { cells: new Map(lost.map((cell) => [dotKey(cell.dot), cell])), stubs: new Map() };
    // The conflict's id names all of its values. If one is missing here, nothing is guessed.
    const id = conflictId(this.#local.env.sha256, this.#local.replica.hashOf(record), conflictsOf(row));
    if (dropped === 0 && id === before) return this.#compare(this.past, { bucket, key }, row);
    this.past.conflicts += 1;
    this.past.unknown += 1;
    return null;
  }

  /** True if the policy would apply to this key. It doesn't if a longer prefix has its own policy. */
  #appliesTo({ bucket, key }: RowKey): boolean {
    return this.#after.scopeOf(bucket, key)?.prefix === (this.#place.prefix ?? "");
  }

  #compare(tally: Tally, key: RowKey, row: Row): Difference | null {
    if (!this.#appliesTo(key)) return null;
    tally.conflicts += 1;
    const before = readValueOf(row, this.#local.policies.of(key.bucket, key.key));
    const after = readValueOf(row, this.#after.of(key.bucket, key.key));
    if (toJson(before) === toJson(after)) return null;
    tally.changes += 1;
    return { ...key, before, after };
  }
}

/** The value that a read returns; under the policy `siblings`, all concurrent values. */
function readValueOf(row: Row, policy: Policy): View {
  const shown = project(row, policy);
  if (shown === null) return null;
  const conflicts = policy.name === "siblings" ? conflictsOf(row, policy) : [];
  if (!showsAllValues(conflicts, policy)) return shownView(shown);
  return { latest: shownView(shown), siblings: losingSiblings({ conflicts }) };
}
