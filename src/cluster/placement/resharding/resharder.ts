import { dropOf } from "../../../core/metadata/drops.ts";
import { isWithinHome } from "../../../core/metadata/generations.ts";
import { homeOf, type Resharding } from "../../../core/metadata/homes.ts";
import { MOVES_MAX, PINS_AT_ONCE } from "../../../core/metadata/moves.ts";
import { bucketsPinnedTo, isDestroyed, moveGroup } from "../../../core/metadata/resharding.ts";
import { type ControlState, sorted } from "../../../core/metadata/state.ts";
import { Unavailable } from "../../../replica/api.ts";
import { ignoreTransient, isTransient } from "../../../replica/types/transient-errors.ts";
import { PeriodicTask } from "../../../runtime/async/periodic-task.ts";
import type { CommandRequest, PlaneApi } from "../../control-plane/api.ts";
import { listed } from "../balancer/plan-warnings.ts";
import { commitProposal, type MigrationContext } from "../migration/attempt.ts";
import { shardsNamed } from "../migration/homes.ts";
import { allOf, SHORT_MS } from "../migration/rpc-client.ts";
import { holdersOf } from "../shard-map.ts";

// The reconciliation loop of a resharding (docs/internals/placement.md, Resharding).

const ROUND_MS = 250;
/** After a round that had to wait. New buckets are open for at least this long between two closings. */
const RETRY_MS = 2_000;
/** While the first buckets are migrated, the members are surveyed this often for new ones. */
const SURVEY_EVERY_MS = 5_000;
/** A member's first survey counts the rows of its shards. While new buckets are closed, clients wait for the survey. */
const SURVEY_MS = { open: 20_000, closed: 3_000 } as const;
const IDLE_MS = 3_600_000;
const COMMAND_FIELDS = { by: "steward", reason: null, ifVersion: null } as const;

type Report = Extract<CommandRequest, { kind: "reshard-report" }>;
type ResharderContext = MigrationContext & { readonly plane: Pick<PlaneApi, "status"> };

/** The leader drives a resharding to completion. Each round decides from the committed state, so the next leader can continue. */
export class Resharder {
  readonly #context: ResharderContext;
  readonly #ticker: PeriodicTask;
  #isIdle = true;
  #surveyAfterMs = 0;
  /** What the last round at this node had to wait for. */
  waitsHere: string | null = null;

  constructor(context: ResharderContext, onFailure: (error: unknown) => void) {
    this.#context = context;
    this.#ticker = new PeriodicTask(context.env, async () => {
      await this.#tick().catch(onFailure);
      this.#isIdle = !this.#ledResharding();
      return this.#isIdle ? IDLE_MS : this.waitsHere === null ? ROUND_MS : RETRY_MS;
    });
  }

  /** To be called after each change of the state or of the leader. */
  follow(): void {
    if (!this.#isIdle || !this.#ledResharding()) return;
    this.#isIdle = false;
    this.#ticker.within(0);
  }

  stop(): void {
    this.#ticker.stop();
  }

  /** What the leader waits for, apart from moves. */
  async waitsFor(): Promise<string | null> {
    const { plane, calls } = this.#context;
    const { leader } = plane.status();
    const response =
      leader === null ? undefined : await calls.call(leader, "resharding", {}, SHORT_MS).catch(ignoreTransient);
    return response === undefined ? "this node reaches no leader" : response;
  }

  /** The buckets that any member has in a generation, sorted. Rejects with Unavailable unless all members respond.
   *  @param withReceipts false: only those with values */
  async survey(state: ControlState, home: string, withReceipts: boolean): Promise<string[]> {
    const timeoutMs = state.sharding?.resharding?.isClosed ? SURVEY_MS.closed : SURVEY_MS.open;
    const call = (node: string): Promise<string[]> =>
      this.#context.calls.call(node, "buckets", { home, withReceipts }, timeoutMs);
    return [...new Set((await allOf([...state.members.keys()].sort().map(call))).flat())].sort();
  }

  #ledResharding(): Readonly<Resharding> | undefined {
    const { plane } = this.#context;
    const resharding = plane.state?.sharding?.resharding;
    return resharding && plane.status().role === "leader" ? resharding : undefined;
  }

  get #state(): ControlState {
    return this.#context.plane.state ?? wait("the leader has no configuration");
  }

  async #tick(): Promise<void> {
    const resharding = this.#ledResharding();
    try {
      if (resharding) await this.#round(resharding);
      this.waitsHere = null;
    } catch (error) {
      if (!isTransient(error)) throw error;
      this.waitsHere = error.message;
    }
  }

  async #round(resharding: Resharding): Promise<void> {
    if (resharding.isClosed) return this.#switchPrefixes(resharding);
    requireHolders(this.#state, resharding.from);
    const hasPrefixes = Boolean(this.#state.homes.get(resharding.from)?.buckets.length);
    const isDue = moveGroup(this.#state).length === 0 || this.#context.env.clock.monotonicMs() >= this.#surveyAfterMs;
    if (hasPrefixes && isDue) await this.#pinAll(this.#state, resharding);
    if (hasPrefixes && arePrefixesDue(this.#state, resharding)) {
      requireHolders(this.#state, resharding.to);
      await this.#report(resharding, "close");
      return this.#switchPrefixes(resharding);
    }
    const isLeft = await this.#moveNext(this.#state, resharding);
    if (!isLeft && !hasPrefixes) await this.#retire(this.#state, resharding);
  }

  async #pinAll(state: ControlState, resharding: Resharding): Promise<void> {
    const surveyed = await this.survey(state, resharding.from, true);
    const unpinned = surveyed.filter(
      (bucket) => !state.pins.has(bucket) && homeOf(state, bucket)?.home === resharding.from,
    );
    while (unpinned.length > 0) await this.#report(resharding, "pin", { buckets: unpinned.splice(0, PINS_AT_ONCE) });
    this.#surveyAfterMs = this.#context.env.clock.monotonicMs() + SURVEY_EVERY_MS;
  }

  /** Buckets without a pin are closed, so the survey finds each one that has ever been written. */
  async #switchPrefixes(resharding: Resharding): Promise<void> {
    const state = this.#state;
    try {
      await this.#pinAll(state, resharding);
      await this.#report(resharding, "switch", checkedIn(state));
    } catch (error) {
      await this.#report(resharding, "reopen").catch(ignoreTransient);
      throw error;
    }
  }

  /** Resolves with false if no bucket is left to move. */
  async #moveNext(state: ControlState, resharding: Resharding): Promise<boolean> {
    for (const { bucket } of moveGroup(state).filter((move) => isDestroyed(state, move.bucket)))
      await commitProposal(this.#context, { kind: "change-move", bucket, step: "cancel", ...COMMAND_FIELDS });
    const moves = sorted(state.moves).filter(({ from, to }) => from === resharding.from || to === resharding.from);
    const own = moves.filter(isWithinHome);
    if (own.some(({ phase }) => phase !== "preparing" && phase !== "copying")) return true;
    const left = bucketsPinnedTo(state, resharding.from).filter((bucket) => !state.moves.has(bucket));
    const buckets = left.filter((bucket) => !dropOf(state, bucket)).slice(0, MOVES_MAX - own.length);
    if (buckets.length > 0) await this.#report(resharding, "move", { buckets });
    else if (own.length === 0 && left.length > 0) wait(`the drop of ${listed(left)} has to end`);
    return moves.length + left.length > 0;
  }

  async #retire(state: ControlState, resharding: Resharding): Promise<void> {
    // Members respond at different moments, and a record may move between two members meanwhile. A second survey sees it.
    for (let clean = 0; clean < 2; clean++) {
      const strays = await this.survey(state, resharding.from, false);
      if (strays.length > 0) wait(`stray records of ${listed(strays)} have to leave the old shards`);
    }
    await this.#report(resharding, "retire", checkedIn(state));
  }

  async #report(
    { since, from, to }: Resharding,
    step: Report["step"],
    more: Partial<Pick<Report, "buckets" | "checked">> = {},
  ): Promise<void> {
    await commitProposal(this.#context, {
      kind: "reshard-report",
      since,
      step,
      buckets: [],
      checked: null,
      ...more,
      ...COMMAND_FIELDS,
    });
    this.#context.env.log.info("resharding", { from, to, step });
  }
}

/** The prefixes switch right after the first buckets, so that a new bucket can share transactions with those. If the prefixes waited for
 *  the last bucket, clients that keep creating buckets could delay them forever. */
function arePrefixesDue(state: ControlState, { from, to }: Resharding): boolean {
  if (moveGroup(state).length > 0) return false;
  return bucketsPinnedTo(state, to).length > 0 || bucketsPinnedTo(state, from).length === 0;
}

/** No member can report on a shard that is still in a backup, and no write can go to a shard without a folder. */
function requireHolders(state: ControlState, generation: string): void {
  for (const shard of shardsNamed(state, generation)) {
    const { holds = [], unopened = [], awaitsRestore } = holdersOf(state, shard) ?? {};
    if (awaitsRestore) wait(`shard ${shard.name} waits for \`starling restore --shards\``);
    const isTarget = generation === state.sharding?.resharding?.to;
    if (isTarget && (holds.length === 0 || unopened.length > 0)) wait(`the holders of ${shard.name} have to open it`);
  }
}

function checkedIn({ members, sharding }: ControlState): Pick<Report, "checked"> {
  return { checked: { members: [...members.keys()], tableVersion: sharding?.version ?? 0 } };
}

function wait(why: string): never {
  throw new Unavailable("move-waits", why);
}
