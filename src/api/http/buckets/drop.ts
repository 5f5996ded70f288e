import type { DropSurvey } from "../../../cluster/placement/buckets/drops.ts";
import { ProblemError } from "../../../core/kernel/problem-error.ts";
import { type Drop, dropOf, type EndedDrop } from "../../../core/metadata/drops.ts";
import { bucketName } from "../../../core/metadata/schemas.ts";
import { type ControlState, needsLevel, sorted } from "../../../core/metadata/state.ts";
import type { View } from "../../../db/values/json.ts";
import { check } from "../../../db/values/validate.ts";
import { checkParameters, flagOf, type HttpRequest, parseQuery } from "../../listener/request.ts";
import { type Api, jsonResponse, rfc3339 } from "../handler/api.ts";
import { agree, checkWrite, elsewhere, stateOf, timeoutOf, wishOf } from "../handler/control.ts";
import { RULES_LEVEL } from "./settings.ts";

/** `POST /v1/buckets/{bucket}/drop`. A repeated request answers with the drop that runs. */
export async function startDrop(api: Api, call: HttpRequest, name: string): Promise<Response> {
  const query = parseQuery(call.search);
  checkParameters(query, ["timeoutMs", "dryRun"]);
  const isDryRun = flagOf(query, "dryRun");
  const other = elsewhere(api, call);
  if (other) return other;
  const bucket = check(bucketName, name, "bad-bucket");
  needsLevel(stateOf(api), RULES_LEVEL, "drops of buckets");
  const ask = { kind: "drop-bucket", bucket } as const;
  const state = await api.plane.read(timeoutOf(call));
  const tried = api.plane.preview(wishOf(api, call, ask));
  if (!tried.ok) throw new ProblemError(tried.slug, tried.message, { status: tried.status });
  const running = dropOf(state, bucket);
  const headers = { location: `/v1/buckets/${bucket}/drop` };
  if (running && !isDryRun) return jsonResponse(api, call, await runningView(api, running), { status: 202, headers });
  const { records, away } = await surveyOf(api, state, bucket, null);
  if (records === 0 && away.size === 0 && !running && !state.buckets.has(bucket))
    throw new ProblemError("no-such-bucket", `there is no bucket ${bucket}: it has neither records nor settings`);
  if (isDryRun)
    return jsonResponse(api, call, {
      dryRun: true,
      bucket,
      records,
      away: [...away.keys()],
      kept: keptOf(state, bucket),
    });
  if (away.size > 0) throw membersAway(away);
  await agree(api, call, ask);
  return jsonResponse(api, call, await viewOf(api, bucket), { status: 202, headers });
}

export async function getDrop(api: Api, call: HttpRequest, name: string): Promise<Response> {
  checkParameters(parseQuery(call.search), []);
  return jsonResponse(api, call, await viewOf(api, check(bucketName, name, "bad-bucket")));
}

/** `DELETE /v1/buckets/{bucket}/drop`: the bucket takes writes again, and keeps its settings and the records that are left. */
export async function cancelDrop(api: Api, call: HttpRequest, name: string): Promise<Response> {
  checkWrite(call);
  const other = elsewhere(api, call);
  if (other) return other;
  const bucket = check(bucketName, name, "bad-bucket");
  needsLevel(stateOf(api), RULES_LEVEL, "drops of buckets");
  await agree(api, call, { kind: "end-drop", bucket, since: null, outcome: "cancelled" });
  return jsonResponse(api, call, await viewOf(api, bucket));
}

/** The drop could not end without these members, and the bucket would take no writes until they are back. */
function membersAway(away: DropSurvey["away"]): ProblemError {
  const why = [...away.values()].slice(0, 5).join("; ");
  const detail = `a drop needs every member, since each may have acknowledged writes that no other has (${why}): bring them back, or remove them from the cluster`;
  return new ProblemError("members-away", detail, { status: 409, members: { away: [...away.keys()] } });
}

function surveyOf({ placement }: Api, state: ControlState, bucket: string, since: number | null): Promise<DropSurvey> {
  if (placement) return placement.buckets.drops.survey(state, bucket, since);
  throw new ProblemError("not-found", "this API serves one replica alone, and drops no buckets");
}

/** What belongs to the bucket's name, and applies to a later bucket of that name too. */
export function keptOf({ bucketKeys, policies, pins, tables }: ControlState, bucket: string): string[] {
  const hasPolicy = [...policies.values()].some((one) => one.bucket === bucket && one.policy !== null);
  return [
    ...(bucketKeys.has(bucket) ? ["key"] : []),
    ...(hasPolicy ? ["policy"] : []),
    ...(pins.has(bucket) ? ["pin"] : []),
    ...sorted(tables).flatMap(({ table, declaration }) => (declaration.bucket === bucket ? [`table ${table}`] : [])),
  ];
}

async function viewOf(api: Api, bucket: string): Promise<View> {
  const state = stateOf(api);
  const running = dropOf(state, bucket);
  if (running) return runningView(api, running);
  const last = state.endedDrops?.findLast((one) => one.bucket === bucket);
  if (last) return endedView(api, last);
  throw new ProblemError("no-such-drop", `bucket ${bucket} is not being dropped, and was not dropped lately`, {
    status: 404,
  });
}

async function runningView(api: Api, drop: Drop): Promise<View> {
  const { records, away, stuck } = await surveyOf(api, stateOf(api), drop.bucket, drop.since);
  const ended = stateOf(api).endedDrops?.find(({ since }) => since === drop.since);
  if (ended) return endedView(api, ended);
  const hasLeader = api.plane.status().leader !== null;
  const waitsFor = [...(hasLeader ? [] : ["the cluster has no leader"]), ...away.values(), ...stuck];
  return { ...begunView(api, drop), state: "running", finished: null, recordsLeft: records, waitsFor };
}

function endedView(api: Api, drop: EndedDrop): View {
  const recordsLeft = drop.outcome === "done" ? 0 : null;
  return { ...begunView(api, drop), state: drop.outcome, finished: rfc3339(drop.endedAtMs), recordsLeft, waitsFor: [] };
}

function begunView(api: Api, { bucket, since, startedAtMs }: Drop | EndedDrop): Record<string, View> {
  return {
    id: `drop-${since}`,
    kind: "drop",
    bucket,
    started: rfc3339(startedAtMs),
    kept: keptOf(stateOf(api), bucket),
  };
}
