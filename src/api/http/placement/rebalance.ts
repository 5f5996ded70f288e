import { z } from "@hono/zod-openapi";
import type { PlannerInputs } from "../../../cluster/placement/balancer/inputs.ts";
import { type NamedTransfer, namedTransfer } from "../../../cluster/placement/balancer/named-transfer.ts";
import type { Transfer } from "../../../cluster/placement/balancer/planned-layout.ts";
import { requestedIn } from "../../../cluster/placement/balancer/planner.ts";
import { progressOf } from "../../../cluster/placement/balancer/progress.ts";
import { stepsOf } from "../../../cluster/placement/balancer/schedule.ts";
import type { Order } from "../../../core/metadata/rebalancing.ts";
import { REFUSALS, Refusal } from "../../../core/metadata/refusals.ts";
import { name } from "../../../core/metadata/schemas.ts";
import { check } from "../../../db/api.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import { checkParameters, type HttpRequest, parseQuery } from "../../listener/request.ts";
import { forecastTransfers, type RebalanceForecast, transferView } from "../cluster/transfers.ts";
import { type Api, jsonResponse } from "../handler/api.ts";
import {
  checkWrite,
  commitChange,
  readSmallJson,
  readSmallJsonIfAny,
  redirectToLeader,
  stateOf,
  timeoutOf,
} from "../handler/control.ts";
import { change, get, type Route } from "../handler/route.ts";

// The routes by which operators watch and control the transfer of shards between nodes.

const rebalanceRequest = z.strictObject({ dryRun: z.boolean().exactOptional() });
const shardMoveRequest = rebalanceRequest.extend({
  shard: z.string().regex(/^[a-z0-9_-]{1,43}\.\d{1,3}$/, "must name a shard, such as eu.7"),
  to: name,
  from: name.exactOptional(),
});

const ORDERS = {
  pause: "Starts no more shard transfers; those under way continue",
  resume: "Resumes rebalancing after a pause or a cancel",
  cancel: "Reverts the copies under way, and drops the transfers that only even out the load",
} as const;

export function rebalanceRoutes(api: Api): Route[] {
  const summary = "Evens out the nodes' bytes and load, or shows what that would move";
  return [
    {
      ...change("post", "/cluster/rebalance", summary, (call) => beginRebalance(api, call)),
      id: "rebalance",
      right: "operate",
      response: "placement.rebalance",
      body: { "application/json": rebalanceRequest },
      isBodyOptional: true,
    },
    {
      ...change("post", "/cluster/rebalance/move", "Begins to move one copy of a shard to a certain node", (call) =>
        moveShard(api, call),
      ),
      id: "moveShard",
      right: "operate",
      response: "placement.rebalance",
      body: { "application/json": shardMoveRequest },
    },
    {
      ...get("/cluster/rebalance/status", "Reports which shards are moving, why, and the time remaining", (call) => {
        checkParameters(parseQuery(call.search), []);
        return jsonResponse(api, call, statusView(api, forecastTransfers(api, false)));
      }),
      id: "getRebalance",
      right: "known",
      response: "placement.rebalance",
    },
    ...(["pause", "resume", "cancel"] as const).map(
      (what): Route => ({
        ...change("post", `/cluster/rebalance/${what}`, ORDERS[what], (call) => steer(api, call, what)),
        id: `${what}Rebalance`,
        right: "operate",
        response: "placement.rebalance",
      }),
    ),
  ];
}

async function beginRebalance(api: Api, call: HttpRequest): Promise<Response> {
  checkWrite(call);
  const redirect = redirectToLeader(api, call);
  if (redirect) return redirect;
  const { dryRun = false } = check(rebalanceRequest, await readSmallJsonIfAny(call), "bad-rebalance");
  const forecast = forecastTransfers(api, true);
  if (dryRun) return jsonResponse(api, call, { ...statusView(api, forecast), dryRun });
  const version = await commitOrder(api, call, { what: "begin", asked: requestedIn(forecast.plan) });
  return jsonResponse(api, call, { ...statusView(api, forecastTransfers(api, false)), dryRun, version });
}

async function moveShard(api: Api, call: HttpRequest): Promise<Response> {
  checkWrite(call);
  const redirect = redirectToLeader(api, call);
  if (redirect) return redirect;
  const { dryRun = false, ...request } = check(shardMoveRequest, await readSmallJson(call), "bad-rebalance");
  if (!api.placement) throw new ProblemError("not-found", "this node holds no shards");
  const inputs = api.placement.balancer.plannerInputs(await api.plane.read(timeoutOf(call)));
  const transfer = transferOrProblem(inputs, request);
  if (transfer && dryRun) {
    const plan = { ...forecastTransfers(api, false).plan, transfers: [transfer] };
    return jsonResponse(api, call, {
      ...statusView(api, { plan, ...progressOf(inputs, plan, inputs.wallMs) }),
      dryRun,
    });
  }
  if (transfer)
    await commitChange(api, call, {
      kind: "change-holders",
      steps: stepsOf({ corrections: [] }, [{ ...transfer, waits: null }]),
    });
  return jsonResponse(api, call, { ...statusView(api, forecastTransfers(api, false)), dryRun });
}

function transferOrProblem(inputs: PlannerInputs, request: NamedTransfer): Transfer | null {
  try {
    return namedTransfer(inputs, request);
  } catch (error) {
    throw error instanceof Refusal
      ? new ProblemError(error.slug, error.message, { status: REFUSALS[error.slug] })
      : error;
  }
}

async function steer(api: Api, call: HttpRequest, what: keyof typeof ORDERS): Promise<Response> {
  checkWrite(call);
  const redirect = redirectToLeader(api, call);
  if (redirect) return redirect;
  const version = await commitOrder(api, call, { what });
  return jsonResponse(api, call, { ...statusView(api, forecastTransfers(api, false)), version });
}

function commitOrder(api: Api, call: HttpRequest, order: Order): Promise<number> {
  return commitChange(api, call, { kind: "rebalance", order });
}

function statusView(api: Api, { plan, moving, bytesLeft, leftMs }: RebalanceForecast) {
  const { version, sharding, homes } = stateOf(api);
  const corrections = plan.corrections.map(({ step, shard, node, why }) =>
    step === "cancel"
      ? `${shard.name}: the balancer cancels the change, because ${why}`
      : `${shard.name}: the balancer replaces ${node}, once the leader itself has had no contact with it for homes.give_up_after`,
  );
  const noHomes = homes.size === 0 ? ["there is no home, so no shard moves: every node holds all data"] : [];
  const halt = sharding?.halt?.kind;
  return {
    version,
    state: halt ?? (moving.length > 0 ? "moving" : "idle"),
    transfers: moving.map(transferView),
    bytesLeft,
    leftMs: halt && moving.some(({ state }) => state === "planned") ? null : leftMs,
    notes: [...noHomes, ...corrections, ...plan.notes],
  };
}
