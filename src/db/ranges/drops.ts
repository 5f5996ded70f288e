import type { DropSurvey } from "../../cluster/placement/buckets/drops.ts";
import { isEncrypted } from "../../core/metadata/default-key.ts";
import { withoutExemption } from "../../core/metadata/default-key-commands.ts";
import { hasPlace, isExpired } from "../../core/metadata/dropped-keys.ts";
import { type Drop, dropOf, type EndedDrop } from "../../core/metadata/drops.ts";
import { presentSchema } from "../../core/metadata/record-schemas.ts";
import { type ControlState, sorted } from "../../core/metadata/state.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import { type LocalShard, stateOf } from "../local-shard.ts";
import type { View } from "../values/json.ts";
import { rfc3339 } from "../values/rfc3339.ts";

/** Queries all members about dropping a bucket: what the drop would delete, whether it can finish, and its progress. The drop itself
 *  starts and ends with a change of the control plane's state. Callers check rights. */
export class Drops {
  readonly #local: LocalShard;

  constructor(everywhere: LocalShard) {
    this.#local = everywhere;
  }

  /** What a drop would do. Throws `no-such-bucket`. */
  async preview(state: ControlState, bucket: string): Promise<View> {
    const { records, away } = await this.#surveyExisting(state, bucket);
    return { dryRun: true, bucket, records, away: [...away.keys()], kept: keptOf(state, bucket) };
  }

  /** Throws `no-such-bucket`, and 409 `members-away`. */
  async mustBeAbleToEnd(state: ControlState, bucket: string): Promise<void> {
    const { away } = await this.#surveyExisting(state, bucket);
    if (away.size > 0) throw membersAway(away, NEEDS_ALL);
  }

  /** For another change of a bucket that each member must know of. Throws 409 `members-away`. */
  async mustReachAll(state: ControlState, bucket: string, reason: string): Promise<void> {
    const { away } = await this.#survey(state, bucket, null);
    if (away.size > 0) throw membersAway(away, reason);
  }

  /** The running drop, or else the most recent one. Throws 404 `no-such-drop`. */
  async status(bucket: string): Promise<View> {
    const state = stateOf(this.#local);
    const running = dropOf(state, bucket);
    if (running) return this.progress(running);
    const last = state.endedDrops?.findLast((drop) => drop.bucket === bucket);
    if (last) return endedView(state, last);
    throw new ProblemError("no-such-drop", `bucket ${bucket} is not being dropped, and was not dropped lately`, {
      status: 404,
    });
  }

  async progress(drop: Drop): Promise<View> {
    const { records, away, stuck } = await this.#survey(stateOf(this.#local), drop.bucket, drop.since);
    // The drop may have ended during the survey.
    const state = stateOf(this.#local);
    const ended = state.endedDrops?.find(({ since }) => since === drop.since);
    if (ended) return endedView(state, ended);
    const hasLeader = this.#local.plane.status().leader !== null;
    const waitsFor = [...(hasLeader ? [] : ["the cluster has no leader"]), ...away.values(), ...stuck];
    return { ...begunView(state, drop), state: "running", finished: null, recordsLeft: records, waitsFor };
  }

  async #surveyExisting(state: ControlState, bucket: string): Promise<DropSurvey> {
    const survey = await this.#survey(state, bucket, null);
    if (survey.records > 0 || survey.away.size > 0 || dropOf(state, bucket) || state.buckets.has(bucket)) return survey;
    const isKeyLeft = hasPlace(state.bucketKeys.get(bucket)) || isExpired(state, bucket);
    if (isKeyLeft) return survey;
    throw new ProblemError("no-such-bucket", `there is no bucket ${bucket}: it has neither records nor settings`);
  }

  #survey(state: ControlState, bucket: string, since: number | null): Promise<DropSurvey> {
    const { placement } = this.#local;
    if (placement) return placement.buckets.drops.survey(state, bucket, since);
    throw new ProblemError("not-found", "this API serves one replica alone, and drops no buckets");
  }
}

/** The drop can't finish without these members, and the bucket would reject writes until they are back. */
const NEEDS_ALL = "a drop needs every member, since each may have acknowledged writes that no other has";

function membersAway(away: DropSurvey["away"], reason: string): ProblemError {
  const why = [...away.values()].slice(0, 5).join("; ");
  const detail = `${reason} (${why}): bring them back, or remove them from the cluster`;
  return new ProblemError("members-away", detail, { status: 409, members: { away: [...away.keys()] } });
}

/** The settings that survive a drop: they belong to the bucket's name, and also apply to a later bucket of that name. */
export function keptOf(state: ControlState, bucket: string): string[] {
  const own = ownSettingsOf(state, bucket);
  if (!state.defaultKey || state.bucketKeys.has(bucket)) return own;
  const hasKey = isEncrypted(withoutExemption(state, bucket), bucket);
  return [hasKey ? "the encryption of new buckets" : "storage in plain text", ...own];
}

/** The settings of this specific bucket, besides its entry in `state.buckets`. The default key is excluded: it covers any name. */
export function ownSettingsOf(state: ControlState, bucket: string): string[] {
  const { bucketKeys, policies, pins, schemas, tables } = state;
  const hasPolicy = [...policies.values()].some((entry) => entry.bucket === bucket && entry.policy !== null);
  const hasSchema = [...schemas.values()].some((entry) => entry.bucket === bucket && presentSchema(entry));
  return [
    ...(bucketKeys.has(bucket) ? ["key"] : []),
    ...(hasPolicy ? ["policy"] : []),
    ...(hasSchema ? ["schema"] : []),
    ...(pins.has(bucket) ? ["pin"] : []),
    ...sorted(tables).flatMap(({ table, declaration }) => (declaration.bucket === bucket ? [`table ${table}`] : [])),
  ];
}

function endedView(state: ControlState, drop: EndedDrop): View {
  const recordsLeft = drop.outcome === "done" ? 0 : null;
  return {
    ...begunView(state, drop),
    state: drop.outcome,
    finished: rfc3339(drop.endedAtMs),
    recordsLeft,
    waitsFor: [],
  };
}

function begunView(state: ControlState, { bucket, since, startedAtMs }: Drop | EndedDrop): Record<string, View> {
  return {
    id: `drop-${since}`,
    kind: "drop",
    bucket,
    started: rfc3339(startedAtMs),
    kept: keptOf(state, bucket),
  };
}
