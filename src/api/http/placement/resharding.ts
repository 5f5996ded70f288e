import { initialPlacement } from "../../../cluster/placement/balancer/initial-placement.ts";
import { reshardingWarnings, whyNoRoom } from "../../../cluster/placement/resharding/preflight.ts";
import { nameOfHome } from "../../../core/metadata/generations.ts";
import { type Home, type HomeSettings, homeOf } from "../../../core/metadata/homes.ts";
import { PINS_MAX } from "../../../core/metadata/moves.ts";
import { tooManyBuckets } from "../../../core/metadata/reshard-commands.ts";
import { bucketsPinnedTo, reshardingOf } from "../../../core/metadata/resharding.ts";
import type { ControlState } from "../../../core/metadata/state.ts";
import type { View } from "../../../db/api.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import { Unavailable } from "../../../replica/api.ts";
import type { HttpRequest } from "../../listener/request.ts";
import { type Api, rfc3339 } from "../handler/api.ts";
import { type ProposedChange, proposalOf } from "../handler/control.ts";

// The checks before a home gets another number of shards, and the view of its progress.

/** Validates the change, and throws if it is refused. Returns its command. */
export async function checkedResharding(
  api: Api,
  call: HttpRequest,
  state: ControlState,
  old: Readonly<Home>,
  settings: HomeSettings,
): Promise<{ readonly ask: ProposedChange; readonly warnings: readonly string[] }> {
  mustChangeOnlyShards(old, settings);
  const home = nameOfHome(old.home);
  const isReversal = reshardingOf(state, home) !== undefined;
  const others = new Map([...state.homes].filter(([id]) => id !== old.home));
  const holders = isReversal ? [] : initialPlacement({ ...state, homes: others }, settings);
  const ask: ProposedChange = { kind: "reshard", home, shards: settings.shards, holders };
  const preview = api.plane.preview(proposalOf(api, call, ask, old.version));
  if (!preview.ok) {
    const both = preview.slug === "table-full" ? ". While a home is resharded, its old and its new shards count" : "";
    throw new ProblemError(preview.slug, preview.message + both, { status: preview.status });
  }
  if (isReversal || !api.placement) return { ask, warnings: [] };
  const scanned = await api.placement.moves.resharder.survey(state, old.home, true).catch((error: unknown) => {
    if (!(error instanceof Unavailable)) throw error;
    const message = `a resharding needs all members, but ${error.message}: try again when all respond, or remove those that are dead`;
    throw new ProblemError("member-away", message, { status: 503 });
  });
  const buckets = scanned.filter((bucket) => homeOf(state, bucket)?.home === old.home);
  if (new Set([...state.pins.keys(), ...buckets]).size > PINS_MAX)
    throw new ProblemError("table-full", tooManyBuckets(home), { status: 409 });
  const noRoom = whyNoRoom(old, holders, api.placement.reports);
  if (noRoom !== null) throw new ProblemError("no-room", noRoom, { status: 409 });
  // A node without the wrapping key stops when it is given the bucket's key.
  for (const key of state.bucketKeys.values())
    if (key.wrapped !== null && homeOf(state, key.bucket)?.home === old.home)
      await api.bucketKeys.mustOpen(key, [...new Set(holders.flat())]);
  return { ask, warnings: reshardingWarnings(old, buckets.length) };
}

function mustChangeOnlyShards(old: HomeSettings, settings: HomeSettings): void {
  const textOf = ({ buckets, regions, outside, together }: HomeSettings): string =>
    JSON.stringify([buckets, regions.map(({ region, copies }) => [region, copies]), outside, together]);
  if (textOf(old) !== textOf(settings))
    throw new ProblemError("bad-home", "shards can't change along with other settings: make two changes");
}

/** Undefined unless the home is being resharded. */
export async function reshardingView(api: Api, state: ControlState, home: string): Promise<View | undefined> {
  const resharding = reshardingOf(state, home);
  if (!resharding) return undefined;
  const { from, to, startedAtMs } = resharding;
  const done = bucketsPinnedTo(state, to).length;
  return {
    fromShards: state.homes.get(from)?.shards ?? 0,
    started: rfc3339(startedAtMs),
    progress: { done, total: done + bucketsPinnedTo(state, from).length, unit: "buckets" },
    waitsFor: (await api.placement?.moves.reshardingWaitsFor(state, resharding)) ?? null,
  };
}
