import { z } from "@hono/zod-openapi";
import { regionChangesOfMove } from "../../../cluster/placement/balancer/residency.ts";
import { GATEWAY_BUCKETS, gatewayBucketsOutside } from "../../../core/metadata/gateway-buckets.ts";
import { isWithinHome, nameOfHome } from "../../../core/metadata/generations.ts";
import { EVERYWHERE_NAME, type Home, homeOf, isInside } from "../../../core/metadata/homes.ts";
import { groupText } from "../../../core/metadata/key-groups.ts";
import type { EndedMove, Move } from "../../../core/metadata/moves.ts";
import { homeNamed } from "../../../core/metadata/resharding.ts";
import { bucketName, name } from "../../../core/metadata/schemas.ts";
import { type ControlState, sorted } from "../../../core/metadata/state.ts";
import { check, ownSettingsOf, type View } from "../../../db/api.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import { checkParameters, type HttpRequest, parseQuery } from "../../listener/request.ts";
import { type Api, jsonResponse, rfc3339 } from "../handler/api.ts";
import {
  checkWrite,
  commitChange,
  type ProposedChange,
  proposalOf,
  readSmallJson,
  redirectToLeader,
  stateOf,
  timeoutOf,
} from "../handler/control.ts";
import { change, get, type Route } from "../handler/route.ts";

// The routes and handlers that move a bucket to another home, and that show, pause or cancel the move.

export const moveRequest = z.strictObject({ to: name, dryRun: z.boolean().exactOptional() });

const PATH = "/v1/buckets/{bucket}/move";
const STEPS = {
  pause: "Pauses the move of a bucket",
  resume: "Resumes a paused move",
  cancel: "Cancels the move of a bucket, and removes what was copied",
} as const;

/** The routes by which operators move a bucket to another home. */
export function moveRoutes(api: Api): Route[] {
  const start = change("post", PATH, "Moves a bucket to another home", (call, bucket) => startMove(api, call, bucket));
  const answers = {
    ...start.answers,
    200: "with dryRun: a preview of the move",
    202: "the move has begun",
    404: "`no-such-bucket`, `no-such-home`",
    409: "`bucket-moves`, `same-home`",
  };
  return [
    {
      ...get("/cluster/moves", "Lists the buckets that move, and the last moves that ended", (call) =>
        listMoves(api, call),
      ),
      id: "listMoves",
      right: "read some",
      response: "placement.moves",
    },
    {
      ...get(PATH, "Returns the progress or the outcome of the move of a bucket", (call, bucket) =>
        getMove(api, call, bucket),
      ),
      id: "getMove",
      right: "read",
      response: "placement.move",
    },
    {
      ...start,
      id: "moveBucket",
      right: "admin",
      response: "placement.moveOrTrial",
      answers,
      body: { "application/json": moveRequest },
    },
    ...(["pause", "resume", "cancel"] as const).map(
      (step): Route => ({
        ...change("post", `${PATH}/${step}`, STEPS[step], (call, bucket) => changeMove(api, call, bucket, step)),
        id: `${step}Move`,
        right: "admin",
        response: "placement.move",
      }),
    ),
  ];
}

async function startMove(api: Api, call: HttpRequest, named: string): Promise<Response> {
  checkWrite(call);
  const redirect = redirectToLeader(api, call);
  if (redirect) return redirect;
  const bucket = check(bucketName, named, "bad-bucket");
  const { to, dryRun = false } = check(moveRequest, await readSmallJson(call), "bad-move");
  const state = stateOf(api);
  const command = { kind: "move-bucket", bucket, to } as const;
  const key = state.bucketKeys.get(bucket);
  if (dryRun || key) mustBePossible(api, call, command);
  const warnings = await mustExist(api, call, command);
  const left = gatewayBucketsOutside(state, bucket, to === EVERYWHERE_NAME ? null : to);
  if (left.length > 0)
    warnings.push(`${GATEWAY_BUCKETS.get(bucket)?.name} also keeps data in ${left.join(", ")}: move these, too`);
  const home = homeNamed(state, to);
  if (home && home.shards > 1 && !GATEWAY_BUCKETS.has(bucket)) warnings.push(apartWarning(to, home));
  // A node without the wrapping key stops when it is given the bucket's key, so check that first.
  const mayHold = sorted(state.members).filter(({ region }) => !home || isInside(home, region));
  if (key)
    await api.bucketKeys.mustOpen(
      key,
      mayHold.map(({ id }) => id),
    );
  if (dryRun) {
    const from = homeOf(state, bucket)?.home ?? EVERYWHERE_NAME;
    const { records = null, unreachable = [] } = (await api.placement?.moves.survey(state, bucket, from)) ?? {};
    const regionChanges = regionChangesOfMove(state, bucket, home?.home ?? to);
    return jsonResponse(api, call, {
      dryRun,
      bucket,
      from: nameOfHome(from),
      to,
      records,
      unreachable,
      regionChanges,
      warnings,
    });
  }
  await commitChange(api, call, command);
  const headers = { location: PATH.replace("{bucket}", bucket) };
  return jsonResponse(api, call, await viewOfBucket(api, bucket), { status: 202, headers });
}

/** A mistyped name would "move" at once, and its operator would believe that the real bucket is in the new home. The bucket of a
 *  gateway may leave a home while it is empty, because the gateway can't write to it there. Throws 404 `no-such-bucket`.
 *  @returns a warning if only unreachable members could have the bucket */
async function mustExist(
  api: Api,
  call: HttpRequest,
  command: Extract<ProposedChange, { kind: "move-bucket" }>,
): Promise<string[]> {
  const { bucket } = command;
  const hasSettings = (state: ControlState): boolean =>
    state.buckets.has(bucket) || ownSettingsOf(state, bucket).length > 0;
  if (hasSettings(stateOf(api)) || GATEWAY_BUCKETS.has(bucket)) return [];
  const isHere = (await api.replica.buckets()).some((entry) => entry.bucket === bucket);
  const scan = isHere ? undefined : await api.placement?.buckets.drops.survey(stateOf(api), bucket, null);
  if (!scan || scan.clearers.size + scan.stuck.length > 0) return [];
  const unreachable = [...scan.away.keys()].join(", ");
  if (unreachable !== "")
    return [
      `no member that responds has records of bucket ${bucket}, and ${unreachable} can't be reached: check the bucket's name`,
    ];
  // The bucket may have been created at another node a moment ago.
  if (hasSettings(await api.plane.read(timeoutOf(call)))) return [];
  mustBePossible(api, call, command);
  throw new ProblemError(
    "no-such-bucket",
    `there is no bucket ${bucket}: it has neither records nor settings. To move it before its first write, run \`starling bucket create ${bucket}\` first`,
  );
}

function mustBePossible(api: Api, call: HttpRequest, command: ProposedChange): void {
  const preview = api.plane.preview(proposalOf(api, call, command));
  if (!preview.ok) throw new ProblemError(preview.slug, preview.message, { status: preview.status });
}

async function changeMove(api: Api, call: HttpRequest, named: string, step: keyof typeof STEPS): Promise<Response> {
  checkWrite(call);
  const redirect = redirectToLeader(api, call);
  if (redirect) return redirect;
  const bucket = check(bucketName, named, "bad-bucket");
  await commitChange(api, call, { kind: "change-move", bucket, step });
  return jsonResponse(api, call, await viewOfBucket(api, bucket));
}

async function getMove(api: Api, call: HttpRequest, named: string): Promise<Response> {
  checkParameters(parseQuery(call.search), []);
  return jsonResponse(api, call, await viewOfBucket(api, check(bucketName, named, "bad-bucket")));
}

async function listMoves(api: Api, call: HttpRequest): Promise<Response> {
  checkParameters(parseQuery(call.search), []);
  const { moves, endedMoves = [] }: ControlState = stateOf(api);
  const isShown = ({ bucket }: { bucket: string }): boolean => call.caller.may("read", bucket);
  const running = await Promise.all(sorted(moves).flatMap((move) => (isShown(move) ? [runningView(api, move)] : [])));
  return jsonResponse(api, call, { moves: [...running, ...endedMoves.filter(isShown).reverse().map(endedView)] });
}

async function viewOfBucket(api: Api, bucket: string): Promise<View> {
  const { moves, endedMoves } = stateOf(api);
  const move = moves.get(bucket);
  if (move) return runningView(api, move);
  const last = endedMoves?.findLast((entry) => entry.bucket === bucket);
  if (last) return endedView(last);
  throw new ProblemError("no-such-move", `bucket ${bucket} isn't being moved, and hasn't been moved recently`, {
    status: 404,
  });
}

function begunView({ since, bucket, from, to, startedAtMs }: Move | EndedMove): Record<string, View> {
  const begun = { kind: "move", bucket, started: rfc3339(startedAtMs) };
  // A resharding begins several moves in one version, and only the generations tell their direction.
  if (isWithinHome({ from, to })) return { id: `move-${since}-${bucket}`, ...begun, from, to };
  return { id: `move-${since}`, ...begun, from: nameOfHome(from), to: nameOfHome(to) };
}

async function runningView(api: Api, move: Move): Promise<View> {
  const {
    done = 0,
    total = null,
    lastRoundMs = null,
    waitsFor = null,
  } = (await api.placement?.moves.progressOf(move)) ?? {};
  const { isPaused, phase, coordinator } = move;
  return {
    ...begunView(move),
    state: isPaused ? "paused" : "running",
    phase,
    finished: null,
    coordinator,
    progress: { done, total, unit: "records" },
    lastRoundMs,
    waitsFor: isPaused ? null : waitsFor,
  };
}

function endedView(move: EndedMove): View {
  return {
    ...begunView(move),
    state: move.outcome,
    phase: null,
    finished: rfc3339(move.endedAtMs),
    coordinator: null,
    progress: null,
    lastRoundMs: null,
    waitsFor: null,
  };
}

/** Applications and their pending offline edits may rely on any keys of the bucket sharing a transaction. */
function apartWarning(name: string, home: Readonly<Home>): string {
  const unless = home.together === null ? "" : `, unless their keys have ${groupText(home)}`;
  return `home ${name} has ${home.shards} shards: atomic edits of several records, also those that wait on devices, may be refused there with apart${unless}`;
}
